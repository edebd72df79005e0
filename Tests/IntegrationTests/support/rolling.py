"""Restarts the members of a cluster one after the other, as an upgrade does, while programs written
with etcd's own client library, etcd3 and aetcd watch, write, and keep leases and locks. Used by
test_rolling.py; by hand: ETCD_SWIFT_BINARY=... python3 rolling.py 10

Every watched key is written all the time. Its versions count the writes, so that a watcher has missed
nothing when it has seen every version up to the last one. A lost lease shows in its deleted key."""

import base64
import json
import os
import pathlib
import re
import subprocess
import sys
import threading
import time

import harness
import recovery
import v3_reference
from v3_client import Client

WORKER = pathlib.Path(__file__).with_name("rolling_client.py")
# Longer than programs wait for their turn on a busy machine.
LEASE_SECONDS = 60
# Watches of one etcdctl.
WATCHES_EACH = 20
# Errors of the code Unavailable; the proxy of etcd 3.5 passes them on without it.
UNAVAILABLE = re.compile(r"etcdserver: (request timed out(, possibly due to (previous leader failure|"
                         r"connection lost))?|leader changed|no leader|server stopped)$")


class Share:
    """The numbers of watches, leases and locks of one client library. FULL is for manual runs."""

    def __init__(self, watches, leases, locks):
        self.watches, self.leases, self.locks = watches, leases, locks


FULL = {"etcdctl": Share(80, 10, 4), "etcd3": Share(60, 20, 3), "aetcd": Share(60, 20, 3)}
BRIEF = {"etcdctl": Share(20, 2, 2), "etcd3": Share(10, 2, 1), "aetcd": Share(10, 2, 1)}


class Etcdctl:
    """The clients that use etcd's Go library. etcdctl does everything but the writes. These go through etcd's gRPC
    proxy, whose client is long-lived, like that of a service."""

    def __init__(self, cluster, share, revision, keys):
        self.endpoints = ",".join(member.client for member in cluster.members)
        self.processes, self.seen, self.gaps, self.errors = [], {}, [], []
        self.writes, self.interrupted, self.keys = 0, {}, keys
        self.stopping = threading.Event()
        for first in range(0, share.watches, WATCHES_EACH):
            mine = [f"w/{n}" for n in range(first, min(first + WATCHES_EACH, share.watches))]
            self.seen.update(dict.fromkeys(mine, 0))
            watch = self.start("watch", "-i", "-w", "json", take=self.take)
            for key in mine:
                watch.stdin.write(f"watch --rev={revision + 1} {key}\n")
                watch.stdin.flush()
        with Client(cluster.members[0].client) as client:
            for _ in range(share.leases):
                lease = client.call("LeaseGrant", TTL=LEASE_SECONDS).ID
                client.put(f"lease/{lease}", "etcdctl", lease=lease)
                self.start("lease", "keep-alive", f"{lease:x}", take=self.renewed)
        for number in range(share.locks):
            self.start("lock", "--ttl", str(LEASE_SECONDS), f"lock-etcdctl-{number}")
        port = harness.free_port()
        self.run([v3_reference.ETCD35, "grpc-proxy", "start", "--endpoints", self.endpoints,
                  "--listen-addr", f"127.0.0.1:{port}"], subprocess.DEVNULL)
        self.writer = threading.Thread(target=self.write, args=(port,), daemon=True)

    def start(self, *words, take=lambda line: None):
        """Starts an etcdctl command that is not expected to end."""
        process = self.run(
            [v3_reference.ETCDCTL35, "--endpoints", self.endpoints, *words], subprocess.PIPE)

        def read():
            for line in process.stdout:
                take(line)
            if not self.stopping.is_set():
                self.errors.append(f"etcdctl {words[0]} ended")

        def read_errors():
            for line in process.stderr:
                if "canceled" in line or line.startswith("Error"):
                    self.errors.append(line.strip())
        for reader in (read, read_errors):
            threading.Thread(target=reader, daemon=True).start()
        return process

    def run(self, words, output):
        process = subprocess.Popen(
            words, stdin=subprocess.PIPE, stdout=output, stderr=output, text=True,
            env={**os.environ, "ETCDCTL_API": "3"}, preexec_fn=harness._die_with_parent)
        self.processes.append(process)
        return process

    def take(self, line):
        for event in json.loads(line).get("Events") or []:
            key = base64.b64decode(event["kv"]["key"]).decode()
            version = event["kv"]["version"]
            if version != self.seen[key] + 1:
                self.gaps.append(f"{key}: {self.seen[key]}, then {version}")
            self.seen[key] = version

    def renewed(self, line):
        if "expired" in line:
            self.errors.append(line.strip())

    def write(self, port):
        with Client(f"127.0.0.1:{port}") as client:
            while not self.stopping.is_set():
                answer = client.call("Put", key=f"w/{self.writes % self.keys}", value="x" * 100)
                self.writes += 1
                if not answer.ok:
                    word = f"{answer.code} {answer.message}"
                    self.interrupted[word] = self.interrupted.get(word, 0) + 1
                    if answer.code != "UNAVAILABLE" and not UNAVAILABLE.match(answer.message):
                        self.errors.append(word)
                time.sleep(0.01)

    def report(self):
        return {"seen": self.seen, "gaps": self.gaps, "errors": self.errors,
                "writes": self.writes, "interrupted": sum(self.interrupted.values())}

    def close(self):
        self.stopping.set()
        for process in self.processes:
            process.kill()
            process.wait()


