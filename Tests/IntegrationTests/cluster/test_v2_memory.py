"""No path holds the encoded v2 store as a whole, and a member that lacks the keys gets them while writes go on
(Documentation/V2Keys.md). `scripts/bench.sh life` has such steps under a limit that the kernel enforces."""

import contextlib
import re
import time
import types

import pytest

import harness
import little_memory
import releases
import v2_stores
from corruption import REPAIRED, SECONDS, destroy_database, wait_for_log
from leadership import make_leader
from peak_memory import peak_memory
from v2_stores import NO_COPY, Writer, assert_keys, put_all, random_value, run_tool, snapshots_sent, wait_for_copy

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd does not read its memory limit")

LIMIT_MIB = 128
# What a step may take beyond the memory at rest: the shares that a replay of the WAL uses, which are three units of
# entries, two of writes, one of v2 events, and 4 MiB for parts of files. The encoded store has 38 MiB.
MARGIN_MIB = 25
# With these, glibc's allocator in the debug program returns freed values to the kernel, as jemalloc does.
GLIBC = {"MALLOC_MMAP_THRESHOLD_": "32768", "MALLOC_TRIM_THRESHOLD_": "1048576", "MALLOC_ARENA_MAX": "2"}
VALUES = {
    "random": lambda: [random_value(50_000) for _ in range(800)],
    # etcd's format has six bytes for "<". So the encoded store is far larger than the store.
    "escaped": lambda: [random_value(20) + "<" * 50_000 for _ in range(135)],
    "few": lambda: [random_value(20) for _ in range(120)],
}
ETCD37 = releases.GO[-1]


class Ceiling:
    """The memory that no step may exceed. It reports all steps that do, when its `with` block ends."""

    def __init__(self, members):
        """Measures members that clients have just filled, and that have never loaded a store."""
        # jemalloc keeps freed memory for a second.
        time.sleep(1.5)
        self.rest = max(member.memory_kib("RssAnon") for member in members) / 1024

    def __enter__(self):
        self.peaks = {}
        return self

    @contextlib.contextmanager
    def step(self, name, *members):
        with contextlib.ExitStack() as stack:
            peaks = [stack.enter_context(peak_memory(member, pause=0.002)) for member in members]
            yield
        self.peaks |= {f"{name}, {member.name}": round(peak.mebibytes) for member, peak in zip(members, peaks)}

    def __exit__(self, failure, *_):
        print(f"{self.rest:.0f} MiB at rest; peaks: {self.peaks}")
        ceiling = min(self.rest + MARGIN_MIB, LIMIT_MIB)
        beyond = {step: peak for step, peak in self.peaks.items() if peak > ceiling}
        assert failure or not beyond, f"more than {ceiling:.0f} MiB: {beyond}"


def ours(members):
    return [member for member in members if not harness.is_go(member.binary)]


def confine(member, version, *flags):
    member.flags = [f"--emulated-version={version}", *flags]
    member.environment = GLIBC
    return little_memory.limited(member, LIMIT_MIB)


def small_cluster(binaries, version, *flags):
    cluster = harness.Cluster(binaries=binaries)
    for member in ours(cluster.members):
        confine(member, version, *flags)
    return cluster


def fill(cluster, version, values):
    """Returns the keys, and the ceiling for members that have them."""
    releases.reaches(cluster.members, version)
    keys = put_all(cluster.leader(), {f"/{number % 7}/{number}": text for number, text in enumerate(VALUES[values]())})
    for member in cluster.members:
        wait_for_copy(member)
    return keys, Ceiling(ours(cluster.members))


def save_snapshot(member):
    """Writes until the member saves its first snapshot."""
    while "triggering snapshot" not in member.log():
        v2_stores.lengthen_raft_log(member, megabytes=1)
    wait_for_log(member, "saved snapshot to disk")


def restart(member):
    member.kill()
    wait_for_copy(member.start())


@pytest.fixture
def backup(closing, tmp_path, version, values):
    """Returns the `path` of a backup, its `keys`, and their `ceiling`. Below version 3.6, a restore puts the keys
    into the snapshot file."""
    cluster = closing(small_cluster([harness.OURS], version)).start()
    keys, ceiling = fill(cluster, version, values)
    releases.save(cluster.members[0], tmp_path / "backup")
    cluster.close()
    return types.SimpleNamespace(path=tmp_path / "backup", keys=keys, ceiling=ceiling)


def scrubbed_bytes(member):
    return float(re.search(rb"(?m)^etcd_swift_scrub_bytes_total (\S+)", member.request("GET", "/metrics").body)[1])


# MARK: The files of one member

