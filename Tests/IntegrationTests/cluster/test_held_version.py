"""A cluster that etcd has created keeps its version until the operator raises it, so that a rollback to etcd remains
possible. ETCD_SWAP_WRITES sets the number of writes before the rollback."""

import json
import os

import pytest

import examples
import harness
import releases
import v3_content
from joining import NOT_STRICT
from recovery import assert_recovered
from releases import ETCD33, GO, OURS, RAISED, reaches
from v3_client import Client, done, prefix_end

WRITES = int(os.environ.get("ETCD_SWAP_WRITES", "300"))
ROUNDS = 3 + WRITES // 20_000
PROGRAM = OURS[0]
ETCD34, ETCD35, ETCD36, ETCD37 = GO

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="the reference has one release")


def of(*wanted):
    return pytest.mark.parametrize("release", [
        pytest.param(release, id=str(release), marks=pytest.mark.skipif(
            not release.available, reason=f"needs the program of {release}"))
        for release in wanted])


def run(release, member):
    """Starts the member as this release, with the v2 API if that has one."""
    release.run_by(member).has_v2 = harness.has_v2(release.etcd)
    return member.start()


def swap(member, release):
    member.terminate()
    return run(release, member).wait_ready()


def versions(member):
    return member.request("GET", "/version").json()


def created(release, size, closing, flags=()):
    """Starts a cluster of this release, and waits until it has decided its cluster version."""
    cluster = closing(harness.Cluster(size, flags=flags))
    for member in cluster.members:
        run(release, member)
    for member in cluster.members:
        member.wait_ready()
    reaches(cluster.members, release)
    return cluster


def assert_held(member, release):
    found = versions(member)
    assert found["etcdserver"].startswith(f"{release}."), found
    assert found["etcdcluster"] == f"{release}.0"
    assert found.get("storage") == ("3.6.0" if release is ETCD36 else None)


def values(member, prefix):
    found, start = {}, prefix.encode()
    with Client(member.client) as client:
        while True:
            page = client.get(start, range_end=prefix_end(prefix), limit=10_000)
            found.update((kv.key.decode(), kv.value.decode()) for kv in page.kvs)
            if not page.more:
                return found
            start = page.kvs[-1].key + b"\0"


def findings(*words):
    report = json.loads(harness.run([harness.OURS, "diagnose", "-w", "json", *words]).stdout)
    return {finding["name"]: finding["summary"] for finding in report["findings"]}


