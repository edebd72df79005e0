"""v3 data moves between etcd and etcd-swift in four ways: in snapshots that etcd's tools save and
restore, by migration and rollback of a data directory, by replication in mixed clusters, and in the
snapshot that a lagging member receives."""

import subprocess

import pytest

import harness
import v3_content
import v3_reference
from leadership import make_leader
from recovery import assert_recovered
from v3_client import Client
from v3_reference import ETCD34, ETCD35, ETCDCTL34, ETCDCTL35, ETCDUTL35

US = harness.OURS
# etcd keeps 5000 entries for slow followers beyond a snapshot.
BEYOND_THE_RAFT_LOG = 5600

pytestmark = [pytest.mark.release("3.5"),
              pytest.mark.skipif(not v3_reference.HAVE35, reason=v3_reference.WHY35)]


def tool(*words):
    done_ = subprocess.run(words, capture_output=True, text=True, timeout=60)
    assert done_.returncode == 0, done_.stderr[-2000:]
    return done_.stdout


def on(member, action):
    with Client(member.client) as client:
        return action(client)


def restored(program, image, binary, directory):
    """Restores a snapshot with etcd's tool, and starts a member of `binary` on the result."""
    member = harness.Member("restored", binary)
    member.data_dir = str(directory)
    words = [program, "snapshot", "restore", str(image), "--data-dir", str(directory),
             "--name", member.name, "--initial-cluster", member.initial_cluster,
             "--initial-advertise-peer-urls", member.peer]
    tool(*words)
    return member


@pytest.mark.parametrize("saver, restorer", [
    (ETCDCTL35, ETCDUTL35), (ETCDCTL34, ETCDCTL34), (ETCDCTL35, ETCDCTL35)],
    ids=["3.5 and etcdutl", "3.4", "3.5"])
@pytest.mark.parametrize("source, target", [(US, ETCD35), (ETCD35, US), (US, US)],
                         ids=["ours to etcd", "etcd to ours", "ours to ours"])
@pytest.mark.long_except("ours to etcd-3.5 and etcdutl", "etcd to ours-3.4")
def test_save_and_restore(source, target, saver, restorer, tmp_path, closing):
    """The restored member has the same keys, revisions and history (hashkv)."""
    first = closing(harness.single(source))
    on(first, v3_content.fill)
    before = on(first, v3_content.visible_state)
    image = tmp_path / "image.db"
    tool(saver, "--endpoints", first.client, "snapshot", "save", str(image))
    status = tool(restorer, "-w", "json", "snapshot", "status", str(image))
    assert f'"revision":{before["revision"]},' in status
    second = closing(restored(restorer, image, target, tmp_path / "data"))
    second.start().wait_ready()
    assert on(second, v3_content.visible_state) == before
    assert_recovered([second], v3_content.values(before))
    on(second, lambda client: client.put("after", "1"))
    second.kill()
    assert_recovered([second.start()], v3_content.values(before) | {"after": "1"})


def run_in_turn(binaries):
    """Runs the programs in turn on one data directory. Each must find the data that the previous one has left."""
    member = harness.Member("heir", binaries[0])
    before = None
    try:
        for step, binary in enumerate(binaries):
            member.binary = binary
            member.start().wait_ready()
            with Client(member.client) as client:
                if step:
                    assert v3_content.visible_state(client) == before, f"step {step}: {binary}"
                    assert_recovered([member], v3_content.values(before))
                v3_content.fill(client, seed=step + 1, count=120)
                before = v3_content.visible_state(client)
            if step % 2:
                member.kill()
            else:
                member.terminate()
    finally:
        member.close()


@pytest.mark.parametrize("binaries", [
    [US, ETCD35, US], [ETCD35, US, ETCD35], [ETCD34, US, US], [ETCD34, US, ETCD35, US]],
    ids=["ours, 3.5, ours", "3.5, ours, 3.5", "3.4, ours", "3.4, ours, 3.5, ours"])
@pytest.mark.long_except("3.4, ours, 3.5, ours")
def test_migration_and_rollback(binaries):
    run_in_turn(binaries)


MIXES = {"two of 3.5": [ETCD35, ETCD35, US], "two of us": [US, US, ETCD35],
         "with 3.4": [ETCD34, US, ETCD34]}


@pytest.fixture(scope="module", params=MIXES)
def mixed(request):
    with harness.Cluster(3, MIXES[request.param]) as cluster:
        yield cluster


@pytest.fixture
def cluster(mixed):
    return mixed.revived()


def agree(cluster):
    """Waits until all members have the same data."""
    with Client(cluster.members[0].client) as client:
        wanted = v3_content.visible_state(client)

    def equal():
        return all(on(member, lambda c: v3_content.visible_state(c)) == wanted
                   for member in cluster.members)
    harness.eventually(equal, 20, "equal data")
    return wanted