@pytest.mark.long_except("3.4-random")
@pytest.mark.parametrize("values", ["random", "escaped"])
@pytest.mark.parametrize("version", ["3.4", "3.7"])
def test_restore_start_and_scrub(closing, backup, version):
    member = confine(closing(harness.Member("restored")), version, "--scrub-interval=1s")
    with backup.ceiling as ceiling:
        with ceiling.step("restore", member):
            v2_stores.restore(member, backup.path)
        with ceiling.step("start", member):
            wait_for_copy(member.start())
        with ceiling.step("scrub", member):
            # The WAL is almost empty, and the snapshot file comes next.
            harness.eventually(lambda: scrubbed_bytes(member) > backup.path.stat().st_size / 2, SECONDS, "the scrub")
        keys = backup.keys | put_all(member, {"/later": "1"})
        member.kill()
        with ceiling.step("start after a kill", member):
            wait_for_copy(member.start())
        assert_keys([member], keys)


@pytest.mark.long
@pytest.mark.parametrize("values", ["random", "escaped"])
def test_own_snapshot_and_raised_version(closing, values):
    cluster = closing(small_cluster([harness.OURS], "3.4")).start()
    [member], (keys, ceiling) = cluster.members, fill(cluster, "3.4", values)
    with ceiling:
        with ceiling.step("snapshot", member):
            save_snapshot(member)
        keys |= put_all(member, {"/before": "1"})
        with ceiling.step("start after a kill", member):
            restart(member)
        with ceiling.step("new version", member):
            restart(confine(member, "3.7"))
            releases.reaches([member], "3.7")
            wait_for_log(member, "saved snapshot to disk")
        keys |= put_all(member, {"/after": "1"})
        with ceiling.step("start at the new version", member):
            restart(member)
        assert_keys([member], keys)


@pytest.mark.long
@pytest.mark.parametrize("values", ["random", "escaped"])
@pytest.mark.parametrize("version", ["3.4", "3.7"])
def test_tools(closing, backup, version):
    member, copy = (confine(closing(harness.Member(name)), version) for name in ("restored", "copy"))
    v2_stores.restore(member, backup.path)
    keys = backup.keys | put_all(member.start(), {"/later": "1"})
    member.terminate()
    with backup.ceiling as ceiling:
        with ceiling.step("check", member):
            run_tool(member, "check", "--data-dir", member.data_dir)
        with ceiling.step("etcdctl backup", member):
            run_tool(member, "ctl", "backup", "--data-dir", member.data_dir, "--backup-dir", copy.data_dir,
                     environment={"ETCDCTL_API": "2"})
        with ceiling.step("start", copy):
            wait_for_copy(copy.start(extra=["--force-new-cluster"]))
        assert_keys([copy], keys)


@pytest.mark.long
@pytest.mark.parametrize("version, values", [("3.4", "random"), ("3.7", "random")])
def test_repair(closing, backup, version):
    """The WAL of a restored member lacks the keys, so it needs the database of a peer."""
    cluster = closing(small_cluster([harness.OURS] * 3, version))
    for member in cluster.members:
        v2_stores.restore(member, backup.path)
    member = cluster.start().followers()[0]
    keys = backup.keys | put_all(member, {"/later": "1"})
    member.terminate()
    destroy_database(member)
    with backup.ceiling as ceiling:
        with ceiling.step("repair", *cluster.members):
            wait_for_log(member.start(), REPAIRED)
            wait_for_copy(member)
        assert_keys(cluster.members, keys)


@pytest.mark.long
@pytest.mark.parametrize("version", ["3.4", "3.7"])
def test_repair_from_wal(closing, version):
    """The WAL has every entry since the bootstrap, and is larger than the memory."""
    cluster = closing(small_cluster([harness.OURS], version)).start()
    [member], (keys, ceiling) = cluster.members, fill(cluster, version, "random")
    save_snapshot(member)
    member.kill()
    destroy_database(member)
    with ceiling:
        with ceiling.step("repair", member):
            wait_for_log(member.start(), REPAIRED)
            wait_for_copy(member)
        assert_keys([member], keys)


# MARK: Snapshots below version 3.6

