"""Members, data directories and snapshots exchanged between releases of etcd and our program, under
writes. Some cases need the programs of etcd 3.6 and 3.7 (support/releases.py)."""

import pytest

import corruption
import examples
import harness
import releases
import v3_content
from joining import NOT_STRICT
from recovery import assert_recovered
from releases import GO, OURS, RAISED, Writes, agree, reaches
from v3_client import Client

# The error that each release logs when it starts on the data directory of a newer release.
OLDER = {"3.5": "invalid downgrade; server version is lower than determined cluster version",
         "3.6": 'version "3.7.0" is not supported'}


def error_of(what, source, program):
    """Returns the error of `program` on a member, directory or snapshot of `source`; None if it serves."""
    versions = source.version, program.version
    if what == "snapshot":
        # etcd 3.5 does not read the cluster version in the database; ours does.
        return OLDER[program.version] if versions == ("3.7", "3.6") or (
            program in OURS and program.version < source.version) else None
    if program.version < source.version:
        if what == "member":
            return "incompatible with current running cluster"
        # 3.4 finds the version only in a v2 request, which our program does not write.
        return None if program is GO[0] else OLDER[program.version]
    return None


def served(member, error):
    """Waits until the member serves, or until it ends with the expected error; returns whether it
    serves."""
    if not error:
        return member.wait_ready()
    assert member.wait_exit() != 0
    assert error in member.current_log().replace('\\"', '"'), member.log_tail()
    return None


def cells():
    for source in GO + OURS:
        for program in GO + OURS:
            if source is program or (source in GO and program in GO):
                continue
            missing = [str(release) for release in (source, program) if not release.available]
            yield pytest.param(
                source, program, id=f"{source} to {program}", marks=pytest.mark.skipif(
                    bool(missing), reason=f"needs the program of {' and '.join(missing)}"))


matrix = pytest.mark.parametrize("source, program", list(cells()))
[NEWEST, *_] = OURS
needs_programs = pytest.mark.skipif(
    not all(release.available for release in GO + OURS), reason="needs etcd 3.6 and 3.7")


def lead(cluster, member):
    """Transfers leadership to the member."""
    target = int(member.id(), 16)

    def move():
        with Client(cluster.leader().client) as client:
            client.call("MoveLeader", targetID=target)
        return member.is_leader()
    harness.eventually(move, 30, f"{member.name} leading")


@matrix
@pytest.mark.long_except("3.5 to ours", "ours as 3.5 to 3.5", "ours to 3.5")
def test_member(source, program):
    """A member of `program` joins two of `source`, leads, follows and restarts."""
    with source.cluster(2, [NOT_STRICT]) as cluster, Writes(cluster) as writes:
        reaches(cluster.members, source.version)
        late = program.join(cluster, "late").start()
        if not served(late, error_of("member", source, program)):
            writes.progress()
            return
        for leader in (late, cluster.members[0]):
            lead(cluster, leader)
            writes.progress()
            agree(cluster.members)
        late.terminate()
        writes.progress()
        late.start().wait_ready()
        agree(cluster.members)
        assert_recovered(cluster.members, writes.values())


def fill(member):
    """Writes data of every kind; returns the revision and its hash."""
    with Client(member.client) as client:
        v3_content.fill(client, count=100)
        revision = client.get("none").header.revision
        return revision, client.hash_kv(revision).hash


@matrix
@pytest.mark.long_except("3.4 to ours", "3.5 to ours", "ours as 3.5 to 3.5", "ours to ours as 3.6")
def test_directory(source, program):
    """`program` starts on the data directory of a killed member of `source`."""
    with source.cluster(1) as cluster:
        [member] = cluster.members
        revision, hashed = fill(member)
        with Writes(cluster) as writes:
            member.kill()
        program.run_by(member).start()
        if not served(member, error_of("directory", source, program)):
            return
        assert_recovered([member], writes.values())
        with Client(member.client) as client:
            assert client.hash_kv(revision).hash == hashed
            client.put("after", "1")
        member.terminate()
        assert_recovered([member.start()], writes.values() | {"after": "1"})