@of(ETCD33, ETCD34, ETCD35, ETCD36)
@pytest.mark.parametrize("size", [1, 3], ids=["alone", "three"])
@pytest.mark.long_except("three-3.5", "alone-3.4")
def test_migration_and_rollback(release, size, closing):
    """All members are migrated, accept writes across snapshots, compactions and crashes, and are rolled
    back. No key is lost."""
    count = WRITES // ROUNDS
    cluster = created(release, size, closing, ["--snapshot-count", str(count // 3)])
    members, has_v2 = cluster.members, harness.has_v2(release.etcd)
    expected = {}

    def write(name, member):
        with Client(member.client) as client:
            for value in ("old", "new"):
                v3_content.bulk(client, count // 2, f"kept/{name}/", keys=count, value=value)
            revision = client.get("none").header.revision
            done(client.call("Compact", revision=revision - count // 4, physical=True))
        expected.update((f"kept/{name}/{number}", f"new{number}") for number in range(count // 2))
        if has_v2 or name.startswith("ours"):
            cluster.write_anywhere(f"/kept/{name}", name)

    with Client(members[0].client) as client:
        v3_content.fill(client, count=30)
    write("before", members[0])
    for member in members:
        member.terminate()
        PROGRAM.run_by(member).environment = {"ETCD_SNAPSHOT_CATCHUP_ENTRIES": "10"}
        member.start().wait_ready()
    for number in range(ROUNDS):
        write(f"ours{number}", members[number % size])
        victim = members[(number + 1) % size]
        if number % 3 == 1:
            victim.kill()
            victim.start().wait_ready()
    assert_recovered(members, expected, only="kept/")
    for member in members:
        assert_held(member, release)
    with Client(members[0].client) as client:
        leased = client.grant(v3_content.FOREVER).ID
        client.put("leased", "1", lease=leased)
    others = values(members[0], "k/")
    # The first member has entries in its WAL that its database lacks, and then needs a snapshot from our leader.
    members[0].kill()
    if size > 1:
        cluster.write_anywhere("/led", "1")
        write("ours-last", members[1])
    run(release, members[0]).wait_ready()
    for member in members[1:]:
        swap(member, release)
    write("after", members[-1])
    assert_recovered(members, expected, only="kept/")
    for member in members:
        assert_held(member, release)
        assert values(member, "k/") == others
        with Client(member.client) as client:
            assert done(client.call("LeaseTimeToLive", ID=leased, keys=True)).keys == [b"leased"]
        if has_v2:
            nodes = member.get("/kept", "?quorum=true").json()["node"]["nodes"]
            assert {node["value"] for node in nodes} == {key.split("/")[1] for key in expected}
    releases.agree(members)
    swap(members[0], PROGRAM)
    assert_recovered(members, expected, only="kept/")
    if has_v2:
        assert members[0].value("/kept/after", "?quorum=true") == "after"


@of(ETCD34, ETCD35)
def test_held_version_is_reported_and_can_be_raised(release, closing):
    """Clients see the held release, the log and `diagnose` name it, and one setting raises it."""
    [member] = created(release, 1, closing).members

    def forms():
        error = member.gateway("kv/put").json()
        return member.request("GET", "/health").body, sorted(versions(member)), sorted(error)
    theirs = forms()
    assert_held(swap(member, PROGRAM), release)
    assert forms() == theirs
    assert f'"held-version":"{release}"' in member.log()
    assert f"held at {release}" in findings("--endpoints", member.client)["version-held"]
    member.terminate()
    assert f"held at {release}" in findings("--data-dir", member.data_dir)["version-held"]
    run(RAISED, member).wait_ready()
    newest = {"etcdserver": "3.7.5", "etcdcluster": "3.7.0", "storage": "3.7.0"}
    harness.eventually(lambda: versions(member) == newest, 30, "the newest version")
    examples.run("version-raised", {"http://127.0.0.1:2379": member.client})
    assert versions(swap(member, PROGRAM)) == newest
    assert "version-held" not in findings("--endpoints", member.client)


@of(ETCD33, ETCD34)
def test_requests_of_later_releases(release, closing):
    """No entry of the Raft log may crash the old release, or give a user an empty password."""
    theirs, ours = created(release, 2, closing, [NOT_STRICT]).members
    swap(ours, PROGRAM)
    with Client(ours.client) as client, Client(theirs.client) as old:
        assert client.call("AuthStatus").ok
        assert client.call("Downgrade", action="ENABLE", version="3.3").code == "UNIMPLEMENTED"
        without = client.call("UserAdd", name="certified", options={"no_password": True})
        assert without.ok == (release is ETCD34), without
        peer = f"http://127.0.0.1:{harness.free_port()}"
        added = harness.eventually(
            lambda: (found := client.call("MemberAdd", peerURLs=[peer], isLearner=True)).ok
            and found, 30, "a new member")
        assert added.member.isLearner == (release is ETCD34)
        for name in ("root", "bob"):
            done(client.call("UserAdd", name=name, password="first"))
        done(client.call("UserChangePassword", name="bob", password="second"))
        done(client.call("RoleAdd", name="root"))
        done(client.call("UserGrantRole", user="root", role="root"))
        done(old.call("AuthEnable"))
        for name, password in (("root", "first"), ("bob", "second")):
            assert not old.call("Authenticate", name=name, password="").ok
            done(old.call("Authenticate", name=name, password=password))


@of(ETCD33, ETCD35)
def test_new_member(release, closing):
    """A member that joins with an empty data directory holds the version, even when it is the last member left."""
    [first] = created(release, 1, closing).members
    swap(first, PROGRAM).put("/kept", "1")
    late = closing(harness.Member("late"))
    late.start(command=late.standard_flags()[:-4] + ["--join", first.client]).wait_ready()
    assert_held(late, release)
    assert_recovered([late, first], {})
    first.kill()
    late.terminate()
    harness.run([harness.OURS, "recover", "--data-dir", late.data_dir], check=True)
    assert_held(late.start().wait_ready(), release)
    assert_recovered([late], {})
    assert swap(late, release).value("/kept", "?quorum=true") == "1"


@of(ETCD33, ETCD34, ETCD35, ETCD36)
def test_restored_snapshot(release, closing, tmp_path):
    """A restored cluster has the version of its backup."""
    [source] = created(release, 1, closing).members
    with Client(source.client) as client:
        client.put("kept", "1")
    releases.save(source, tmp_path / "image.db")
    member = closing(harness.Member("restored"))
    code, messages = PROGRAM.restore(tmp_path / "image.db", member)
    assert code == 0, messages
    member.start().wait_ready()
    harness.eventually(lambda: versions(member).get("storage") in (None, "3.6.0"), 30, "a schema")
    assert_held(member, release)
    assert_recovered([member], {"kept": "1"}, only="")
    assert_recovered([swap(member, release)], {"kept": "1"}, only="")


@of(ETCD34, ETCD35, PROGRAM)
@pytest.mark.long_except("3.5")
def test_member_that_never_started(release, closing):
    """The cluster version is still 3.0, which does not show the release that has created it."""
    members = closing(harness.Cluster(3)).members
    for member in members[:2]:
        run(release, member)
    reaches(members[:2], "3.0")
    for member in members[:2]:
        member.terminate()
    for member in members:
        run(PROGRAM, member)
    # The files of 3.4 could be those of 3.3.
    reaches(members, "3.3" if release is ETCD34 else release.version)
    swap(members[0].wait_ready(), release)
    assert_recovered(members, {})


def lone_pair(programs, closing):
    """Returns three members of which two run, at cluster version 3.0."""
    members = closing(harness.Cluster(3, flags=["--snapshot-count", "10"])).members
    for program, member in zip(programs, members):
        run(program, member)
    reaches(members[:2], "3.0")
    return members


def passes_snapshots(member):
    with Client(member.wait_ready().client) as client:
        for number in range(25):
            client.put("k", str(number))


@of(ETCD33, ETCD34, ETCD35, ETCD36, ETCD37)
def test_beside_etcd_at_version_3_0(release, closing):
    """Our member starts from a snapshot that does not show the release, and publishes its name."""
    theirs, ours, absent = lone_pair([release, release], closing)
    passes_snapshots(theirs)
    swap(ours, PROGRAM)
    passes_snapshots(ours)
    assert_recovered([ours, theirs], {"k": "24"}, down=[absent])
    releases.agree([ours, theirs])


@of(ETCD33, ETCD34, ETCD35, ETCD36, ETCD37)
def test_late_member_of_any_release(release, closing):
    """The late member applies all entries that our members have proposed before they knew its release."""
    first, second, late = lone_pair([PROGRAM, PROGRAM], closing)
    passes_snapshots(first)
    swap(second, PROGRAM)
    # No form of a v2 write is harmless for 3.6.
    if release is not ETCD36:
        assert first.put("/kept", "1").status == 201
    run(release, late).wait_ready()
    if late.has_v2:
        assert late.value("/kept", "?quorum=true") == "1"
    assert_recovered([late, first, second], {"k": "24"})


@of(ETCD33)
def test_requests_of_later_releases_at_version_3_0(release, closing):
    """Our new member runs as the newest release, but rejects requests that its older peer does not support."""
    ours = lone_pair([release, PROGRAM], closing)[1]
    with Client(ours.wait_ready().client) as client:
        without = client.call("UserAdd", name="certified", options={"no_password": True})
        assert without.code == "UNIMPLEMENTED"


@of(ETCD33)
def test_forced_backup(release, closing):
    """In this WAL, etcd 3.3 has removed the only voter before it added itself."""
    [source] = created(release, 1, closing, ["--snapshot-count", "10"]).members
    passes_snapshots(source)
    source.terminate()
    member = closing(harness.Member("forced", flags=["--force-new-cluster"]))
    harness.run([release.restorer, "backup", "--data-dir", source.data_dir, "--backup-dir",
                 member.data_dir, "--with-v3"], environment={"ETCDCTL_API": "2"}, check=True)
    run(release, member).wait_ready().put("/kept", "1")
    # At its first startup, our member saves snapshots while it replays the WAL.
    for program, flags in ((PROGRAM, ["--snapshot-count", "1"]), (PROGRAM, []), (release, [])):
        member.flags = flags
        assert swap(member, program).value("/kept", "?quorum=true") == "1"
        assert values(member, "k") == {"k": "24"}


def running(release, program, size, closing, flags=()):
    """Returns a cluster of this release in which `program` has taken the place of every member."""
    cluster = created(release, size, closing, flags)
    if program.is_ours:
        for member in cluster.members:
            member.terminate()
        for member in cluster.members:
            run(program, member)
        for member in cluster.members:
            member.wait_ready()
    return cluster


def joining(cluster, member, *flags):
    urls = ",".join(other.client for other in cluster.members)
    return member.start(command=member.standard_flags()[:-4] + ["--join", urls, *flags])


@of(ETCD33, ETCD34)
@pytest.mark.parametrize("swapped", [False, True], ids=["etcd", "ours"])
@pytest.mark.long_except("ours-3.4")
def test_replace(release, swapped, closing):
    """Without learners and without the strict check, nothing else would remove the lost member."""
    cluster = running(release, PROGRAM if swapped else release, 3, closing, [NOT_STRICT])
    lost = cluster.leader()
    lost.kill()
    late = joining(cluster, closing(harness.Member("late")), "--replace", lost.name).wait_ready()
    assert_held(late, release)
    harness.eventually(lambda: not os.path.exists(f"{late.data_dir}/member/admission"), 40,
                       "the end of the replacement")
    first, second = cluster.alive()
    assert_recovered([first, second, late], {})
    first.kill()
    cluster.write_anywhere("/after", "1")


@of(ETCD33)
def test_no_permanent_learner(release, closing):
    cluster = running(release, PROGRAM, 1, closing)
    late = joining(cluster, closing(harness.Member("late")), "--auto-promote-learners=false")
    assert late.wait_exit() == 1 and "has no learners" in late.log()
    assert len(cluster.members[0].members()) == 1
