"""A real member, traced by strace, makes everything durable before anything relies on it. Each trace
is then changed as a bug would change it, and the checks must notice."""

import contextlib
import dataclasses
import re
import shutil

import pytest

import harness
import system_calls
from harness import eventually
from system_calls import SNAPSHOT, Trace, records_of
from v3_client import Client

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd names its files otherwise")

PATIENCE = 60.0
FLAGS = ["--snapshot-count=10", "--snapshot-catchup-entries=2"]
SEGMENT_MEGABYTES = 64

# The rules that each trace must have cases of: those that need `fdatasync`, and those that need the
# `fsync` of a directory.
FILES = {"alone": ["first segment", "next segment", "snapshot file", "defragmented database"],
         "follower": ["first segment", "snapshot file", "received database", "installed database"]}
NEED_FDATASYNC = {
    "alone": ["entry before response", "pages before meta", "meta before the next commit"],
    "follower": ["entry before acknowledgement", "vote before its message", "pages before meta",
                 "meta before the next commit", "record before the database is replaced"]}
NEED_FSYNC = {
    "alone": ["directories before the WAL", "snapshot file before its record"],
    "follower": ["directories before the WAL", "snapshot file before its record",
                 "received database before its record"]}
for role, kinds in FILES.items():
    NEED_FDATASYNC[role] += [f"{kind}: content before name" for kind in kinds]
    NEED_FSYNC[role] += [f"{kind}: name before use" for kind in kinds]


def succeed(client, method, **fields):
    return eventually(lambda: client.call(method, fields, timeout=PATIENCE).response, PATIENCE, method)


def write(client, numbers):
    """Each response contains the value that its request has written."""
    for number in numbers:
        succeed(client, "Txn", success=[{"request_put": {"key": "key", "value": f"marker-{number}-"}},
                                        {"request_range": {"key": "key"}}])


def alone(member, client, _):
    member.start().wait_ready(PATIENCE)
    write(client, range(15))
    succeed(client, "Defragment")
    for _ in range(SEGMENT_MEGABYTES + 1):
        # The comparison fills the WAL, and leaves the database small.
        succeed(client, "Txn", compare=[{"key": "key", "target": "VALUE", "value": bytes(10**6)}],
                failure=[{"request_put": {"key": "other"}}])
    write(client, range(15, 30))


def follower(member, client, stack):
    """Joins by a snapshot. As one of two voters, it must then acknowledge every entry and vote."""
    leader = stack.enter_context(contextlib.closing(harness.single(flags=FLAGS)))
    other = stack.enter_context(Client(leader.client))
    for number in range(30):
        succeed(other, "Put", key=f"key{number}")
    joined = succeed(other, "MemberAdd", peerURLs=[member.peer], isLearner=True).member.ID
    member.initial_cluster += f",{leader.initial_cluster}"
    member.state = "existing"
    member.start()
    succeed(other, "MemberPromote", ID=joined)
    first = succeed(other, "Status").header.member_id
    for target, through in ((joined, other), (first, client)):
        eventually(lambda: through.call("MoveLeader", targetID=target).ok
                   or succeed(through, "Status").leader == target, PATIENCE, "the transfer")
    for number in range(30):
        succeed(other, "Put", key=f"key{number}")
    succeed(client, "Range", key="key")


ROLES = {"alone": alone, "follower": follower}


@pytest.fixture(scope="module", params=ROLES)
def traced(request, tmp_path_factory):
    """The role, the calls, and a function that checks calls."""
    directory = tmp_path_factory.mktemp("traced").resolve()
    path = directory / "trace"
    with contextlib.ExitStack() as stack:
        member = stack.enter_context(contextlib.closing(
            harness.Member("traced", directory=str(directory), flags=FLAGS)))
        member.wrapper = system_calls.tracer(path)
        client = stack.enter_context(Client(member.client))
        ROLES[request.param](member, client, stack)
        number = succeed(client, "Status").header.member_id
        assert member.terminate(PATIENCE) == 0
    eventually(lambda: re.search(rf"^{member.pid} +\+\+\+ exited", path.read_text(), re.M), PATIENCE,
               "the end of the trace")
    yield (request.param, system_calls.parse(path.read_text()),
           lambda calls: Trace(calls, member.data_dir, number))
    shutil.rmtree(member.data_dir)


def test_order(traced):
    role, calls, check = traced
    trace = check(calls)
    print(trace.checked)
    assert not trace.broken
    assert set(NEED_FDATASYNC[role] + NEED_FSYNC[role]) <= set(trace.checked)


@pytest.mark.parametrize("name, rules", [("fdatasync", NEED_FDATASYNC), ("fsync", NEED_FSYNC)],
                         ids=["fdatasync", "fsync"])
def test_missing_fsync_is_noticed(traced, name, rules):
    role, calls, check = traced
    assert set(rules[role]) <= set(check([call for call in calls if call.name != name]).broken)


def test_fsync_that_is_not_awaited_is_noticed(traced):
    """Each fsync begins in time, but ends with the trace."""
    role, calls, check = traced
    late = [dataclasses.replace(call, ended=calls[-1].ended) if call.name == "fdatasync" else call
            for call in calls]
    assert set(NEED_FDATASYNC[role]) <= set(check(late).broken)


def test_record_before_its_file_is_noticed(traced):
    """The last snapshot file gets its name after its record has been written."""
    _, calls, check = traced
    record = [call for call in calls if any(kind == SNAPSHOT for kind, _ in records_of(call))][-1]
    rename = [call for call in calls if call.target.endswith(".snap")][-1]
    early = dataclasses.replace(record, began=rename.began - 0.5, ended=rename.began - 0.5)
    doctored = sorted((early if call is record else call for call in calls), key=lambda call: call.began)
    assert check(doctored).broken["snapshot file before its record"] == [early]
