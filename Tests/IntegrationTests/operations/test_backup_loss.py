"""A new cluster asks its backup store before it serves, and waits if it has lost its data."""

import json
import os
import re
import shlex
import shutil
import socket

import pytest

import harness
import rawhttp
from backup_tools import (US, Store, assert_restored, await_backups, backing_up, configuration, content, listed, put,
                          restore)
from diagnosis import diagnose
from harness import eventually
from notify_socket import NotifySocket
from v3_client import Client

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups")

KEYS = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}


def lose(*members):
    for member in members:
        member.kill()
    for member in members:
        shutil.rmtree(member.data_dir)


def await_wait(member):
    """Waits for the situation, checks that the member refuses clients, and returns its log message."""
    def message():
        log = member.current_log()
        assert "ready to serve client requests" not in log
        return next((json.loads(line) for line in log.splitlines() if '"situation":"lost-data"' in line), None)
    found = eventually(message, 40, f"the wait of {member.name}")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(member.address)
    return found


def follow(member, message, command):
    """Runs the recommended command as it is printed."""
    words = shlex.split(re.search(f"`etcd-swift (snapshot {command} .*?)`", message["recommended"])[1])
    return harness.run([US, *words], environment=configuration(member), check=True).stdout


def backed_up(member, url):
    """Writes keys, and returns the content once a backup has it."""
    put(member, 3)
    with Client(member.client) as client:
        revision = str(client.status().header.revision)
    eventually(lambda: any(row[2] == revision for row in listed(url)[0]), 30, "a backup")
    return content(member)


@pytest.mark.long
def test_three_members_with_random_ids(closing, url):
    cluster = closing(harness.Cluster(3, flags=backing_up(url)))
    for member in cluster.members:
        member.state = "auto"
    backed_up(cluster.start().members[0], url)
    lose(*cluster.members)
    for member in [member.start() for member in cluster.members]:
        message = await_wait(member)
        assert f"--line {listed(url)[0][0][5]} " in message["recommended"]
    follow(member, message, "dismiss")
    for member in cluster.members:
        assert content(member.wait_ready()) == set()


@pytest.mark.long
def test_beside_etcd(closing, url):
    cluster = closing(harness.Cluster(2, binaries=[US, harness.REFERENCE]))
    ours, theirs = cluster.members
    ours.flags = [*backing_up(url), "--emulated-version", "3.4"]
    backed_up(cluster.start().members[0], url)
    lose(ours, theirs)
    theirs.start()
    follow(ours, await_wait(ours.start()), "dismiss")
    ours.wait_ready()


@pytest.mark.long
@pytest.mark.parametrize("data", [None, "v3", "v2", "user", "role"])
def test_what_the_predecessor_had(start, url, tmp_path, data):
    """The only backup is from before the write."""
    member = start(flags=["--backup-url", url, "--backup-interval", "1000h"])
    eventually(lambda: "saved backup" in member.log(), 30, "the backup")
    with Client(member.client) as client:
        {None: lambda: None, "v3": lambda: put(member, 1), "v2": lambda: member.put("/key", "value"),
         "user": lambda: client.call("UserAdd", name="user", password="secret"),
         "role": lambda: client.call("RoleAdd", name="role")}[data]()
    if data:
        eventually(lambda: not [*tmp_path.glob("backups/*.empty")], 30, "the end of the record")
    lose(member)
    if data:
        await_wait(member.start())
        return
    await_backups(2, member.start(["--backup-interval", "1s"]).wait_ready())
    assert "lacks the data" not in member.current_log() and not [*tmp_path.glob("backups/*.reported")]


@pytest.mark.long
def test_predecessor_with_only_its_root_user(start, url):
    """As after a Helm release has been installed, deleted unused, and installed again."""
    member = start(flags=backing_up(url), environment={"ETCD_ROOT_PASSWORD": "secret"})
    eventually(lambda: "saved backup" in member.log(), 30, "the backup")
    lose(member)
    member.start()
    eventually(lambda: "saved backup" in member.current_log(), 30, "a backup of the successor")
    assert "lacks the data" not in member.current_log()


def test_restore_one_by_one(closing, url):
    """Each member is restored while the others wait or run. The restored cluster has other IDs, and is lost, too."""
    cluster = closing(harness.Cluster(3, flags=backing_up(url))).start()
    first, *others = cluster.members
    expected = backed_up(first, url)
    lose(*cluster.members)
    backups = listed(url)[0]
    # The last member starts late, and the first one restarts during the wait.
    for member in cluster.members[:2]:
        member.start()
    message = await_wait(first)
    await_wait(others[0])
    await_wait(others[1].start())
    first.kill()
    await_wait(first.start())
    assert listed(url)[0] == backups

    first.terminate()
    assert first.wait_exit() == 0
    command = shlex.split(follow(first, message, "restore").splitlines()[-1])[3:]
    for restored, member in zip(cluster.members, others):
        restored.start()
        eventually(lambda: "added remote peer" in restored.current_log(), 30, "the start")
        member.terminate()
        done = restore(member, *command)
        assert done.returncode == 0, done.stderr
    others[-1].start()
    assert_restored([member.wait_ready() for member in cluster.members], expected)

    backed_up(first, url)
    old, = {row[5] for row in backups}
    harness.run([US, "snapshot", "remove", url, "--line", old, "--yes"], check=True)
    lose(*cluster.members)
    for member in cluster.members:
        member.start()
    for member in cluster.members:
        assert f"--line {listed(url)[0][0][5]} " in await_wait(member)["recommended"]


