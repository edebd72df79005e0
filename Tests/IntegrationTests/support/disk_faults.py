"""Slow and hanging disks of running members, and leases that are renewed meanwhile."""

import contextlib
import os
import subprocess
import tempfile
import threading

import fault_tools
from fault_tools import PATIENCE
from harness import eventually
from v3_client import Answer, Client, done


@contextlib.contextmanager
def delayed_syncs(member, delay):
    """Delays each fsync of the member by a time such as "200ms". Yields a function that waits until
    the member has begun one."""
    def is_traced(thread):
        with open(f"/proc/{member.pid}/task/{thread}/status") as status:
            return "TracerPid:\t0\n" not in status.read()
    with tempfile.NamedTemporaryFile() as trace:
        words = fault_tools.strace("-e", "trace=fdatasync,fsync", "-p", str(member.pid),
                                   "-e", f"inject=fdatasync,fsync:delay_enter={delay}", output=trace.name)
        tracer = subprocess.Popen([word for word in words if word != "-D"])
        try:
            eventually(lambda: all(map(is_traced, os.listdir(f"/proc/{member.pid}/task"))), PATIENCE, "strace")
            yield lambda: eventually(lambda: b"sync(" in os.pread(trace.fileno(), 1 << 20, 0), PATIENCE, "an fsync")
        finally:
            tracer.terminate()
            tracer.wait()


@contextlib.contextmanager
def renewed_leases(members, count, ttl):
    """Yields the IDs of leases that are spread over the members. Each is renewed three times per TTL
    through its member only, on a new stream if the last one has ended."""
    ended = threading.Event()

    def renew(member, lease):
        with Client(member.client) as client:
            while not ended.wait(0.1):
                with client.stream("LeaseKeepAlive") as stream:
                    while not ended.is_set():
                        stream.send({"ID": lease})
                        ended.wait(ttl / 3)
                        while not stream.silent(0) and not isinstance(stream.next(), Answer):
                            pass
                        if stream.call.done():
                            break

    leases, threads = [], []
    try:
        with Client(members[0].client) as client:
            for number in range(count):
                leases.append(client.grant(ttl).ID)
                threads.append(threading.Thread(target=renew, args=(members[number % len(members)], leases[-1])))
                threads[-1].start()
        yield leases
    finally:
        ended.set()
        for thread in threads:
            thread.join()


def lost(leases, client):
    """Returns the leases that have expired."""
    return [lease for lease in leases if done(client.call("LeaseTimeToLive", ID=lease)).TTL < 0]
