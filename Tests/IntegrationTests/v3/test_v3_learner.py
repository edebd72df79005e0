"""The requests that a learner serves. It rejects all other requests with one error, as in etcd since 3.4."""

import pytest

import harness
from v3_client import Answer, Client, done
from v3_messages import METHODS

# etcd also rejects the health service on learners. Our learners report their state.
SERVED = {"Status", "Snapshot", "Health.Check", "Health.List", "Health.Watch"}
ERROR = ("FAILED_PRECONDITION", "etcdserver: rpc not supported for learner")


@pytest.fixture(scope="module")
def learner():
    with harness.Cluster(1) as cluster, Client(cluster.members[0].client) as voter:
        done(voter.call("Put", key="a", value="1"))
        member = harness.Member("learner")
        cluster.members.append(member)
        answer = harness.eventually(
            lambda: (a := voter.call("MemberAdd", peerURLs=[member.peer], isLearner=True)).ok and a,
            30, "a learner")
        member.initial_cluster = f"{cluster.members[0].initial_cluster},learner={member.peer}"
        member.state = "existing"
        member.start()
        with Client(member.client) as client:
            harness.eventually(lambda: client.call("Range", key="a", serializable=True).ok, 30,
                               f"the learner {answer.member.ID} serves reads")
            yield client


def first_response(client, name):
    fields = {"key": "a"} if name.startswith("Range") else {}
    if METHODS[name].kind == "unary":
        return client.call(name, fields)
    with client.stream(name, fields) as stream:
        return stream.next()


def test_calls(learner):
    found = {name: first_response(learner, name) for name in METHODS}
    rejected = {name for name, answer in found.items()
                if isinstance(answer, Answer) and (answer.code, answer.message) == ERROR}
    assert METHODS.keys() - rejected == SERVED


@pytest.mark.smoke
def test_reads(learner):
    read = learner.call("Range", key="a", serializable=True)
    assert read.ok and read.kvs[0].value == b"1"
    with learner.stream("RangeStream", {"key": "a", "serializable": True}) as stream:
        answer = stream.next()
    assert (answer.code, answer.message) == ERROR