def test_what_a_waiting_member_shows(start, closing, url, tmp_path):
    """It has the settings of the Helm chart, whose installation does not wait beside the backups of another release."""
    other = start(flags=backing_up(url))
    await_backups(1, other)
    probes = ("127.0.0.1", harness.free_port())
    member = closing(harness.Member("etcd-0", environment={"ETCD_ROOT_PASSWORD": "secret"}, flags=[
        *backing_up(url), "--listen-metrics-urls", f"http://127.0.0.1:{probes[1]}"]))
    member.state = "auto"

    def probe(target):
        return rawhttp.request(probes, "GET", target)
    await_backups(2, member.start())
    assert probe("/readyz").status == 200 and "lost-data" not in member.log()
    harness.run([US, "ctl", "--endpoints", member.client, "--user", "root:secret", "put", "key", "value"], check=True)
    eventually(lambda: any(row[2] == "2" for row in listed(url)[0]), 30, "a backup with the key")
    lose(member)
    with NotifySocket(tmp_path) as systemd:
        member.environment |= {"NOTIFY_SOCKET": systemd.path, "WATCHDOG_USEC": "1000000"}
        message = await_wait(member.start())
        assert systemd.collect(30, "STATUS=waiting for a restore")
        systemd.lines.clear()
        assert systemd.collect(30, "WATCHDOG=1")
        assert [probe(page).status for page in ("/livez", "/readyz", "/health")] == [200, 503, 503]
        assert b'etcd_swift_waiting{situation="lost-data"} 1' in probe("/metrics").body
        assert b"etcd_swift_backup_revision_went_back 1" in probe("/metrics").body
        for endpoint in (member.client, f"http://127.0.0.1:{probes[1]}"):
            done = harness.run([US, "healthcheck", "--endpoints", endpoint])
            assert done.returncode == 1 and "troubleshooting.md#lost-data" in done.stderr, done
        assert "situation lost-data" in diagnose("--endpoints", member.client)["member-waits"]["evidence"]
        assert not systemd.collect(0.01, "READY=1")
        assert "dismissed" in follow(member, message, "dismiss")
        assert systemd.collect(30, "READY=1")
    assert probe("/readyz").status == 200
    with Client(member.client) as client:
        assert not client.call("Put", key="key", value="value").ok, "authentication is enabled"


@pytest.mark.long
def test_only_one_member_sees_the_backups(closing, tmp_path):
    """The second member has lost its own backup directory, and the third one has none."""
    cluster = closing(harness.Cluster(3))
    first, second, _ = cluster.members
    first.flags, second.flags = (backing_up(f"file://{tmp_path}/{name}") for name in ("kept", "lost"))
    backed_up(cluster.start().members[0], f"file://{tmp_path}/kept")
    lose(*cluster.members)
    shutil.rmtree(tmp_path / "lost")
    # The first two are the quorum, so that the third cannot form one without the member that has the backups.
    first.start()
    await_wait(second.start())
    await_wait(cluster.members[2].start())
    # A member that restarts while the first one is down learns the reason from the second one.
    first.kill()
    cluster.members[2].kill()
    await_wait(cluster.members[2].start())
    follow(first, await_wait(first.start()), "dismiss")
    for member in cluster.members:
        member.wait_ready()


class FailingStore(Store):
    def respond(self, method, name, body, part):
        if self.fault == "hangs":
            self.released.wait()
        if self.fault == "refuses writes" and method == "PUT":
            return 403, b""
        return super().respond(method, name, body, part)


@pytest.mark.long
def test_failing_store(start, closing):
    store = closing(FailingStore())
    environment = KEYS | {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{store.server_port}"}
    member = start(flags=backing_up("s3://bucket"), environment=environment)
    put(member, 1)
    await_backups(2, member)
    lose(member)
    store.fault = "refuses writes"
    assert "cannot use the store" in await_wait(member.start())["reason"]
    store.fault = None
    eventually(lambda: any(name.endswith(".reported") for name in list(store.files)), 30, "the report")
    lose(member)

    store.fault = "hangs"
    assert "cannot look for earlier backups" in member.start().wait_ready().current_log()
    eventually(lambda: os.path.exists(f"{member.data_dir}/member/backup-line"), 30, "the record of the line")
    member.kill()
    store.fault = None
    assert "lost-data" not in member.start().wait_ready().current_log(), "a cluster that has served goes on"


def test_restore_of_a_backup_without_keys(start, url, tmp_path):
    """With etcd's form of the command, the cluster has the same ID and the same content as after a loss."""
    member = start(flags=backing_up(url, "0"))
    await_backups(1, member)
    lose(member)
    for path in tmp_path.glob("backups/*.empty"):
        path.unlink()
    harness.run([US, "snapshot", "restore", tmp_path / "backups" / listed(url)[0][-1][0], "--data-dir", member.data_dir,
                 "--name", member.name, "--initial-cluster", member.initial_cluster,
                 "--initial-advertise-peer-urls", member.peer], check=True)
    assert "lost-data" not in member.start().wait_ready().current_log()


@pytest.mark.long
@pytest.mark.parametrize("release", ["3.4", "3.5", "3.6"])
def test_other_releases(closing, url, release):
    """The entries of a bootstrap differ between the releases, and none of them counts as a client's write."""
    cluster = closing(harness.Cluster(2, flags=[*backing_up(url), "--emulated-version", release])).start()
    backed_up(cluster.members[0], url)
    lose(*cluster.members)
    for member in [member.start() for member in cluster.members]:
        await_wait(member)
    for member in cluster.members:
        member.terminate()
    for member in [member.start() for member in cluster.members]:
        await_wait(member)
