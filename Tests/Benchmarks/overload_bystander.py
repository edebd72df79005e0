"""The small client that runs beside each load of v3overload.py and v3catchup.py. It keeps a lease alive, and
puts and gets a key. It has its own process, so that the load's clients do not add to its latency."""

import contextlib
import functools
import json
import os
import subprocess
import sys
import threading
import time

from v3load import LONG_SECONDS, Client
from v3_client import Answer, done

TTL, PAUSE_SECONDS = 5, 0.05


@contextlib.contextmanager
def bystander(server, result, metadata=()):
    """Runs the client during a `with` block. Then sets the figures of `main` as attributes of `result`."""
    with subprocess.Popen([sys.executable, __file__, server.client, json.dumps(metadata)],
                          text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == "ready\n", "the small client got no lease"
        try:
            yield
        finally:
            vars(result).update(json.loads(process.communicate()[0]))


class Progress:
    """Repeats `operation` on a thread, and measures the time to each success, including retries."""

    def __init__(self, operation, pause):
        self.completed, self.ends, self.since = [], [], time.monotonic()
        threading.Thread(target=self._repeat, args=(operation, pause), daemon=True).start()

    def _repeat(self, operation, pause):
        while True:
            while not operation():
                time.sleep(PAUSE_SECONDS)
            self.completed.append(time.monotonic() - self.since)
            self.ends.append(time.monotonic())
            self.since = time.monotonic() + pause
            time.sleep(pause)

    def latencies(self):
        """Returns seconds, including those of an operation that has not yet succeeded."""
        return [*self.completed, max(0, time.monotonic() - self.since)]


def main(url, metadata):
    client = Client(url)
    call = functools.partial(client.call, metadata=metadata)
    lease, has_expired = done(call("LeaseGrant", TTL=TTL)).ID, threading.Event()

    def keep_alive():
        with client.stream("LeaseKeepAlive", {"ID": lease}, metadata=metadata) as stream:
            response = stream.next(LONG_SECONDS)
        if isinstance(response, Answer):
            return False
        if response.TTL <= 0:
            has_expired.set()
        return True

    keep_alives = Progress(keep_alive, TTL / 3)
    puts = Progress(lambda: call("Put", key="bystander", value="small").ok, PAUSE_SECONDS)
    gets = Progress(lambda: call("Range", key="bystander").ok, PAUSE_SECONDS)
    print("ready", flush=True)
    sys.stdin.read()
    # etcd's client also gives up a lease if no keep-alive succeeds for a whole TTL.
    kept_lease = not has_expired.is_set() and TTL / 3 + max(keep_alives.latencies()) < TTL
    latencies = sorted(keep_alives.latencies() + puts.latencies() + gets.latencies())
    print(json.dumps({"kept_lease": kept_lease, "worst_seconds": latencies[-1],
                      "p99_seconds": latencies[len(latencies) * 99 // 100],
                      "requests": [*zip(puts.ends, puts.completed), *zip(gets.ends, gets.completed)],
                      "puts": len(puts.completed)}), flush=True)
    # The threads may wait for a member that was killed.
    os._exit(0)


if __name__ == "__main__":
    main(sys.argv[1], [tuple(field) for field in json.loads(sys.argv[2])])
