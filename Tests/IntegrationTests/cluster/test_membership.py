"""Changing the set of members at run time: add, update, remove, and the refusals."""

import concurrent.futures
import os
import pathlib
import shutil

import pytest

import documents
import harness
from corruption import FilledCluster
from joining import NOT_STRICT
from recovery import assert_recovered
from v3_client import Client

# The exit code of a removed member.
REMOVED = 0 if harness.TESTING_REFERENCE else 3


@pytest.fixture
def three():
    with FilledCluster(3, flags=[NOT_STRICT]) as cluster:
        yield cluster


def body(urls):
    return {"peerURLs": urls}


@pytest.mark.smoke
def test_add_and_remove(three):
    three.members[0].put("/before", "1")
    late = three.add("late")
    assert_recovered(three.members, three.keys)
    assert late.value("/before", "?quorum=true") == "1"
    listings = [member.wait_ready(others=[late]).members() for member in three.members]
    assert all(listing == listings[0] for listing in listings) and len(listings[0]) == 4
    late.put("/through-late", "2")
    assert three.members[1].value("/through-late", "?quorum=true") == "2"
    answer = three.remove(late)
    assert (answer.status, answer.body) == (204, b"")
    assert late.wait_exit() == REMOVED
    assert "removed" in late.log().lower(), "it says why it stopped"
    assert len(three.members[0].members()) == 3
    assert_recovered(three.alive(), three.keys)
    three.members[0].put("/after", "3")
    # After a restart, the removed member exits again and logs the reason.
    late.start()
    assert late.wait_exit() == REMOVED or harness.TESTING_REFERENCE
    assert "removed" in late.current_log().lower()


@pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd's exit is not under test")
def test_removed_member_leaves_an_emptied_directory_empty(three):
    """`kubeadm reset` deletes the files while the member exits, and its next join needs an empty directory."""
    victim = three.followers()[0]
    shutil.rmtree(os.path.join(victim.data_dir, "member"))
    assert three.remove(victim).status == 204
    assert victim.wait_exit() == REMOVED
    assert os.listdir(victim.data_dir) == []


def test_remove_the_leader(three):
    leader = three.leader()
    survivor = three.followers()[0]
    assert three.remove(leader, through=survivor).status == 204
    assert leader.wait_exit() == REMOVED
    three.write_anywhere("/on", "1", 10)
    assert three.leader() is not leader
    assert_recovered(three.alive(), three.keys)


def test_remove_through_itself(three):
    """The member that receives the request removes itself, and the client still gets the response."""
    victim = three.followers()[0]
    assert three.remove(victim, through=victim).status == 204
    assert victim.wait_exit() == REMOVED


def test_update_peer_url(three):
    """A member moves to another port. Its peer URL is updated first, and then it restarts."""
    moving = three.followers()[0]
    new = f"http://127.0.0.1:{harness.free_port()}"
    listed = {m["name"]: m["id"] for m in moving.members()}
    answer = harness.settled(lambda: three.leader().request(
        "PUT", f"/v2/members/{listed[moving.name]}", json_body=body([new])))
    assert answer.status == 204
    moving.terminate()
    moving.peer = new
    moving.start()
    assert_recovered(three.members, three.keys)
    three.write_anywhere("/moved", "1")
    harness.eventually(lambda: moving.value("/moved") == "1", 10, "replication to the new place")


def changes(cluster):
    """Runs valid and invalid membership changes, and returns the responses without IDs."""
    lines = []
    first = cluster.members[0]
    urls = [f"http://127.0.0.1:{harness.free_port()}" for _ in range(3)]

    def tidy(text):
        for number, url in enumerate(urls):
            text = text.replace(url, f"NEW{number}")
        for member in cluster.members:
            text = text.replace(member.peer, member.name)
        return harness.HEX_ID.sub("ID", text)

    def send(method, path, expects_500=False, **arguments):
        # The first change waits for a healthy cluster. On a busy machine, etcd also responds
        # with 500 to a change that follows another one closely.
        def attempt():
            return first.request(method, path, **arguments)
        answer = attempt() if expects_500 else harness.settled(attempt)
        kept = [(name, value) for name, value in answer.headers
                if name not in ("Date", "X-Etcd-Cluster-Id", "Content-Length")]
        lines.append((method, answer.status_line, kept, tidy(answer.body.decode())))
        return answer

    added = send("POST", "/v2/members", json_body=body([urls[0], urls[1]])).json()["id"]
    send("PUT", f"/v2/members/{added}", json_body=body([urls[2]]))
    send("PUT", f"/v2/members/{added}", json_body=body([cluster.members[1].peer]))
    send("PUT", f"/v2/members/{added}", json_body=body(["nonsense"]))
    send("DELETE", f"/v2/members/{added}")
    send("DELETE", f"/v2/members/{added}")
    send("PUT", f"/v2/members/{added}", expects_500=True, json_body=body([urls[0]]))
    send("POST", "/v2/members", json_body=body([cluster.members[1].peer]))
    send("POST", "/v2/members", json_body=body([urls[0], cluster.members[2].peer]))
    send("DELETE", "/v2/members/123456789abcdef0")
    lines.append(sorted(m["name"] for m in first.members()))
    return lines


