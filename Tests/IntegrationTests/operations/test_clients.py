"""`ctl clients` and `ctl top`, the owners of leases, the findings that name clients, and renewals in the audit log."""

import contextlib
import json
import socket
import subprocess

import pytest

import auth_states
import harness
from auth_tools import CHEAP
from diagnosis import diagnose
from harness import eventually
from little_memory import limited
from usage_tools import agent, ctl, ctl_json, named, repeating
from v3_client import Client, done, prefix_end
from v3_proxy import Proxy

pytestmark = [pytest.mark.long, pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd records no clients")]
ROOT = ["--user", f"root:{auth_states.PASSWORD}"]


@pytest.fixture
def three(closing):
    return closing(harness.Cluster(3, flags=CHEAP)).start().members


def v2(member, method, path, name, headers=(), **form):
    answer = member.request(method, "/v2/keys" + path, headers=[("User-Agent", name), *headers], form=form or None)
    assert answer.status in (200, 201), answer


@contextlib.contextmanager
def v2_watch(member, path, name):
    with socket.create_connection(member.address) as connection:
        connection.sendall(f"GET /v2/keys{path} HTTP/1.1\r\nHost: localhost\r\nUser-Agent: {name}\r\n\r\n".encode())
        assert connection.recv(4096).startswith(b"HTTP/1.1 200")
        yield


@pytest.mark.parametrize("way", ["range", "txn", "gateway", "v2"])
def test_large_key_is_polled(three, way):
    value = "x" * 1_300_000
    with Client(three[1].client, agent("greedy")) as client, Client(three[2].client, agent("modest")) as modest:
        if way == "v2":
            three[0].put("/config/big", value)
        else:
            modest.put("/config/big", value)
        modest.put("/config/small", "v")
        read = {
            "range": lambda: client.get("/config/big"),
            "txn": lambda: client.txn(success=[{"request_range": {"key": f"/config/{key}"}}
                                               for key in ("small", "big")]),
            "gateway": lambda: three[1].request("POST", "/v3/kv/range", headers=[("User-Agent", "greedy")],
                                                json_body={"key": "L2NvbmZpZy9iaWc="}),
            "v2": lambda: v2(three[1], "GET", "/config/big?quorum=true", "greedy"),
        }[way]
        for _ in range(50):
            read()
        with repeating(read):
            top = ctl_json(three[0], "top")
            finding = diagnose("--endpoints", three[0].client)["polling"]
            shown = ctl(three[2], "top").stdout
    assert top["keys"][0]["key"] == top["largest_keys"][0]["key"] == "/config/big"
    assert top["keys"][0]["v2"] == top["largest_keys"][0]["v2"] == (way == "v2")
    assert top["keys"][0]["bytes"] > 50 * len(value) and top["largest_keys"][0]["bytes"] == len(value) + 11
    assert top["largest_prefixes"][0]["key"] == "/config/"
    assert top["clients"][0] in named(top, "greedy") and top["clients"][0]["member"] == three[1].name
    assert "/config/big" in finding["evidence"] and "greedy" in finding["evidence"], finding
    assert "approximate" in shown and "xxx" not in shown


def test_who_watches_and_renews(three):
    first, second, third = three
    with (Client(second.client, agent("watcher")) as watcher, Client(third.client, agent("other")) as other,
          Client(first.client, agent("granter")) as granter, Client(third.client, agent("instance")) as instance,
          watcher.watch("/services/", range_end=prefix_end("/services/")), other.watch("/elsewhere"),
          v2_watch(third, "/services?wait=true&recursive=true&stream=true", "old-watcher")):
        lease = granter.grant(60, lease=0xab).ID
        granter.put("/services/pay/1", "secret value", lease=lease)
        assert [each["leases"] for each in named(ctl_json(first, "clients"), "granter")] == [1]
        with instance.stream("LeaseKeepAlive", {"ID": lease}) as stream:
            assert stream.next().TTL
        for _ in range(20):
            v2(second, "PUT", "/services/pay/2", "old-instance", value="secret value", ttl=60)
        v2(first, "GET", "/services", "old-reader")

        found = ctl_json(first, "clients", "--prefix", "/services/pay/")
        assert sorted(each["user_agent"].split()[0] for each in found["clients"]) == [
            "instance", "old-instance", "old-watcher", "watcher"]
        assert not ctl_json(first, "clients", "--prefix", "/services-old")["clients"]
        assert named(found, "instance")[0]["leased"][0]["lease"] == "00000000000000ab"
        old = ctl_json(second, "clients", "--v2")
        assert {each["user_agent"] for each in old["clients"]} >= {"old-instance", "old-watcher", "old-reader"}
        assert {each["api"] for each in old["clients"]} == {"v2"}
        assert sum(each["requests"] for each in named(old, "old-instance")) == 20
        assert named(old, "old-instance")[-1]["address"] == "127.0.0.1"
        assert "secret" not in ctl(first, "clients", "--prefix", "/").stdout
        assert "(instance " in ctl(second, "lease", "timetolive", "ab").stderr
        done(granter.call("LeaseRevoke", ID=lease))
        first.delete("/services/pay/2")
    eventually(lambda: not ctl_json(first, "clients", "--prefix", "/")["clients"], 10, "the end of all watches")
    assert not named(ctl_json(first, "clients"), "watcher")


def test_lock_shows_its_holder(three):
    def contenders():
        found = ctl_json(three[0], "clients", "--prefix", "/locks/")["clients"]
        return {each["member"]: each["leased"][0]["keys"][0]["lock"] for each in found}
    with contextlib.ExitStack() as stack:
        for count, member in enumerate(three[1:], 1):
            process = stack.enter_context(subprocess.Popen(
                [harness.OURS, "ctl", "--endpoints", member.client, "lock", "/locks/job"], stdout=subprocess.DEVNULL))
            stack.callback(process.kill)
            eventually(lambda: len(contenders()) == count, 20, "a contender")
        assert contenders() == {three[1].name: "holds", three[2].name: "waits"}
        assert ctl(three[0], "clients", "--prefix", "/locks/").stdout.count("holds /locks/job/") == 1


def test_registrations_are_no_lock(start):
    member = start()
    with Client(member.client) as client:
        for lease in (1, 2, -5):
            client.put(f"/s/pay/{lease}", "address", lease=client.grant(60, lease=lease).ID)
        for key in ("/s/0", "/s/1", "/s/2", "/s/lock/2"):
            client.put(key, lease=2)
        shown = ctl(member, "clients", "--prefix", "/s/").stdout
    assert "/s/pay/1 (the oldest)" in shown and "holds /s/lock/2" in shown and "more keys: 2" in shown
    assert "waits" not in shown
    assert "\n-000000000000005\n" in ctl(member, "lease", "list").stdout


def test_restart_leaves_no_wrong_owner(three):
    with Client(three[0].client) as granter, Client(three[2].client) as holder:
        granter.grant(600, lease=1)
        with holder.stream("LeaseKeepAlive", {"ID": 1}) as stream:
            assert stream.next().TTL
    assert "Renewed" in ctl(three[1], "lease", "timetolive", 1).stderr
    three[2].terminate()
    three[2].start().wait_ready()
    assert not ctl(three[2], "lease", "timetolive", 1).stderr


def test_script_is_a_client(start):
    member = start()
    for _ in range(12):
        ctl(member, "get", "k")
    assert any(each["api"] == "grpc" and not each["connected"] for each in ctl_json(member, "clients")["clients"])


def test_through_a_proxy(start, closing):
    member = start()
    plain, confined = (closing(Proxy(harness.OURS, [member.client], flags)).start()
                       for flags in ([], ["--namespace", "app/"]))
    assert "USER AGENT" in ctl(plain, "clients").stdout
    assert "ask a member" in ctl(confined, "top", code=1).stderr


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_silent_member(three, fault):
    getattr(three[2], fault)()
    for command in ("clients", "top"):
        report = ctl(three[0], command, "-w", "json", code=1)
        assert [each["member"] for each in json.loads(report.stdout)["missing_members"]] == [three[2].name]
        assert three[2].name in report.stderr


def test_users_and_hostile_text(three):
    first, second, _ = three
    auth_states.add_v3_users(first)
    ctl(first, "auth", "enable")
    with Client(second.client, agent("app")) as client:
        team, root = (auth_states.token(client, name) for name in ("team", "root"))
        for lease, key, metadata in [(1, "/team/\x1b[2J\n", team), (2, "/other", root), (3, "", team), (4, "", root)]:
            done(client.call("LeaseGrant", TTL=60, ID=lease, metadata=metadata))
            if key:
                done(client.call("Put", key=key, lease=lease, metadata=metadata))
        v2(second, "PUT", "/team/old", "evil\u202e\tagent".encode().decode("latin-1"), auth_states.TEAM, value="v")
        found = ctl_json(first, "clients", *ROOT)
        assert sorted((each["user"], each["leases"]) for each in named(found, "app")) == [("root", 2), ("team", 2)]
        assert [each["user"] for each in named(found, "evil")] == ["team"]
        for words in (["clients"], ["clients", "--prefix", "/team/"], ["top"], ["top", "-w", "table"]):
            assert not set(ctl(first, *words, *ROOT).stdout) & set("\x1b\t\u202e")
            assert "--user root" in ctl(first, *words, "--user", "team:pw", code=1).stderr
        own = first.request("POST", "/v3/usage/leases", headers=[("Authorization", team[0][1])], json_body={})
        assert json.loads(own.body) == {"leases": [{"ID": "1"}, {"ID": "3"}], "count": "2"}
    assert not ctl(first, "lease", "timetolive", "1", "--user", "team:pw").stderr
    assert "evil" not in second.request("GET", "/metrics").body.decode()
    # A stranger at the peer port claims to be a member.
    claim = b"\x30" + bytes(int(first.id(), 16) >> 7 * place & 0x7f | 0x80 * (place < 9) for place in range(10))
    peer = harness.Member("peer port", client=second.peer)
    assert peer.request("POST", "/members/usage", body=claim).status == 403
    peer.close()


def test_findings_name_clients(start):
    member = start()
    with Client(member.client, agent("leaky")) as client, client.stream("Watch") as stream:
        for _ in range(1000):
            client.grant(600)
            stream.send({"create_request": {"key": "/leaked"}})
        with repeating(lambda: stream.send({"create_request": {"key": "/leaked"}}) or client.status()):
            found = diagnose("--endpoints", member.client)
    assert "leaky" in found["lease-leak"]["evidence"]
    assert "leaky" in found["watch-leak"]["evidence"] and "/leaked" in found["watch-leak"]["evidence"]

    body = b'{"create_request": {"key": "L3Nsb3c="}}'
    with socket.create_connection(member.address) as deaf, Client(member.client) as client:
        deaf.sendall(b"POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nUser-Agent: deaf\r\nContent-Length: %d\r\n\r\n%b"
                     % (len(body), body))
        assert deaf.recv(4096)
        for _ in range(40):
            client.put("/slow", "x" * 1_000_000)
        evidence = diagnose("--endpoints", member.client)["slow-watchers"]["evidence"]
    assert "deaf" in evidence and "/slow" in evidence


@pytest.mark.parametrize("level", ["writes", "all"])
def test_renewals_in_the_audit_log(closing, tmp_path, level):
    cluster = closing(harness.Cluster(3))
    for member in cluster.members:
        member.flags = [*member.flags, "--audit-log", str(tmp_path / member.name), "--audit-log-events", level]
    member = cluster.start().followers()[0]
    with Client(member.client) as client:
        client.grant(60, lease=0xab)
        with client.stream("LeaseKeepAlive") as stream:
            for lease in (0xab, 0xab, 0xcd, 0xab):
                stream.send({"ID": lease})
                stream.next()
    steps = [(False, {"value": "a"}), (False, {"refresh": "true", "ttl": 60}), (True, {"refresh": "true", "ttl": 60}),
             (True, {"value": "a", "ttl": 60}), (False, {"value": "b", "ttl": 60}),
             (False, {"refresh": "true", "ttl": 30})]
    for _, form in steps:
        v2(member, "PUT", "/instance", "old", **form)
    assert member.request("PUT", "/v2/keys/gone", form={"refresh": "true", "ttl": 9}).status == 404
    member.terminate()
    records = [json.loads(line) for line in (tmp_path / member.name).read_text().splitlines()]
    leases = [record["lease"] for record in records if record["method"].endswith("KeepAlive")]
    assert leases == [f"{lease:016x}" for lease in ((0xcd,) if level == "writes" else (0xab, 0xab, 0xcd, 0xab))]
    kept = [record for record in records if record["method"] == "PUT /v2/keys/instance"]
    assert len(kept) == sum(level == "all" or not is_renewal for is_renewal, _ in steps)
    assert any(record["method"] == "PUT /v2/keys/gone" for record in records)


def test_invented_clients(closing):
    """The member forgets the oldest, and says so."""
    member = closing(limited(harness.Member("small"), 128)).start().wait_ready()
    for number in range(1500):
        v2(member, "PUT", f"/keys/{number}", f"agent-{number}", value="v")
    report = ctl(member, "clients", "--v2", "-w", "json")
    found = json.loads(report.stdout)
    assert found["forgotten"] and "missing" in report.stderr and len(found["clients"]) < 500
    assert named(found, "agent-1499")
