"""Usage: scripts/bench.sh hostile

Measures how hostile clients affect honest ones: the latency of puts and reads at a modest, fixed
rate, first alone and then during each attack, and the memory that the attack costs the member.

The attacks are 10 000 idle connections (BENCH_IDLE), slow headers, rapid resets, HPACK bombs and
endless CONTINUATION frames. The attackers run at idle priority, as if they had their own machines."""

import os
import random
import resource
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time

import v3load
from v3load import SECONDS, harness
import v3_wire
from v3_wire import CONTINUATION, END_HEADERS, HEADERS, PREFACE, RESET, frame, grpc_headers, settings

IDLE = int(os.environ.get("BENCH_IDLE", "10000"))
# The connections and the requests per second, for puts and for reads each.
CONNECTIONS, RATE = 5, 250
OPENERS = 4


def attack_idle(address, greeting=b""):
    """Opens connections that send nothing, or only `greeting`."""
    sockets = []
    while len(sockets) < IDLE:
        sockets.append(connect(address, greeting))
    ready()
    while True:
        time.sleep(1)


def attack_idle_http2(address):
    attack_idle(address, PREFACE + settings())


def attack_slowloris(address):
    """Sends two thousand requests whose headers never end, and replaces each connection that the member closes."""
    head = b"GET /v2/keys/a HTTP/1.1\r\nHost: x\r\n"
    sockets = [connect(address, head) for _ in range(2000)]
    ready()
    while True:
        for number, each in enumerate(sockets):
            try:
                each.send(b"X-a: b\r\n"[:random.randrange(1, 9)])
            except OSError:
                each.close()
                sockets[number] = connect(address, head)
        time.sleep(0.5)


def attack_rapid_reset(address):
    """Opens streams and resets them at once, as fast as possible."""
    def calls(wire, first):
        block = wire.encoder.encode(grpc_headers("/etcdserverpb.KV/Range"), huffman=False)
        return b"".join(
            frame(HEADERS, END_HEADERS, first + 2 * n, block)
            + frame(RESET, 0, first + 2 * n, b"\0\0\0\x08") for n in range(100))
    send_forever(address, calls)


def attack_header_bomb(address):
    """One long field in the compression table, then thousands of references to it."""
    value = b"a" * 4000
    entry = b"\x40\x04bomb\x7f" + varint(len(value) - 127) + value

    def bomb(_, first):
        block = entry + b"\xbe" * 12000
        return frame(HEADERS, END_HEADERS, first, block)
    send_forever(address, bomb)


def attack_continuations(address):
    """Sends a header block that never ends."""
    def part(_, first):
        if first == 1:
            return frame(HEADERS, 0, 1, b"\x82")
        return frame(CONTINUATION, 0, 1, b"\x40\x01a\x01b" * 100) * 20
    send_forever(address, part)


def varint(number):
    found = bytearray()
    while number >= 128:
        found.append(number % 128 + 128)
        number //= 128
    return bytes([*found, number])


def send_forever(address, make):
    """Sends `make(connection, next stream ID)` until the member closes the connection, and then reconnects."""
    def run():
        while True:
            try:
                with v3_wire.Connection(address, 5) as wire:
                    first = 1
                    while not wire.closed and first < 2**30:
                        wire.send(make(wire, first))
                        first += 200
            except OSError:
                time.sleep(0.01)
    for _ in range(OPENERS):
        threading.Thread(target=run, daemon=True).start()
    time.sleep(0.5)
    ready()
    while True:
        time.sleep(1)


ATTACKS = {name.removeprefix("attack_").replace("_", " "): function
           for name, function in list(globals().items()) if name.startswith("attack_")}


def connect(address, greeting=b""):
    while True:
        try:
            connection = socket.create_connection(address, 5)
            if greeting:
                connection.sendall(greeting)
            return connection
        except OSError:
            time.sleep(0.01)


def lower_priority():
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))


def ready():
    print("ready", flush=True)


class Attack:
    """An attacker in a process of its own."""

    def __init__(self, name, member):
        self.words = [sys.executable, __file__, name, *map(str, member.address)]

    def __enter__(self):
        self.process = subprocess.Popen(self.words, stdout=subprocess.PIPE,
                                        preexec_fn=lower_priority)
        assert self.process.stdout.readline() == b"ready\n", "the attack did not begin"
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()


def honest(member):
    """Returns the p99 of puts or of reads, whichever is higher, in milliseconds."""
    def load(method, **fields):
        return v3load.Generator("calls", [member], method=method, requests=[fields],
                                connections=CONNECTIONS, rate=RATE)

    with load("Put", key="key", value="v" * 256) as puts, load("Range", key="key") as reads:
        time.sleep(SECONDS)
    for each in puts, reads:
        assert each.rate > RATE / 2, f"{each.rate:.0f} of {RATE} requests a second were answered"
    return max(puts.p99, reads.p99)


def main():
    member = harness.Member("infra0", directory=tempfile.mkdtemp(dir=v3load.MEMORY))
    try:
        member.start().wait_ready()
        honest(member)
        print(f"{'attack':>15} │ {'p99 ms quiet':>12} {'beside it':>9} {'×':>5} │ "
              f"{'MiB before':>10} {'peak':>6} {'after':>6}")
        for name in ATTACKS:
            quiet = honest(member)
            before = member.memory_kib() / 1024
            with open(f"/proc/{member.pid}/clear_refs", "w") as file:
                file.write("5")
            with Attack(name, member):
                beside = honest(member)
            peak = member.memory_kib("VmHWM") / 1024
            time.sleep(2)
            print(f"{name:>15} │ {quiet:>12.2f} {beside:>9.2f} {v3load.ratio(beside, quiet)} │ "
                  f"{before:>10.0f} {peak:>6.0f} {member.memory_kib() / 1024:>6.0f}", flush=True)
            assert member.alive(), member.log_tail()
    finally:
        member.close()
        shutil.rmtree(member.directory, ignore_errors=True)


if __name__ == "__main__":
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, 65536), hard))
    if len(sys.argv) > 1:
        ATTACKS[sys.argv[1]]((sys.argv[2], int(sys.argv[3])))
    else:
        main()
