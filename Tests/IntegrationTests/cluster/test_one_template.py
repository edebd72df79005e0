"""One set of settings for a cluster's whole life (--initial-cluster-state auto), and emptied members
with etcd's settings. ETCD_SWIFT_ALL_ORDERS=1 starts the members in all six orders."""

import itertools
import os
import shutil

import pytest

import harness
import rawhttp
from joining import NOT_STRICT
from named_members import Pod, Zone
from recovery import assert_recovered
from tls_certs import CA
from tls_member import SecureMember, tls_flags
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no state auto")

ORDERS = list(itertools.permutations(range(3)))
if not os.environ.get("ETCD_SWIFT_ALL_ORDERS"):
    ORDERS = [(2, 0, 1)]
SECONDS = 120


def configure(members, state="auto"):
    for member in members:
        member.initial_cluster = ",".join(f"{m.name}={m.peer}" for m in members)
        member.state = state
    return members


@pytest.fixture
def three(closing):
    """Returns three members that are not started yet."""
    return configure([closing(harness.Member(f"m{number}")) for number in range(3)])


def serve(members, keys, **options):
    """Starts the members that do not run. All must recover as one cluster that has only these keys."""
    for member in members:
        if not member.alive():
            member.start()
    assert_recovered(members, dict.fromkeys(keys, ""), only="", seconds=SECONDS, **options)
    # The peer port with TLS does not show the IDs without a certificate.
    if not options:
        headers = [call(member, "Range", key="none").header for member in members]
        assert len({header.cluster_id for header in headers}) == 1
        assert {int(listed["id"], 16) for listed in members[0].members()} == {header.member_id for header in headers}


def wipe(member):
    member.kill()
    shutil.rmtree(member.data_dir)


def logs(member, text, action=None):
    """Waits for one more occurrence of the text after the action, by default the member's start."""
    before = member.log().count(text) if member.process else 0
    (action or member.start)()
    harness.eventually(lambda: member.log().count(text) > before, SECONDS, text, pause=0.2)


def has_wal(member):
    return os.path.exists(f"{member.data_dir}/member/wal")


def call(member, method, **fields):
    """Retries the call until it succeeds, because an election can interrupt it."""
    def attempt():
        with Client(member.client) as client:
            answer = client.call(method, **fields)
        return answer.ok and [done(answer)]
    return harness.eventually(attempt, SECONDS, method, pause=0.2)[0]


def bootstrap(members):
    serve(members, [])
    call(members[0], "Put", key="kept")
    for member in members:
        assert call(member, "Range", key="kept").count == 1
    return members


@pytest.mark.parametrize("order", ORDERS, ids=str)
def test_any_order(three, order):
    """The bootstrap needs all members, not only a quorum. The waiting members are live, but not ready."""
    for member in (three[number] for number in order[:2]):
        probes = ("127.0.0.1", harness.free_port())
        member.flags += ["--listen-metrics-urls", "http://%s:%d" % probes]
        logs(member, "only when all of them run without data")
        assert f"{three[order[2]].name}: {three[order[2]].peer}" in member.log()
        assert rawhttp.request(probes, "GET", "/livez").status == 200
        assert rawhttp.request(probes, "GET", "/readyz").status == 503
    assert not any(map(has_wal, three))
    bootstrap(three)
    assert not any("removed the lost member" in member.log() for member in three)
    assert b"etcd_server_has_leader" in rawhttp.request(probes, "GET", "/metrics").body


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.long
def test_whole_life(closing, tmp_path):
    """Each volume is deleted in turn, all restart on new addresses, and two more join at once."""
    zone = closing(Zone(tmp_path))
    ports = harness.free_port(), harness.free_port()
    five = [closing(Pod(zone, number, ports, "http")) for number in range(5)]
    three, keys = bootstrap(configure(five[:3])), ["kept"]
    for member in three:
        former = member.id()
        call(member, "Put", key=former)
        keys.append(former)
        wipe(member)
        serve(three, keys)
        assert member.id() != former

    ids = [member.id() for member in three]
    for member in three:
        member.kill()
    for number, member in enumerate(three):
        member.move(11 + number)
        member.start()
    for member in three:
        member.publish()
    serve(configure(five), keys)
    assert [member.id() for member in three] == ids


def test_two_volumes_missing(three):
    """The two empty members must not bootstrap, whether the third member is down or runs without a quorum. One volume
    returns in time. The other returns after its member has replaced itself, and so has a removed ID."""
    survivor, early, late = bootstrap(three)

    def mount(member):
        wipe(member)
        os.rename(f"{member.directory}/volume", member.data_dir)
    for member in three:
        member.kill()
    for member in (early, late):
        os.rename(member.data_dir, f"{member.directory}/volume")
        logs(member, "only when all of them run without data")
    logs(late, "cannot join yet", survivor.start)
    assert not has_wal(early) and not has_wal(late)
    mount(early)
    serve(three, ["kept"])
    call(late, "Put", key="meanwhile")
    mount(late)
    serve(three, ["kept", "meanwhile"])


def test_id_that_may_have_voted(three, closing):
    """One member lists an ID as never started. That is no proof, because this member may have missed the startup."""
    three[0].flags.append(NOT_STRICT)
    witness, *others = bootstrap(three)
    added = closing(harness.Member("added"))
    call(witness, "MemberAdd", peerURLs=[added.peer])
    for member in others:
        member.kill()
    four = configure([*three, added])
    logs(added, "too few members respond")
    assert not has_wal(added)
    serve(four, ["kept"])


def test_removed_member_stays_away(three):
    *others, member = bootstrap(three)
    number = member.id()
    member.kill()
    harness.settled(lambda: others[0].remove_member(number))
    serve(others, ["kept"])
    assert member.start().wait_exit() == 3
    assert has_wal(member)
    assert all(other.alive() for other in others)
    serve(others, ["kept"])


def test_tls_and_users(closing, tmp_path):
    """One member grows to three, which needs the password of root, and one replaces itself."""
    ca = CA(tmp_path, "authority")
    pair = ca.leaf("member", cn="", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
    password = tmp_path / "password"
    password.write_text("wrong")
    first, second, _ = members = [closing(SecureMember(
        name, client_flags=tls_flags(ca, pair),
        peer_flags=tls_flags(ca, pair, peer=True),
        flags=["--join-user=root", f"--join-password-file={password}", "--bcrypt-cost=4"]))
        for name in "abc"]
    bootstrap(configure([first]))
    call(first, "UserAdd", name="root", password="secret")
    call(first, "UserGrantRole", user="root", role="root")
    call(first, "AuthEnable")
    configure(members)
    logs(second, "Set --join-user and --join-password-file")
    assert not has_wal(second)
    password.write_text("secret")
    serve(members, ["kept"], user=("root", "secret"))
    former = first.id()
    wipe(first)
    serve(members, ["kept"], user=("root", "secret"))
    assert first.id() != former


def test_emptied_with_state_new(three):
    """An emptied member starts while its peers are down. It must not vote, because it would elect the member that lacks
    an acknowledged write."""
    holder, lagging, emptied = bootstrap(configure(three, "new"))
    lagging.kill()
    call(holder, "Put", key="acknowledged")
    holder.kill()
    wipe(emptied)
    logs(emptied, "listening for peer traffic")
    logs(emptied, '"situation":"lost-quorum"', lagging.start)
    # The WAL that the member has created meanwhile does not end the wait.
    emptied.kill()
    logs(emptied, '"situation":"lost-quorum"')
    serve(three, ["kept", "acknowledged"])