def test_same_responses_as_the_reference(reference, closing):
    clusters = [closing(harness.Cluster(3, [binary] * 3, flags=["--cors", "*"])).start()
                for binary in (reference, harness.OURS)]
    theirs, ours = map(changes, clusters)
    assert ours == theirs
    statuses = [line[1].split()[1] for line in ours[:-1]]
    assert statuses == ["201", "204", "409", "400", "204", "410", "500", "409", "409", "404"]


def refused(member, *words, seconds=40):
    """Asserts that the member exits with an error and logs all of `words`. Returns its log."""
    try:
        member.start()
        code = member.wait_exit(seconds)
        assert code == 1, f"exit code {code}"
        log = member.log().split("\n", 1)[1]
        for word in words:
            assert word in log, f"{word!r} is not in the log"
        return log
    finally:
        member.close()


def test_bad_joins(three):
    """Each invalid join is rejected with a reason, and does not disturb the running cluster."""
    listing = three.members[0].initial_cluster

    unannounced = harness.Member("stranger")
    unannounced.state = "existing"
    unannounced.initial_cluster = f"{listing},stranger={unannounced.peer}"
    refused(unannounced, "member count is unequal")

    misnamed = harness.Member("misnamed")
    misnamed.state = "existing"
    misnamed.initial_cluster = listing
    refused(misnamed, "misnamed")

    nobody = harness.Member("lonely")
    nobody.state = "existing"
    nobody.initial_cluster = f"lonely={nobody.peer},other=http://127.0.0.1:{harness.free_port()}"
    refused(nobody, "could not retrieve cluster information from the given URLs")

    twice = harness.Member("twice")
    twice.initial_cluster = f"twice={twice.peer},again={twice.peer}"
    refused(twice, "duplicate")

    mismatched = harness.Member("mismatched")
    mismatched.initial_cluster = f"mismatched=http://127.0.0.1:{harness.free_port()}"
    refused(mismatched, "initial-advertise-peer-urls", seconds=60)

    again = harness.Member(three.members[2].name, peer=three.members[2].peer)
    three.members[2].kill()
    again.initial_cluster = listing
    log = refused(again, "already been bootstrapped")
    if not harness.TESTING_REFERENCE:
        documents.assert_shows("startup-situation", log.splitlines()[-1])

    three.write_anywhere("/undisturbed", "1")


def test_lost_quorum(three):
    """Local reads still work. Writes and quorum reads fail in time, with status 500 and error code 300."""
    three.write_anywhere("/kept", "1")
    survivor = three.members[0]
    harness.eventually(lambda: survivor.get("/kept").status == 200, 10, "replication")
    for member in three.members[1:]:
        member.kill()
    assert survivor.value("/kept") == "1"
    with concurrent.futures.ThreadPoolExecutor() as pool:
        write = pool.submit(survivor.request, "PUT", "/v2/keys/kept", form={"value": "2"}, timeout=20)
        read = survivor.request("GET", "/v2/keys/kept?quorum=true", timeout=20)
    for answer in (write.result(), read):
        assert answer.status == 500 and answer.json()["errorCode"] == 300
        assert answer.json()["message"] == "Raft Internal Error"
    answer = survivor.request("GET", "/v2/members/leader")
    assert answer.status == 503 and answer.json() == {"message": "During election"}
    assert survivor.request("GET", "/health", timeout=20).status == 503


@pytest.mark.skipif(harness.TESTING_REFERENCE, reason="a flag of etcd 3.6")
def test_learner_limit(start):
    """--max-learners counts when a learner is added, and when a member starts."""
    member = start(flags=["--max-learners", "2"])
    with Client(member.client) as client:
        for port, code in [(1, "OK"), (2, "OK"), (3, "FAILED_PRECONDITION")]:
            answer = client.call("MemberAdd", peerURLs=[f"http://127.0.0.1:{port}"], isLearner=True)
            assert answer.code == code, answer
    # The check at startup reads the database, which is committed ten times a second.
    database = pathlib.Path(member.data_dir, "member/snap/db")
    harness.eventually(lambda: database.read_bytes().count(b"isLearner") >= 2, 10, "both learners")
    member.terminate()
    member.flags = []
    assert member.start().wait_exit() == 1
    assert "too many learner members in cluster: it has 2, but --max-learners is 1" in member.log()
