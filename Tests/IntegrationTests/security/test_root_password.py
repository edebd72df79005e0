"""With ETCD_ROOT_PASSWORD or ETCD_ROOT_PASSWORD_FILE, a member enables authentication before it serves clients."""

import os
import pathlib
import re
import shutil
import socket

import pytest

import harness
import rawhttp
from auth_tools import CHEAP
from corruption import destroy_database
from harness import OURS, Cluster, Member, eventually
from tls_certs import CA
from tls_member import SecureMember, tls_flags
from v3_client import Client

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd ignores these variables")

VARIABLE, FILE = "ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"
PASSWORD = " hush \\n 'pä$$' 密码 "


def log_in(member: Member, password: str) -> list[tuple[str, str]] | None:
    """Returns the metadata with a token of root, or None if the password is wrong."""
    with Client(member.client) as client:
        answer = client.call("Authenticate", name="root", password=password)
    assert answer.ok or "authentication failed" in answer.message, answer
    return [("token", answer.token)] if answer.ok else None


def assert_closed(member: Member) -> None:
    """Asserts that the first request that the member ever serves needs credentials."""
    answer = eventually(lambda: [member.gateway("auth/user/add", name="root", password="stranger")], 40,
                        "a response", pause=0.001)[0]
    assert b"user name is empty" in answer.body, answer
    assert member.put("/a", "1").status == 401


def test_three_members_and_a_later_password(closing) -> None:
    cluster = closing(Cluster(flags=CHEAP))
    for member in cluster.members:
        member.environment = {VARIABLE: PASSWORD}
        member.start()
    for member in cluster.members:
        assert_closed(member)
        assert log_in(member, PASSWORD) and not log_in(member, PASSWORD.strip())
        token = log_in(member, PASSWORD)
        shown = [member.log().encode(), pathlib.Path(f"/proc/{member.pid}/environ").read_bytes(),
                 member.request("GET", "/debug/vars", headers=[("Authorization", token[0][1])]).body]
        assert not any(b"hush" in text for text in shown)
    late = cluster.followers()[0]
    assert late.terminate() == 0
    other = cluster.leader()
    with Client(other.client) as client:
        assert client.call("UserChangePassword", name="root", password="later", metadata=log_in(other, PASSWORD)).ok
    assert_closed(late.start())
    assert log_in(late, "later") and not log_in(late, PASSWORD)


def test_member_that_has_missed_the_enabling(closing) -> None:
    """Its own data says that authentication is off, and that root does not exist."""
    cluster = closing(Cluster(flags=CHEAP)).start()
    late = cluster.followers()[0]
    late.kill()
    with Client(cluster.leader().client) as client:
        assert client.call("UserAdd", name="root", password="later").ok
        assert client.call("UserGrantRole", user="root", role="root").ok
        assert client.call("AuthEnable").ok
    late.environment = {VARIABLE: PASSWORD}
    assert_closed(late.start())
    assert log_in(late, "later") and not log_in(late, PASSWORD)


def test_root_that_exists(start, tmp_path) -> None:
    """A stranger or a killed member has left a user root. Each round also has another source of the password."""
    (tmp_path / "lf").write_bytes(f"{PASSWORD}\n".encode())
    (tmp_path / "crlf").write_bytes(f"{PASSWORD}\r\n".encode())
    (tmp_path / "conf").write_text(f"{FILE}={tmp_path}/crlf\n")
    member = start(flags=CHEAP)
    for user, has_role, environment in (
            ({"password": "stranger"}, True, {VARIABLE: "overridden", FILE: f"{tmp_path}/lf"}),
            ({"options": {"no_password": True}}, True, {"ETCD_CONFIG_FILE": f"{tmp_path}/conf"}),
            ({"password": PASSWORD}, False, {VARIABLE: PASSWORD, FILE: ""})):
        with Client(member.client) as client:
            client.call("UserDelete", name="root")
            assert client.call("UserAdd", {"name": "root", **user}).ok
            assert not has_role or client.call("UserGrantRole", user="root", role="root").ok
        member.kill()
        member.environment = environment
        assert_closed(member.start())
        assert not log_in(member, "stranger")
        with Client(member.client) as client:
            assert client.call("AuthDisable", metadata=log_in(member, PASSWORD)).ok
    assert "unrecognized" not in member.log()


def test_learner_waits(start, closing) -> None:
    voter = start(flags=CHEAP)
    probes = ("127.0.0.1", harness.free_port())
    flags = [*CHEAP, f"--listen-metrics-urls=http://127.0.0.1:{probes[1]}"]
    learner = closing(Member("learner", flags=flags, environment={VARIABLE: PASSWORD}))
    added = harness.settled(lambda: voter.gateway("cluster/member/add", peerURLs=[learner.peer], isLearner=True))
    learner.initial_cluster, learner.state = f"{voter.initial_cluster},{learner.initial_cluster}", "existing"
    learner.start()
    eventually(lambda: "a learner cannot enable it" in learner.log(), 20, "the reason of the wait")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(learner.address).close()
    for path, status in (("/livez", 200), ("/metrics", 200), ("/health", 503), ("/health?serializable=true", 503),
                         ("/readyz?exclude=non_learner", 503)):
        assert rawhttp.request(probes, "GET", path).status == status, path
    done = harness.run([OURS, "healthcheck", *learner.standard_flags(), *flags])
    assert done.returncode == 1 and "authentication is not enabled yet" in done.stderr, done
    assert learner.terminate() == 0
    learner.start()
    eventually(lambda: voter.gateway("cluster/member/promote", ID=added.json()["member"]["ID"]).status == 200,
               20, "the promotion")
    assert_closed(learner)
    assert log_in(voter, PASSWORD)
    assert rawhttp.request(probes, "GET", "/readyz").status == 200