@pytest.mark.long
@pytest.mark.parametrize("case", ["one of three", "two of five", "escaped", "from etcd", "to etcd"])
def test_snapshot_for_followers(closing, request, case):
    """The followers have the whole store already when they receive another."""
    us, etcd = harness.OURS, request.getfixturevalue("reference") if "etcd" in case else None
    binaries = {"two of five": [us] * 5, "from etcd": [etcd, etcd, us], "to etcd": [us, us, etcd]}.get(case, [us] * 3)
    cluster = closing(small_cluster(binaries, "3.4", "--snapshot-catchup-entries=50"))
    for member in cluster.members:
        member.flags += ["--snapshot-count=6000"] if member.binary == etcd else []
    leader = make_leader(cluster.start(), binaries[0])
    keys, ceiling = fill(cluster, "3.4", "escaped" if case == "escaped" else "random")
    late = [member for member in cluster.members if member is not leader][-(len(binaries) // 2):]
    for member in late:
        member.terminate()
    # etcd keeps 5 000 entries for its followers, and we keep a share of the memory.
    for _ in range(54 if case == "from etcd" else 1):
        keys |= put_all(leader, {f"/missed/{number}": random_value(20) for number in range(100)}, connections=50)
    if case == "from etcd":
        wait_for_log(leader, "compacted raft log")
    else:
        v2_stores.lengthen_raft_log(leader, megabytes=8)
    with ceiling:
        with ceiling.step("snapshot", *ours(cluster.members)):
            for member in late:
                member.start()
            for member in late:
                wait_for_copy(member)
                assert "applying snapshot" in member.current_log()
        with ceiling.step("start after a kill", *ours(late)):
            for member in late:
                restart(member)
        assert_keys(cluster.members, keys)


# MARK: Copies that are not current, from version 3.6 on

@pytest.mark.long
@pytest.mark.skipif(not ETCD37.available, reason="needs etcd 3.7")
@pytest.mark.parametrize("case", ["one member", "escaped", "all members"])
def test_visit_of_etcd(closing, case):
    """A copy is not current once etcd has saved a snapshot in its data directory."""
    cluster = closing(small_cluster([harness.OURS] * 3, "3.7")).start()
    keys, ceiling = fill(cluster, "3.7", "escaped" if case == "escaped" else "random")
    hosts = cluster.members if case == "all members" else cluster.followers()[:1]
    with ceiling:
        with ceiling.step("visit", *cluster.members):
            v2_stores.visit(hosts, ETCD37)
            for member in hosts:
                member.start()
            keys |= put_all(cluster.leader(), {"/later": "1"})
            for member in cluster.members:
                wait_for_copy(member)
        assert all(NO_COPY in member.current_log() for member in hosts)
        with ceiling.step("start after a kill", *cluster.members):
            for member in cluster.members:
                restart(member)
        assert_keys(cluster.members, keys)


def add_learner(cluster, *flags):
    learner = confine(harness.Member("learner"), "3.7", *flags)
    added = harness.settled(lambda: cluster.leader().gateway("cluster/member/add", peerURLs=[learner.peer],
                                                             isLearner=True))
    cluster.members.append(learner)
    assert added.status == 200, added
    learner.initial_cluster = ",".join(f"{member.name}={member.peer}" for member in cluster.members)
    learner.state = "existing"
    return learner.start()


@pytest.mark.long_except("another is down")
@pytest.mark.parametrize("case", ["another is down", "three voters", "two voters", "learner", "leader"])
def test_lost_copy(reference, closing, case):
    """The keys never become read-only, and no Raft snapshot is needed."""
    size = {"two voters": 2, "learner": 1}.get(case, 3)
    cluster = closing(small_cluster([harness.OURS] * size, "3.7", "--snapshot-count=100")).start()
    if case == "learner":
        add_learner(cluster, "--snapshot-count=100")
    keys, ceiling = fill(cluster, "3.7", "few" if case == "another is down" else "random")
    lost = cluster.leader() if case == "leader" else cluster.followers()[0]
    others = [member for member in cluster.members if member is not lost]
    wait_for_log(lost, "saved snapshot to disk")
    if case == "another is down":
        others.remove(down := cluster.followers()[1])
        down.terminate()
    if case == "leader":
        # The member that returns first lacks an entry, so it cannot win the election.
        others[0].kill()
        keys |= put_all(lost, {"/missed": "1"})
        others[1].kill()
    snapshots = snapshots_sent(cluster.members)
    v2_stores.lose_copy(lost)

    writer = closing(Writer(others))
    with ceiling:
        with ceiling.step("transfer", lost, *others):
            lost.start()
            if case == "leader":
                others[0].start()
                wait_for_log(lost, "became leader")
                others[1].start()
            wait_for_log(lost, NO_COPY)
            wait_for_copy(lost)
            writer.progress()
        with ceiling.step("start after a kill", lost):
            restart(lost)
            writer.progress()
        writer.close()
        assert_keys([lost, *others], keys | writer.acknowledged)
    assert not [refusal for refusal in writer.refusals if "cannot be changed" in refusal]
    assert not [member.name for member in cluster.members if "v2 keys are read-only from now on" in member.log()]
    assert snapshots_sent(cluster.members) == snapshots
    assert "received the v2 keys" in lost.log() and any("sending the v2 keys" in member.log() for member in others)
