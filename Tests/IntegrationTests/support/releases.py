"""The releases of etcd between which members, data directories and snapshots move: etcd's own, and
our program as each of them. ETCD_REFERENCE_3_3, ETCD_REFERENCE_3_6 and ETCD_REFERENCE_3_7 name
directories with etcd and its tools; 3.4 and 3.5 are those of v3_reference.py."""

import dataclasses
import itertools
import os
import platform
import subprocess
import threading

import harness
import v3_reference
from v3_client import Client


@dataclasses.dataclass(frozen=True)
class Release:
    name: str
    etcd: str
    # The program that has `snapshot restore`.
    restorer: str
    # The release as which our program runs; None for that of its cluster, or the newest.
    emulated: str | None = None

    def __str__(self):
        return self.name

    @property
    def is_ours(self):
        return self.name.startswith("ours")

    @property
    def version(self):
        """The release as which it runs, for example 3.7."""
        return self.emulated or GO[-1].name if self.is_ours else self.name

    @property
    def available(self):
        return os.access(self.etcd, os.X_OK) and not (self.is_ours and harness.TESTING_REFERENCE)

    @property
    def environment(self):
        # Without the variable, this release exits at once. Debian's 3.4 only warns.
        if self.name == "3.3" and platform.machine() == "aarch64":
            return {"ETCD_UNSUPPORTED_ARCH": "arm64"}
        return {"ETCD_EMULATED_VERSION": self.emulated} if self.emulated else {}

    def run_by(self, member):
        """Configures a stopped member to run this release."""
        member.binary, member.environment = self.etcd, self.environment
        # etcd 3.6 cannot read a WAL with v2 requests, and /health of 3.5 makes such a request.
        member.has_v2 = self.is_ours
        return member

    def member(self, name):
        return self.run_by(harness.Member(name))

    def cluster(self, size, flags=()):
        cluster = harness.Cluster(size, flags=flags)
        for member in cluster.members:
            self.run_by(member)
        return cluster

    def join(self, cluster, name):
        """Adds a member of this release to the cluster; the caller starts it."""
        return self.run_by(cluster.add(name, self.etcd, start=False))

    def restore(self, image, member):
        """Creates the member's data directory from a snapshot file; returns the tool's exit code
        and its messages."""
        result = subprocess.run(
            [self.restorer, "snapshot", "restore", str(image), "--data-dir", member.data_dir,
             "--name", member.name, "--initial-cluster", member.initial_cluster,
             "--initial-advertise-peer-urls", member.peer],
            env={**os.environ, **self.environment, "ETCDCTL_API": "3"}, capture_output=True,
            text=True, timeout=60)
        return result.returncode, result.stderr


def _etcd(name, directory):
    return Release(name, os.path.join(directory, "etcd"), os.path.join(directory, "etcdutl"))


GO = [Release("3.4", v3_reference.ETCD34, v3_reference.ETCDCTL34),
      _etcd("3.5", v3_reference.DIRECTORY),
      _etcd("3.6", os.environ.get("ETCD_REFERENCE_3_6", "/nowhere")),
      _etcd("3.7", os.environ.get("ETCD_REFERENCE_3_7", "/nowhere"))]
OURS = [Release("ours", harness.OURS, harness.OURS),
        Release("ours as 3.6", harness.OURS, harness.OURS, "3.6"),
        Release("ours as 3.5", harness.OURS, harness.OURS, "3.5")]
# Raises the version of a cluster that is older.
RAISED = Release("ours as 3.7", harness.OURS, harness.OURS, "3.7")
_BIN33 = os.environ.get("ETCD_REFERENCE_3_3", "/nowhere")
ETCD33 = Release("3.3", os.path.join(_BIN33, "etcd"), os.path.join(_BIN33, "etcdctl"))


def save(member, path):
    """Saves a snapshot of the member, as `etcdctl snapshot save` does."""
    with Client(member.client) as client, open(path, "wb") as image:
        stream = client.stream("Snapshot", {})
        while hasattr(part := stream.next(60), "blob"):
            image.write(part.blob)
        assert part.ok, part


def reaches(members, version):
    harness.eventually(lambda: {member.cluster_version() for member in members} == {f"{version}.0"},
                       30, f"cluster version {version}")


def agree(members):
    """Compares the hash of all keys and revisions up to the newest one on every member, while
    writes continue; returns that revision."""
    with Client(members[0].client) as client:
        revision = client.get("none").header.revision
    hashes = {}
    for member in members:
        with Client(member.client) as client:
            # A member that has not applied the revision yet returns an error.
            answer = harness.eventually(
                lambda: (found := client.call("HashKV", revision=revision)).ok and found, 30,
                f"revision {revision} on {member.name}")
            hashes[member.name] = answer.hash
    assert len(set(hashes.values())) == 1, hashes
    return revision


class Writes:
    """Writes through all running members of a cluster in turn, until it is closed. Every write has
    a key of its own."""

    # A write to a member that has just ended waits this long, and then counts as a failure.
    SECONDS = 1.0

    def __init__(self, cluster):
        self.cluster = cluster
        self.acknowledged, self.failures = [], []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        self.thread.start()
        self.progress()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.thread.join()

    def _run(self):
        for number in itertools.count():
            members = self.cluster.alive()
            if self.stopping.wait(0.01) or not members:
                return
            key = f"writes/{number:06}"
            with Client(members[number % len(members)].client) as client:
                answer = client.call("Put", key=key, value=str(number), timeout=self.SECONDS)
            (self.acknowledged if answer.ok else self.failures).append(key)

    def progress(self, count=10):
        """Waits for this many more acknowledged writes."""
        wanted = len(self.acknowledged) + count
        harness.eventually(lambda: len(self.acknowledged) >= wanted, 60, "writes")

    def values(self):
        """Returns the values of the writes that are acknowledged by now, by their keys."""
        return {key: str(int(key.removeprefix("writes/"))) for key in list(self.acknowledged)}
