"""Records data of released servers for tests that run without them: record.py DIRECTORY...

Each directory has etcd, etcdctl and etcdutl of one release. The data is written beside this file, in a
folder with the version's name:

    member.zip    the data directory of a single member, with users and auth enabled
    lowered.zip   the same of a member that is ready for a downgrade
    cluster.zip   the directories of two voters and a learner, after a removal
    snapshot.zip  a file of `etcdctl snapshot save`
    restored.zip  the directory of one of three restored members, before their first Raft snapshot
    streams.xz    what a leader sent to a member that joined, from its Raft log and by a snapshot
    answers.xz    the requests of v3_table_*.py and the server's responses"""

import itertools
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE.parents[1] / folder) for folder in ("support", "v3")]

import harness
import peer_streams
import recorded_data
import recordings
import releases
import v3_content
import v3_table_admin
import v3_table_kv
import v3_table_newer
import v3_table_streams
from v3_client import Client, done

# Several disk snapshots, and a WAL that continues after the last one.
FLAGS = ["--snapshot-count", "100"]


def member(directory, target):
    """Records the data directory of a single member, and a snapshot of it."""
    one = harness.single(str(directory / "etcd"), FLAGS, name="one")
    try:
        with Client(one.client) as client:
            recorded_data.fill(client)
            done(client.call("Alarm", action="ACTIVATE", alarm="NOSPACE", memberID=77))
            expected = recorded_data.state(client)
            with tempfile.TemporaryDirectory() as folder:
                subprocess.run([directory / "etcdctl", "--endpoints", one.client, "snapshot",
                                "save", f"{folder}/image.db"], check=True)
                recorded_data.pack(target / "snapshot.zip", folder, {"state": expected})
            done(client.call("AuthEnable"))
        versions = recorded_data.versions(one)
        one.kill()
        recorded_data.pack(target / "member.zip", one.data_dir,
                           {"state": expected, "versions": versions})
    finally:
        one.close()


def lowered(directory, target):
    """Records the data directory of a member whose cluster has been downgraded by one minor version."""
    one = harness.single(str(directory / "etcd"), FLAGS, name="lowered")
    try:
        major, minor = one.cluster_version().split(".")[:2]
        version = f"{major}.{int(minor) - 1}"
        with Client(one.client) as client:
            v3_content.fill(client)
            done(client.call("Downgrade", action="ENABLE", version=version))
            harness.eventually(lambda: "The server is ready to downgrade" in one.log(), 30,
                               "the lower storage version")
            expected = recorded_data.state(client)
        versions = recorded_data.versions(one)
        one.kill()
        recorded_data.pack(target / "lowered.zip", one.data_dir,
                           {"state": expected, "versions": versions, "version": version})
    finally:
        one.close()


def cluster(directory, target):
    """Records the data directories of two voters and a learner, which are killed at once."""
    with harness.Cluster(0) as running, tempfile.TemporaryDirectory() as folder:
        first, second, removed, learner = members = [
            harness.Member(f"m{number}", str(directory / "etcd"), flags=FLAGS,
                           client=f"http://127.36.0.{number}:2379",
                           peer=f"http://127.36.0.{number}:2380", directory=f"{folder}/m{number}")
            for number in range(1, 5)]
        running.members = members[:3]
        for one in running.members:
            one.initial_cluster = ",".join(f"{m.name}={m.peer}" for m in running.members)
        running.start()
        with Client(first.client) as client:
            v3_content.fill(client)
            assert running.remove(removed, through=first).status == 200
            removed.wait_exit()
            shutil.rmtree(removed.directory)
            harness.eventually(lambda: client.call(
                "MemberAdd", peerURLs=[learner.peer], isLearner=True).ok, 30, "a learner")
            running.members = [first, second, learner]
            learner.initial_cluster = ",".join(f"{m.name}={m.peer}" for m in running.members)
            learner.state = "existing"
            learner.start()
            harness.eventually(lambda: "published local member to cluster" in learner.log(), 30,
                               "the learner")
            v3_content.fill(client, seed=2, count=60)
            expected = recorded_data.state(client)
            with Client(learner.client) as late:
                harness.eventually(lambda: late.get("none", serializable=True).header.revision
                                   == expected["revision"], 30, "all revisions on the learner")
        versions = recorded_data.versions(first)
        for one in running.members:
            one.kill()
            os.remove(one.log_path)
        recorded_data.pack(target / "cluster.zip", folder,
                           {"state": expected, "versions": versions})


def restored(directory, target):
    """Records the data directory of a member whose cluster was restored from snapshot.zip."""
    release = releases.Release(target.name, str(directory / "etcd"), str(directory / "etcdutl"))
    with harness.Cluster(0) as running, tempfile.TemporaryDirectory() as folder:
        recorded_data.unpack(target / "snapshot.zip", folder)
        running.members = [harness.Member(f"m{number}", release.etcd, peer=f"http://127.36.2.{number}:2380")
                           for number in (1, 2, 3)]
        for one in running.members:
            one.initial_cluster = ",".join(f"{m.name}={m.peer}" for m in running.members)
            assert release.restore(f"{folder}/image.db", one)[0] == 0
            one.start()
        first = running.members[0]
        harness.eventually(lambda: all(each["clientURLs"] for each in first.members()), 30, "all members")
        version = first.cluster_version()
        first.terminate()
        recorded_data.pack(target / "restored.zip", first.data_dir, {"version": version})


def streams(directory, target):
    seeds = itertools.count(1)

    def fill(one):
        with Client(one.client) as client:
            v3_content.fill(client, seed=next(seeds), count=60)
    recordings.save(target / "streams.xz", {
        name: peer_streams.record(str(directory / "etcd"), flags, fill, recorded_data.state_of)
        for name, flags in {
            "log": [],
            "snapshot": ["--snapshot-count", "20", "--snapshot-catchup-entries", "5"]}.items()})


def answers(directory, target):
    binary = str(directory / "etcd")
    tables = {"kv": v3_table_kv.CASES, **v3_table_admin.TABLES, **v3_table_newer.TABLES}
    scripts = dict(v3_table_streams.SCRIPTS)
    if target.name >= "3.7":
        scripts |= v3_table_newer.SCRIPTS
    recordings.save(target / "answers.xz", {
        **{through: {name: recordings.record_table(binary, cases, through)
                     for name, cases in tables.items()} for through in ("grpc", "gateway")},
        "streams": {name: (script, recordings.record_script(binary, script))
                    for name, script in scripts.items()}})


def main():
    for word in sys.argv[1:]:
        directory = pathlib.Path(word).resolve()
        about = subprocess.run([directory / "etcd", "--version"], capture_output=True, text=True)
        target = HERE / re.search(r"Version: (\S+)", about.stdout)[1]
        target.mkdir(exist_ok=True)
        for record in (member, lowered, cluster, restored, streams, answers):
            print(target.name, record.__name__, flush=True)
            record(directory, target)


if __name__ == "__main__":
    main()
