"""Service registration as in the tutorial: a service refreshes a key with a TTL, and another process watches it. The
watcher sees the key expire, but never before the deadline of the last refresh, even if the leader fails."""

import datetime
import multiprocessing
import os
import time

import pytest

import harness
import rawhttp
from watching import Watch

# Longer than a busy machine may need for a refresh and an election, so that the key lives through them.
TTL_SECONDS = 10
# Members and watchers read one clock here, but round differently.
CLOCK_STEP_SECONDS = 0.01


def register(addresses, key, ttl, beats, pause, reports):
    """Acts as the service: registers, refreshes a few times, and stops without deleting its key. Reports the time span
    in which its last refresh was accepted."""
    def put(fields):
        for attempt in range(200):
            address = addresses[attempt % len(addresses)]
            before = time.time()
            try:
                answer = rawhttp.request(address, "PUT", "/v2/keys" + key, form=fields, timeout=5)
                if answer.status in (200, 201):
                    return before, time.time()
            except OSError:
                pass
            time.sleep(0.05)
        raise RuntimeError("no member took the registration")

    put({"value": "10.0.0.1:8080", "ttl": ttl})
    reports.put(None)
    for _ in range(beats):
        time.sleep(pause)
        last = put({"ttl": ttl, "refresh": "true", "prevExist": "true"})
    reports.put(last)


@pytest.fixture(scope="module")
def three():
    with harness.Cluster(3) as cluster:
        yield cluster


@pytest.fixture
def cluster(three):
    return three.revived()


def begin(members, key, ttl, beats, pause):
    reports = multiprocessing.Queue()
    addresses = [member.address for member in members]
    service = multiprocessing.get_context("fork").Process(
        target=register, args=(addresses, key, ttl, beats, pause, reports), daemon=True)
    service.start()
    reports.get(timeout=20)
    # A watch on a member that has not applied the registration yet would report it.
    for member in members:
        member.value(key, "?quorum=true")
    return service, reports


def check_expiry(watch, key, value, span):
    """Asserts that the key has kept the deadline of its last refresh, which was set between the request and the
    response, and that its event does not arrive before that deadline."""
    event, at = watch.event(), time.time()
    assert (event["action"], event["node"]["key"], event["prevNode"]["value"]) == ("expire", key, value)
    sent, answered = span
    deadline = datetime.datetime.fromisoformat(event["prevNode"]["expiration"]).timestamp()
    assert sent - CLOCK_STEP_SECONDS <= deadline - TTL_SECONDS <= answered + CLOCK_STEP_SECONDS
    assert at >= deadline - CLOCK_STEP_SECONDS, "expired before its deadline"


def test_registration_survives_a_leader_failure(cluster):
    """One service fails together with the leader, and the other one outlives it for a while. The new leader keeps
    both deadlines, and all members agree on the expiry."""
    leader = cluster.leader()
    observers = cluster.followers()
    service, reports = begin(observers + [leader], "/services/db", TTL_SECONDS, beats=3, pause=1.0)
    time.sleep(1.0)
    before = time.time()
    assert observers[0].put("/both", "x", ttl=str(TTL_SECONDS)).status == 201
    after = time.time()
    with Watch(observers[0], "/both", timeout=120) as first, \
            Watch(observers[1], "/services", "&recursive=true", timeout=120) as second:
        leader.kill()
        check_expiry(first, "/both", "x", (before, after))
        check_expiry(second, "/services/db", "10.0.0.1:8080", reports.get(timeout=60))
    service.join()
    leader.start().wait_ready()
    for member in cluster.members:
        assert member.get("/both", "?quorum=true").json()["errorCode"] == 100


@pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd does not hold expiry back")
def test_outage_does_not_count(cluster):
    """All members are down for longer than the TTL. Then the leadership moves, too."""
    ttl, first = 4, cluster.leader()
    began = time.time()
    for name in ("live", "dead"):
        assert first.put(f"/outage/{name}", "x", ttl=str(ttl)).status == 201
    for member in cluster.members:
        harness.eventually(lambda: os.path.exists(f"{member.data_dir}/member/outages"), 20, "the file of outages")
    for member in cluster.members:
        member.kill()
    time.sleep(2 * ttl)
    for member in cluster.members:
        member.start()
    leader = cluster.leader()
    held = "holding back the expiry of v2 keys"
    harness.eventually(lambda: held in leader.current_log(), 20, "the message about the outage")
    message = next(each for each in harness.json_lines(leader.current_log()) if held in each["msg"])
    assert message["outage"] != "unknown"
    successor = cluster.followers()[0]
    assert leader.gateway("maintenance/transfer-leadership", targetID=str(int(successor.id(), 16))).status == 200
    # That is longer than the interval of the expiry.
    time.sleep(1)
    assert [node["ttl"] for node in successor.get("/outage", "?quorum=true").json()["node"]["nodes"]] == [1, 1]
    refresh = {"ttl": "600", "refresh": "true", "prevExist": "true"}
    assert successor.request("PUT", successor.key("/outage/live"), form=refresh).status == 200
    with Watch(successor, "/outage", "&recursive=true", timeout=120) as watch:
        event = watch.event()
    assert (event["action"], event["node"]["key"]) == ("expire", "/outage/dead")
    assert "ttl" not in event["prevNode"] and time.time() > began + 3 * ttl