@pytest.mark.long_except("two of 3.5")
@pytest.mark.smoke
def test_mixed_data(cluster):
    """Data that is written through any member is equal on all members, including the hash of the history."""
    for number, member in enumerate(cluster.members):
        on(member, lambda c, n=number: v3_content.fill(c, seed=10 + n, count=80))
        on(cluster.members[number - 1], lambda c, n=number: c.put("mark", str(n)))
        assert on(cluster.members[number - 2], lambda c: c.value("mark")) == str(number).encode()
    agree(cluster)


@pytest.mark.long_except("two of 3.5")
def test_either_program_as_leader(cluster):
    """Leases and watches work through every member, whether etcd or etcd-swift is the leader."""
    for number, binary in enumerate(dict.fromkeys(m.binary for m in cluster.members)):
        make_leader(cluster, binary)
        clients = [Client(member.client) for member in cluster.members]
        try:
            watches = [client.watch(f"led/{number}/", range_end=f"led/{number}0")
                       for client in clients]
            lease = 70_000 + number
            clients[0].grant(5, lease)
            clients[1].put(f"led/{number}/brief", "1", lease=lease)
            with clients[2].stream("LeaseKeepAlive", {"ID": lease}) as alive:
                assert alive.next().TTL == 5
            assert clients[1].call("LeaseTimeToLive", ID=lease, keys=True).keys == [
                f"led/{number}/brief".encode()]
            for watch in watches:
                assert [event.type for event in watch.next().events] == [0]
                assert [event.type for event in watch.next().events] == [1], "expiry"
                watch.close()
            clients[2].put(f"led/{number}/after", "1")
        finally:
            for client in clients:
                client.close()
    agree(cluster)


@pytest.mark.long_except("two of 3.5")
def test_one_member_killed(cluster):
    """Kills each member in turn. The other two serve, and the killed member restarts from its WAL and catches up."""
    for number, victim in enumerate(cluster.members):
        victim.kill()
        other = cluster.members[number - 1]
        harness.eventually(
            lambda o=other: on(o, lambda c: c.call("Put", key="alive", timeout=3)).ok, 30,
            "a leader")
        on(other, lambda c, n=number: v3_content.bulk(c, 60, f"killed/{n}/"))
        victim.start().wait_ready()
        assert on(victim, lambda c, n=number: c.prefix(f"killed/{n}/")).count == 60
    assert_recovered(cluster.members, v3_content.values(agree(cluster)))


@pytest.mark.parametrize("old, new", [(ETCD35, US), (US, ETCD35)],
                         ids=["etcd by ours", "ours by etcd"])
@pytest.mark.long_except("etcd by ours")
def test_replaced_one_by_one(old, new):
    """Every member is replaced by a member of the other program, and the cluster keeps its data."""
    # With the check, each removal would wait until the last newcomer has been connected for five seconds.
    with harness.Cluster(3, [old] * 3, flags=["--strict-reconfig-check=false"]) as cluster:
        on(cluster.members[0], v3_content.fill)
        keys = v3_content.values(agree(cluster))
        for number, member in enumerate(list(cluster.members)):
            assert cluster.remove(member).status == 204
            member.close()
            cluster.members.remove(member)
            late = cluster.add(f"late{number}", new)
            on(late, lambda c, n=number: c.put(f"joined/{n}", "1"))
            assert_recovered(cluster.members, keys)
            agree(cluster)
        assert all(member.binary == new for member in cluster.members)


@pytest.mark.parametrize("sender, receiver", [(ETCD35, US), (US, ETCD35), (US, US), (ETCD34, US)],
                         ids=["from 3.5 to us", "from us to 3.5", "among us", "from 3.4 to us"])
@pytest.mark.long_except("from 3.5 to us", "from us to 3.5")
def test_snapshot_transfer(sender, receiver):
    """A member gets a snapshot if the Raft log no longer has the entries that it has missed."""
    three = harness.Cluster(3, [sender, sender, receiver], flags=["--snapshot-count", "100"])
    has_short_log = not harness.is_go(sender)
    for member in three.members[:2] if has_short_log else ():
        member.flags += ["--experimental-snapshot-catchup-entries", "100"]
    with three:
        late = three.members[2]
        on(three.members[0], v3_content.fill)
        agree(three)
        late.kill()
        leader = three.leader()
        on(leader, lambda c: v3_content.bulk(c, 600 if has_short_log else BEYOND_THE_RAFT_LOG))
        on(leader, lambda c: v3_content.fill(c, seed=2, count=60))
        late.start().wait_ready()
        wanted = agree(three)
        assert "snapshot" in late.log()
        if harness.TESTING_REFERENCE and sender == ETCD34:
            # 3.5.1 does not start again after a snapshot from 3.4.
            return
        late.kill()
        late.start().wait_ready()
        assert on(late, v3_content.visible_state) == wanted
        assert_recovered(three.members, v3_content.values(wanted))
        agree(three)
