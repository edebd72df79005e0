"""Measures what a lone writer notices of one expensive client, ours beside etcd, and what that client
gets. As a control, the writer also uses an idle second member of ours while the first one serves the
expensive client: those two share only the processors and the disk. Started by scripts/bench.sh fair."""

import base64
import contextlib
import os
import socket
import statistics
import tempfile
import threading
import time

import v3bench
import v3load
from v3bench import harness

VALUE_BYTES = 8192
# A database of 1 GiB.
KEYS = (1 << 30) // (VALUE_BYTES + 100)


def calls(*load):
    """A load that repeats one call, as in v3bench.UNARY."""
    def run(member):
        with tempfile.TemporaryDirectory() as place:
            count, _ = v3bench.generate(member, f"{place}/request", *load)
        return v3bench.SECONDS / max(count, 1)
    return run


def watches(member):
    end, times = time.monotonic() + v3bench.SECONDS, []
    while time.monotonic() < end:
        times.append(v3load.finish(v3load.generator(member, "watches", 100_000)))
    return statistics.median(times)


def text_frame(text):
    """A short WebSocket message, with a mask of zeros."""
    return bytes([0x81, 0x80 | len(text), 0, 0, 0, 0]) + text


JSON_WATCHES = b"".join(text_frame(b'{"create_request":{"key":"%s"}}' % base64.b64encode(b"w/%d" % n))
                        for n in range(100_000))


def json_watches(member):
    """Opens the watches through the JSON gateway, on one WebSocket."""
    start = time.monotonic()
    with socket.create_connection(member.address, timeout=60) as connection:
        connection.sendall(b"GET /v3/watch HTTP/1.1\r\nHost: etcd\r\nUpgrade: websocket\r\n"
                           b"Connection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
                           b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n")
        assert connection.recv(4096).startswith(b"HTTP/1.1 101")
        threading.Thread(target=connection.sendall, args=[JSON_WATCHES]).start()
        seen = b""
        while b'"watch_id":"99999"' not in seen:
            part = connection.recv(1 << 20)
            assert part, seen[-200:]
            seen = seen[-200:] + part
    return time.monotonic() - start


# name: a function that makes the load, and returns the seconds for each of its operations.
LOADS = {
    "quiet": lambda _: time.sleep(v3bench.SECONDS) or 0,
    "2 list 80 MB": calls("Range", {"key": "key/", "range_end": "key0", "limit": 10_000}, 2, 1),
    "100k watches": watches,
    "100k as JSON": json_watches,
    "snapshot 1 GiB": v3load.save,
    "put 1 MB": calls("Put", {"key": "large", "value": "v" * 1_000_000}, 1, 1),
}


def main():
    with contextlib.ExitStack() as stack:
        etcd, ours, idle = (stack.enter_context(v3load.single(binary))[1]
                            for binary in [*v3load.PROGRAMS.values(), harness.OURS])
        for member in etcd, ours:
            v3load.fill(member, KEYS, VALUE_BYTES)
        # name: (the target of the load, that of the writer)
        columns = {"etcd": (etcd, etcd), "ours": (ours, ours), "control": (ours, idle)}
        print(f"milliseconds, median of {v3bench.REPEATS}; p99, worst: puts of the writer; "
              f"each: operations of the expensive client\n\n{'':14}"
              + "".join(f" │ {name:<7} p99 {'worst':>7} {'each':>7}" for name in columns))
        for name in os.environ.get("BENCH_OPERATIONS", ",".join(LOADS)).split(","):
            samples = {column: [] for column in columns}
            for _ in range(v3bench.REPEATS):
                for column, (loaded, written) in columns.items():
                    with v3load.Writer(written) as writer:
                        seconds = LOADS[name](loaded)
                    samples[column].append((writer.p99, writer.worst, seconds * 1000))
            print(f"{name:14}" + "".join(
                " │ {:11.2f} {:7.1f} {:7.1f}".format(*map(statistics.median, zip(*runs)))
                for runs in samples.values()), flush=True)


if __name__ == "__main__":
    main()