@matrix
@pytest.mark.long_except("3.4 to ours", "ours to 3.5", "ours to ours as 3.6")
def test_snapshot(source, program, tmp_path, closing):
    """`program` serves what its tool restored from a snapshot of `source`."""
    image = tmp_path / "image.db"
    with source.cluster(1) as cluster:
        [member] = cluster.members
        fill(member)
        with Writes(cluster) as writes:
            saved = writes.values()
            releases.save(member, image)
        restored = closing(program.member("restored"))
        code, messages = program.restore(image, restored)
        assert code == 0, messages
        restored.start()
        if not served(restored, error_of("snapshot", source, program)):
            return
        with Client(member.client) as old, Client(restored.client) as new:
            revision = new.get("none").header.revision
            assert new.hash_kv(revision).hash == old.hash_kv(revision).hash
        assert_recovered([restored], saved)


@needs_programs
@pytest.mark.parametrize("steps", [[GO[1], RAISED, GO[3], NEWEST], GO[1:]],
                         ids=lambda steps: ", ".join(map(str, steps)))
@pytest.mark.long
def test_replaced_in_place(steps):
    """All members of a cluster are stopped in turn and started as the next release. The cluster has
    the version of a release before the next one begins."""
    cluster = steps[0].cluster(3)
    for member in cluster.members:
        # 3.7 needs a disk snapshot after the last v2 request. Ours saves one by itself.
        member.flags = [] if NEWEST in steps else ["--snapshot-count", "20"]
    with cluster:
        revision, hashed = fill(cluster.members[0])
        with Writes(cluster) as writes:
            for program in steps[1:]:
                for member in cluster.members:
                    member.terminate()
                    program.run_by(member).start().wait_ready()
                    agree(cluster.members)
                reaches(cluster.members, program.version)
                writes.progress()
                print(f"{program}: {len(writes.acknowledged)} writes acknowledged, "
                      f"{len(writes.failures)} failed")
        assert_recovered(cluster.members, writes.values())
        for member in cluster.members:
            with Client(member.client) as client:
                assert client.hash_kv(revision).hash == hashed


@needs_programs
@pytest.mark.parametrize("release", GO[2:], ids=str)
@pytest.mark.long
def test_v2_keys(release):
    """The v2 keys are read-only while a member cannot store them, and writable again once it has left."""
    [ours] = [ours for ours in OURS if ours.version == release.version]
    with ours.cluster(2) as cluster:
        first, second = cluster.members
        first.put("/before", "1")
        late = release.join(cluster, "late").start().wait_ready()
        rejected = harness.eventually(
            lambda: (answer := second.put("/during", "1")).status == 500 and answer, 30, "an error")
        assert rejected.json()["cause"].endswith("and runs on late")
        assert [member.value("/before") for member in (first, second)] == ["1", "1"]
        assert cluster.remove(late, through=first).status == 204
        late.wait_exit()
        harness.eventually(lambda: second.put("/after", "1").status == 201, 30, "writable v2 keys")
        trees = [member.get("/", "?recursive=true&quorum=true").json()
                 for member in cluster.alive()]
        assert trees[0] == trees[1]
        assert first.value("/before") == "1"


@pytest.mark.long
@pytest.mark.parametrize("etcd", releases.GO[2:], ids=str)
def test_member_that_was_not_restored(closing, tmp_path, etcd):
    """The member lacks the keys and the cluster version, and says what to do. etcd serves without the keys."""
    if not etcd.available:
        pytest.skip(f"needs etcd {etcd}")
    source = closing(etcd.member("source")).start().wait_ready()
    keys = corruption.fill(source, 5)
    releases.save(source, tmp_path / "backup")
    *restored, forgotten = closing(etcd.cluster(3)).members
    for member in restored:
        assert etcd.restore(tmp_path / "backup", member)[0] == 0
        member.start()
    restored[0].wait_ready()
    told = corruption.last_entry(releases.OURS[0].run_by(forgotten).start(), corruption.KEEPS_FILES)
    assert told["see"] == "troubleshooting.md#other-data"
    forgotten.terminate()
    examples.run_on_files("keep-data-of-peers", forgotten)
    assert_recovered([forgotten.start(), *restored], keys, only="key")
