"""The authors and times in `ctl history`: who sees them, and what they survive."""

import json

import pytest

import auth_states
import harness
import releases
from auth_tools import CHEAP
from backup_tools import archiving, await_archive, restored
from harness import eventually
from usage_tools import ctl, ctl_json
from v3_client import Client, done

pytestmark = [pytest.mark.long, pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd records no authors")]
ROOT = ["--user", f"root:{auth_states.PASSWORD}"]
TEAM = ["--user", f"team:{auth_states.PASSWORD}"]
HERE = {"address": "127.0.0.1"}


def stamps(member, *flags, key="/team/k"):
    """Returns the revision, the author and the time of each version of a key."""
    return [(event["kv"]["mod_revision"], event.get("author"), event.get("time"))
            for event in ctl_json(member, "history", key, *flags)["events"]]


def authors(member, *flags, **key):
    return [author for _, author, _ in stamps(member, *flags, **key)]


def test_who_changed_it(closing):
    cluster = closing(harness.Cluster(3, flags=CHEAP)).start()
    first, second, third = cluster.members
    ctl(first, "put", "/team/k", "before authentication")
    auth_states.add_v3_users(first)
    ctl(first, "auth", "enable")
    ctl(second, "put", "/team/k", "by the team", *TEAM)
    ctl(third, "del", "/team/k", *ROOT)
    for seconds in (60, 2):
        lease = ctl(first, "lease", "grant", seconds, *TEAM).stdout.split()[1]
        ctl(first, "put", "/team/k", "leased", "--lease", lease, *TEAM)
        if seconds == 60:
            ctl(second, "lease", "revoke", lease, *ROOT)
    eventually(lambda: not ctl(first, "get", "/team/k", *TEAM).stdout, 30, "the expiry")
    users = [None, "team", "root", "team", "root", "team"]
    assert authors(first, *ROOT) == [HERE | ({"user": user} if user else {}) for user in users] + [{"expired": True}]
    assert stamps(first, *ROOT) == stamps(second, *ROOT) == stamps(third, *ROOT)
    assert authors(third, *TEAM) == [user and {"user": user} for user in users] + [{"expired": True}]
    lines = ctl(first, "history", "--prefix", "/team/", *ROOT).stdout.splitlines()
    assert lines[1].endswith("(by team at 127.0.0.1)") and lines[-1].endswith("(lease expired)"), lines
    for form in ("simple", "table", "fields"):
        shown = ctl(first, "history", "/team/k", "-w", form, *TEAM).stdout
        assert "by root" in shown and "127.0.0.1" not in shown, shown

    other = ctl_json(first, "put", "/other", "v", *ROOT)["header"]["revision"]
    with Client(first.client) as client:
        token = [("Authorization", auth_states.token(client, "team")[0][1])]
    answer = first.request("POST", "/v3/history/times", headers=token, json_body={"entries": [{"revision": other}]})
    assert set(json.loads(answer.body)["entries"][0]) == {"revision", "time"}


def test_only_v2_authentication(start):
    member = start(flags=CHEAP)
    ctl(member, "put", "/team/k", "v")
    auth_states.add_v2_users(member)
    assert member.request("PUT", "/v2/auth/enable").status == 200
    assert authors(member) == [None] and authors(member, *ROOT) == [HERE]
    for command in ("clients", "top"):
        assert ctl(member, command, code=1).stderr.count("--user root") == 1
        assert "127.0.0.1" in ctl(member, command, *ROOT).stdout


def fill(member, count=300):
    """Fills several blocks of stamps."""
    with Client(member.client) as client:
        for number in range(count):
            client.put("/team/k" if number % 50 == 0 else f"/filler/{number % 7}", str(number))


def test_restart_snapshot_and_replacement(closing):
    cluster = closing(harness.Cluster(3, flags=["--snapshot-count", "20", "--snapshot-catchup-entries", "5"])).start()
    leader = cluster.leader()
    behind, replaced = cluster.followers()
    behind.terminate()
    fill(leader)
    expected = stamps(leader)
    assert [author for _, author, time in expected if time] == [HERE] * 6
    behind.start().wait_ready()
    replaced.kill()
    cluster.remove(replaced)
    new = cluster.add("new")
    leader.kill()
    leader.start().wait_ready()
    assert stamps(leader) == stamps(behind) == stamps(new) == expected
    # The new member has not observed these times.
    for member in (leader, new):
        assert stamps(member, "--since", expected[3][2]) == expected[3:]


def test_restore(start, closing, tmp_path):
    url = f"file://{tmp_path}/store"
    member = start(flags=archiving(url))
    await_archive(member)
    fill(member)
    expected = stamps(member)
    await_archive(member)
    ctl(member, "snapshot", "save", tmp_path / "backup.db")
    member.kill()
    assert stamps(restored(closing, tmp_path / "backup.db", "--bump-revision", "0")) == expected
    assert stamps(restored(closing, url, "--bump-revision", "0")) == expected
    # Raising the revision compacts the history, but a current value keeps its author.
    assert stamps(restored(closing, url)) == expected[-1:]


def test_compaction(start):
    member = start()
    fill(member)
    expected = stamps(member)
    ctl(member, "compaction", "--physical", 300)
    assert stamps(member) == expected[-1:]
    entries = member.gateway("history/times", entries=[{"revision": each} for each in range(2, 302)]).json()["entries"]
    assert [int(entry["revision"]) for entry in entries if "author" in entry] == [252, *range(294, 302)]


@pytest.mark.parametrize("name", ["3.5", "3.7"])
def test_visit_of_etcd(closing, name):
    release = next(each for each in releases.GO if each.name == name)
    if not release.available:
        pytest.skip(f"needs etcd {name}")
    cluster = closing(harness.Cluster(3, binaries=[None, None, release.etcd])).start()
    first, visited, etcd = cluster.members
    fill(first)
    ctl(etcd, "put", "/team/k", "through etcd")
    assert authors(first) == authors(etcd) == [HERE] * 6 + [None]
    before = stamps(first)[:6]

    visited.terminate()
    visited.binary, visited.has_v2 = release.etcd, etcd.has_v2
    visited.start().wait_ready()
    ctl(first, "put", "/team/k", "applied by etcd")
    revision = ctl_json(visited, "get", "/team/k")["header"]["revision"]
    hashes = {ctl_json(member, "endpoint", "hashkv", "--rev", revision)[0]["HashKV"]["hash"]
              for member in cluster.members if ctl(member, "get", "/team/k")}
    assert len(hashes) == 1
    missing = ctl(first, "clients", code=1)
    assert missing.stderr.count("it runs etcd") == 2 and first.name in missing.stdout
    assert ctl(etcd, "clients", code=1).stderr == missing.stderr
    with Client(visited.client) as client:
        done(client.call("Compact", revision=100, physical=True))
    visited.terminate()
    visited.binary = harness.OURS
    visited.start().wait_ready()
    ctl(visited, "put", "/team/k", "afterwards")
    assert stamps(visited)[:5] == before[1:]
    assert authors(visited)[5:] == [None, None, HERE]
    assert authors(first)[5:] == [None, HERE, HERE]
    ctl(visited, "compaction", "--physical", 101)
    assert "author" not in visited.gateway("history/times", entries=[{"revision": 2}]).json()["entries"][0]