class Worker:
    """A process of rolling_client.py."""

    def __init__(self, library, cluster, share, revision, first, keys):
        ports = [str(member.address[1]) for member in cluster.members]
        self.process = subprocess.Popen(
            [sys.executable, str(WORKER), library, library, str(revision), str(first),
             str(share.watches), str(share.leases), str(share.locks), str(keys), *ports],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True,
            preexec_fn=harness._die_with_parent)

    def ready(self):
        """Waits until everything is watched and held."""
        assert self.process.stdout.readline(), "the client did not start"

    def report(self):
        self.process.stdin.write("\n")
        self.process.stdin.flush()
        return json.loads(self.process.stdout.readline())

    def close(self):
        self.process.kill()
        self.process.wait()


class Rolling:
    def __init__(self, cluster, shares):
        self.cluster = cluster
        self.stops = []
        with Client(cluster.members[0].client) as client:
            revision = client.get("none").header.revision
        keys = sum(share.watches for share in shares.values())
        first = shares["etcdctl"].watches
        self.programs = {}
        for library in ("etcd3", "aetcd"):
            self.programs[library] = Worker(
                library, cluster, shares[library], revision, first, keys)
            first += shares[library].watches
        self.programs["etcdctl"] = Etcdctl(cluster, shares["etcdctl"], revision, keys)
        self.expected = sum(share.leases + share.locks for share in shares.values())
        self.keys = keys

    def begin(self):
        for library in ("etcd3", "aetcd"):
            self.programs[library].ready()
        self.programs["etcdctl"].writer.start()
        self.held = harness.eventually(
            lambda: len(found := self.leased()) == self.expected and found, 20, "leases and locks")

    def leased(self):
        """Returns the keys that live as long as their leases."""
        with Client(self.cluster.members[0].client) as client:
            return {(kv.key, kv.create_revision)
                    for kv in client.get("\0", range_end="\0").kvs if kv.lease}

    def round(self):
        for member in self.cluster.members:
            began = time.monotonic()
            member.terminate()
            self.stops.append(time.monotonic() - began)
            member.start().wait_ready()

    def versions(self):
        with Client(self.cluster.members[0].client) as client:
            return {kv.key.decode(): kv.version for kv in client.prefix("w/").kvs}

    def problems(self):
        """Returns what went wrong, one line each, and the reports of the programs."""
        problems = []
        reports = {}
        known = self.versions()

        def caught_up():
            reports.update({name: program.report() for name, program in self.programs.items()})
            return all(report["seen"][key] >= known.get(key, 0)
                       for report in reports.values() for key in report["seen"])
        try:
            harness.eventually(caught_up, 20, "the last events", pause=0.2)
        except AssertionError:
            problems += [f"{name}: {key} seen up to {version} of {known.get(key, 0)}"
                         for name, report in reports.items()
                         for key, version in report["seen"].items() if version < known.get(key, 0)]
        for name, report in reports.items():
            problems += [f"{name}: {text}" for text in report["errors"] + report["gaps"]]
        problems += [f"lost: {key.decode()}" for key, _ in self.held - self.leased()]
        return problems, reports

    def close(self):
        for program in self.programs.values():
            program.close()


def run(shares, rounds):
    """Returns the problems, the reports of the clients, and the seconds that each member took to stop."""
    with harness.Cluster(3) as cluster:
        rolling = Rolling(cluster, shares)
        try:
            rolling.begin()
            for number in range(rounds):
                rolling.round()
                print(f"round {number + 1}: stopped within {max(rolling.stops[-3:]):.1f} s",
                      flush=True)
            problems, reports = rolling.problems()
            print("interrupted:", rolling.programs["etcdctl"].interrupted)
            recovery.assert_recovered(cluster.members, {})
            return problems, reports, rolling.stops
        finally:
            rolling.close()


def main():
    rounds = int(sys.argv[1]) if len(sys.argv) > 1 else 10
    print(f"{rounds} rounds, {harness.OURS}", flush=True)
    problems, reports, stops = run(FULL, rounds)
    for name, report in reports.items():
        print(f"{name}: {len(report['seen'])} watches, {sum(report['seen'].values())} events, "
              f"{report['writes']} writes, {report['interrupted']} of them interrupted")
    print(f"members stopped within {sum(stops) / len(stops):.1f} s on average, "
          f"{max(stops):.1f} s at most; {len(problems)} problems")
    for problem in problems[:100]:
        print("PROBLEM", problem)
    sys.exit(1 if problems else 0)


if __name__ == "__main__":
    main()
