"""A program written with etcd3 or aetcd, as rolling.py starts several: it watches keys, writes, keeps
leases and locks. These libraries know one member per client and leave it to the program to go on after
an error of the connection; any other error is one that a program does not expect.

python3 rolling_client.py LIBRARY NAME REVISION WATCHES LEASES LOCKS KEYS PORT...; each line of input is
answered with a report."""

import asyncio
import json
import os
import queue
import random
import sys
import threading
import time

os.environ.setdefault("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")
import grpc  # after its settings

random.seed(os.environ.get("ETCD_SWIFT_SEED", "1"))

SECONDS = 5
# As in rolling.py.
LEASE_SECONDS = 60
PAUSE_SECONDS = 0.02


class Etcd3:
    def __init__(self, port):
        import etcd3
        self.client = etcd3.client(port=port, timeout=SECONDS)

    def watch(self, key, revision, take):
        def callback(response):
            take(response if isinstance(response, Exception) else
                 [(event.version, event.mod_revision) for event in response.events])
        self.client.add_watch_callback(key, callback, start_revision=revision)

    def put(self, key, value, lease=None):
        self.client.put(key, value, lease)

    def grant(self):
        return self.client.lease(LEASE_SECONDS).id

    def refresh(self, lease):
        return [response.TTL for response in self.client.refresh_lease(lease)]

    def lock(self, name):
        lock = self.client.lock(name, LEASE_SECONDS)
        assert lock.acquire()
        return lock.lease.id

    def close(self):
        self.client.close()


class Aetcd:
    """An aetcd client, whose coroutines run on an event loop in a separate thread."""
    loop = None

    def __init__(self, port):
        import aetcd
        if Aetcd.loop is None:
            Aetcd.loop = asyncio.new_event_loop()
            threading.Thread(target=Aetcd.loop.run_forever, daemon=True).start()
        self.client = aetcd.Client(port=port, timeout=SECONDS)
        self.run(self.client.connect())

    @staticmethod
    def run(coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, Aetcd.loop).result(4 * SECONDS)

    def watch(self, key, revision, take):
        async def callback(event):
            # None: the client was closed.
            take(event if event is None or isinstance(event, Exception) else
                 [(event.kv.version, event.kv.mod_revision)])
        self.run(self.client._watcher.add_callback(
            key.encode(), callback, start_revision=revision))

    def put(self, key, value, lease=None):
        self.run(self.client.put(key.encode(), value.encode(), lease))

    def grant(self):
        return self.run(self.client.lease(LEASE_SECONDS)).id

    def refresh(self, lease):
        return [self.run(self.client.refresh_lease(lease)).TTL]

    def lock(self, name):
        lock = self.client.lock(name.encode(), LEASE_SECONDS)
        assert self.run(lock.acquire())
        return lock.lease.id

    def close(self):
        self.run(self.client.close())


def is_retried(error):
    """Returns whether applications treat the error as a connection failure, and retry."""
    if isinstance(error, grpc.RpcError):
        return error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
    return type(error).__name__ in ("ConnectionFailedError", "ConnectionTimeoutError",
                                    "WatchTimedOut", "WatchTimeoutError")


class Program:
    def __init__(self, library, ports):
        self.library, self.ports = library, ports
        self.lock = threading.Lock()
        self.port = random.randrange(len(ports))
        self.connection = library(ports[self.port])
        # The version and the revision of the last event of each watched key.
        self.seen = {}
        # A marker of the latest watch of each key, because libraries report some failures twice.
        self.watching = {}
        self.gaps, self.errors = [], []
        self.writes = self.interrupted = 0
        self.lost = queue.Queue()

    def call(self, what):
        """Retries the call on one member after the other, until it succeeds."""
        while True:
            connection = self.connection
            try:
                return what(connection)
            except Exception as error:  # Each library has its own exception types.
                self.failed(connection, error)
                time.sleep(PAUSE_SECONDS)

    def failed(self, connection, error):
        with self.lock:
            if connection is not self.connection:
                return
            if not is_retried(error):
                self.errors.append(repr(error)[:300])
            self.port = (self.port + 1) % len(self.ports)
            self.connection = self.library(self.ports[self.port])
        threading.Thread(target=connection.close, daemon=True).start()

    def watch(self, key):
        def start(connection):
            mark = self.watching[key] = object()

            def take(events):
                if self.watching[key] is not mark:
                    return None
                if not isinstance(events, list):
                    # This runs on the library's thread, which must not block, so another thread restarts the watch.
                    return self.lost.put((key, connection, events))
                for version, revision in events:
                    if version != self.seen[key][0] + 1:
                        self.gaps.append(f"{key}: {self.seen[key][0]}, then {version}")
                    self.seen[key] = (version, revision)
            connection.watch(key, self.seen[key][1] + 1, take)
        self.call(start)

    def watch_again(self):
        while True:
            key, connection, error = self.lost.get()
            if error is not None:
                self.failed(connection, error)
            self.watch(key)

    def write(self, keys):
        while True:
            connection = self.connection
            try:
                connection.put(f"w/{random.randrange(keys)}", "x" * 100)
                self.writes += 1
            except Exception as error:
                self.interrupted += 1
                self.failed(connection, error)
            time.sleep(PAUSE_SECONDS)

    def refresh(self, leases):
        renewed = {}
        while True:
            for lease in list(leases):
                last, renewed[lease] = renewed.get(lease), time.monotonic()
                if self.call(lambda connection, one=lease: connection.refresh(one)) == [0]:
                    leases.remove(lease)
                    age = f"{time.monotonic() - last:.0f} s after its keep-alive" if last else "at once"
                    self.errors.append(f"lease {lease:x} was lost {age}")
            time.sleep(LEASE_SECONDS / 20)

    def report(self):
        return {"seen": {key: version for key, (version, _) in self.seen.items()},
                "gaps": self.gaps, "errors": self.errors, "writes": self.writes,
                "interrupted": self.interrupted}


def main():
    library, name, *numbers = sys.argv[1:]
    revision, first, watches, leases, locks, keys, *ports = map(int, numbers)
    program = Program({"etcd3": Etcd3, "aetcd": Aetcd}[library], ports)
    for number in range(first, first + watches):
        program.seen[f"w/{number}"] = (0, revision)
        program.watch(f"w/{number}")
    held = []
    for work in ((program.watch_again,), (program.refresh, held), (program.write, keys)):
        threading.Thread(target=work[0], args=work[1:], daemon=True).start()
    for _ in range(leases):
        held.append(program.call(lambda connection: connection.grant()))
        program.call(lambda connection: connection.put(f"lease/{held[-1]}", name, held[-1]))
    for number in range(locks):
        held.append(program.call(
            lambda connection, one=number: connection.lock(f"lock-{name}-{one}")))
    print(json.dumps(program.report()), flush=True)
    for _ in sys.stdin:
        print(json.dumps(program.report()), flush=True)
    os._exit(0)


if __name__ == "__main__":
    main()