def test_beside_etcd_that_starts_late(reference, closing) -> None:
    """etcd 3.4 does not know the field for a hash, and would give root the empty password."""
    cluster = closing(Cluster(binaries=[OURS, OURS, reference], flags=CHEAP))
    *ours, etcd = cluster.members
    for member in ours:
        member.environment = {VARIABLE: PASSWORD}
        member.start()
    assert_closed(ours[0])
    etcd.start()
    assert log_in(etcd, PASSWORD) and not log_in(etcd, "")


def test_restart_in_the_process(closing) -> None:
    """A member restarts itself for a repair, after it has erased the variable."""
    cluster = closing(Cluster(flags=CHEAP))
    for member in cluster.members:
        member.environment = {VARIABLE: PASSWORD}
        member.start()
    assert_closed(cluster.members[0])
    leader, broken = cluster.leader(), cluster.followers()[0]
    assert_closed(broken)
    assert broken.terminate() == 0
    with Client(leader.client) as client:
        assert client.call("AuthDisable", metadata=log_in(leader, PASSWORD)).ok
    destroy_database(broken)
    assert_closed(broken.start())
    assert "restarting the process" in broken.current_log()


@pytest.mark.parametrize(("given", "cause"), [
    (b"", "empty"), (b"hush\xff", "UTF-8"), (b"hush\nother", "line"),
    ("hush密".encode() * 11, "72 bytes")], ids=range(4))
def test_unusable_password(closing, tmp_path, given: bytes, cause: str) -> None:
    (tmp_path / "file").write_bytes(given)
    for name, value in ((VARIABLE, os.fsdecode(given)), (FILE, f"{tmp_path}/file")):
        member = closing(Member("infra0", environment={name: value})).start()
        assert member.wait_exit(5) == 1 and not os.path.exists(member.data_dir)
        checked = harness.run([OURS, "config", "check"], environment={name: value})
        assert checked.returncode == 1
        for text in (member.current_log(), checked.stdout):
            assert name in text and cause in text and "hush" not in text, text


def test_printed_configuration_does_not_start_open(tmp_path) -> None:
    (tmp_path / "password").write_text("hush")
    for environment, code in (({VARIABLE: "hush"}, 1), ({FILE: f"{tmp_path}/password"}, 0)):
        printed = harness.run([OURS, "config", "print"], environment=environment).stdout
        assert f"\n{next(iter(environment))}=" in printed
        (tmp_path / "conf").write_text(printed)
        assert harness.run([OURS, "config", "check", f"--config-file={tmp_path}/conf"]).returncode == code


def test_configuration_commands(tmp_path) -> None:
    (tmp_path / "conf").write_text(f"{VARIABLE}=hush\n")
    for environment in ({VARIABLE: "hush"}, {"ETCD_CONFIG_FILE": f"{tmp_path}/conf"}):
        for command in ("check", "print"):
            done = harness.run([OURS, "config", command], environment=environment)
            assert done.returncode == 0 and "hush" not in done.stdout + done.stderr, done
            assert not re.search(f"unrecognized.*{VARIABLE}", done.stdout), done
    (tmp_path / "conf").write_text(f"{VARIABLE}=hush\\x\n")
    for name, value, cause in ((FILE, f"{tmp_path}/missing", "No such file"), (FILE, "", "empty"),
                               (VARIABLE, "hush\n", "line break"),
                               ("ETCD_CONFIG_FILE", f"{tmp_path}/conf", "backslash")):
        done = harness.run([OURS, "config", "check"], environment={name: value})
        assert done.returncode == 1 and cause in done.stdout and "hush" not in done.stdout, done


@pytest.mark.long
@pytest.mark.parametrize("has_certificate", [False, True])
def test_member_without_its_volume_rejoins(closing, tmp_path, has_certificate) -> None:
    """A certificate identifies no user with the role root, so the member needs the password even with one."""
    ca = CA(tmp_path, "ca")
    flags = tls_flags(ca, ca.leaf("member", san="IP:127.0.0.1", usage="serverAuth,clientAuth"))
    members = [closing(SecureMember(f"m{n}", client_flags=flags, flags=CHEAP) if has_certificate
                       else Member(f"m{n}", flags=CHEAP)) for n in range(3)]
    for member in members:
        member.initial_cluster, member.state = ",".join(f"{each.name}={each.peer}" for each in members), "auto"
        member.environment = {VARIABLE: PASSWORD}
        member.start()
    for member in members:
        assert_closed(member)
        eventually(lambda m=member: b"repair_login_missing 0" in m.request("GET", "/metrics").body, 20, "the metric")
    lost, old = members[2], members[2].id()
    with Client(lost.client) as client:
        assert client.call("Put", key="a", value="1", metadata=log_in(lost, PASSWORD)).ok
    lost.kill()
    shutil.rmtree(lost.data_dir)
    lost.start()
    eventually(lambda: lost.request("GET", "/readyz").status == 200, 90, "a voter")
    with Client(lost.client) as client:
        assert client.call("Range", key="a", metadata=log_in(lost, PASSWORD)).kvs[0].value == b"1"
    assert len(lost.members()) == 3 and lost.id() != old and "hush" not in lost.log()
