"""Distributed tracing: the spans of our members beside those of etcd 3.7.5.

`test_tracing.py DIRECTORY` records the spans of the etcd in that directory."""

import json
import pathlib
import sys

if __name__ == "__main__":
    sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "support"))

import harness
import recordings
from trace_collector import KINDS, Collector, values
from v3_client import Client, done

RECORD = recordings.FOLDER / "3.7.5/traces.json"
FLAGS = ["--enable-distributed-tracing", "--distributed-tracing-instance-id=i1",
         "--distributed-tracing-address"]
# The client's span.
CALLER = "00f067aa0ba902b7"
RANGE = {"request_range": {"key": "a"}}
PUT = {"request_put": {"key": "t", "value": "1", "lease": 77}}
CALLS = {
    "put": ("Put", {"key": "a", "value": "1"}),
    "range": ("Range", {"key": "a"}),
    "range with options": ("Range", {
        "key": "a", "range_end": "z", "limit": 3, "revision": 2, "serializable": True,
        "keys_only": True}),
    "count": ("Range", {"key": "a", "range_end": "z", "count_only": True}),
    "grant": ("LeaseGrant", {"ID": 77, "TTL": 600}),
    "txn": ("Txn", {
        "compare": [{"key": "a", "target": "VERSION", "result": "EQUAL", "version": 1}],
        "success": [PUT, RANGE], "failure": [RANGE]}),
    "reading txn": ("Txn", {"success": [RANGE]}),
    "deleting txn": ("Txn", {"success": [{"request_delete_range": {"key": "d"}}]}),
    "nested txn": ("Txn", {"failure": [{"request_txn": {"success": [PUT]}}]}),
    "empty txn": ("Txn", {}),
    "delete": ("DeleteRange", {"key": "t", "range_end": "u"}),
    "compact": ("Compact", {"revision": 2, "physical": True}),
    "time to live": ("LeaseTimeToLive", {"ID": 77}),
    "leases": ("LeaseLeases", {}),
    "revoke": ("LeaseRevoke", {"ID": 77}),
    "status": ("Status", {}),
    "members": ("MemberList", {}),
    "alarms": ("Alarm", {}),
    "new role": ("RoleAdd", {"name": "r"}),
    "health": ("Health.Check", {}),
    "put without key": ("Put", {"key": ""}),
    "range without key": ("Range", {"key": ""}),
    "put with unknown lease": ("Put", {"key": "a", "lease": 5}),
    "compacted range": ("Range", {"key": "a", "revision": 1}),
    "future range": ("Range", {"key": "a", "revision": 999}),
    "txn with two puts of a key": ("Txn", {"success": [PUT, PUT]}),
    "txn with future range": ("Txn", {
        "success": [{"request_range": {"key": "a", "revision": 999}}]}),
    "unknown lease": ("LeaseRevoke", {"ID": 5}),
    "known role": ("RoleAdd", {"name": "r"}),
    "unknown member": ("MoveLeader", {"targetID": 5}),
}
STREAMS = {
    "watch": ("Watch", [{"create_request": {"key": "w", "prev_kv": True}},
                        {"create_request": {"key": "x", "range_end": "y"}},
                        {"create_request": {"key": "y", "range_end": "x"}},
                        {"cancel_request": {"watch_id": 1}}]),
    "keep alive": ("LeaseKeepAlive", [{"ID": 5}, {"ID": 6}]),
    "unimplemented": ("RangeStream", [{"key": "a", "sort_order": "DESCEND"}]),
}
NAMES = [*CALLS, *STREAMS, "range stream", "snapshot", "gateway", "not sampled", "unknown method"]


def context(name, flags="01"):
    """Returns a value of `traceparent` with the number of the name as the trace."""
    return f"00-{NAMES.index(name) + 1:032x}-{CALLER}-{flags}"


def metadata(name, flags="01"):
    return [("traceparent", context(name, flags))]


def play(member):
    with Client(member.client) as client:
        for name, (method, fields) in CALLS.items():
            client.call(method, fields, metadata=metadata(name))
        for name, (method, requests) in STREAMS.items():
            with client.stream(method, *requests, metadata=metadata(name)) as stream:
                for _ in requests:
                    stream.next()
        with client.stream("RangeStream", {"key": "a"}, metadata=metadata("range stream")) as all:
            assert all.end().ok
        with client.stream("Snapshot", {}, metadata=metadata("snapshot")) as image:
            assert image.end().ok
        done(client.call("Status", metadata=metadata("not sampled", "00")))
        client.raw("/etcdserverpb.KV/Other", b"", metadata=metadata("unknown method"))
        client.status()
    member.request("POST", "/v3/kv/put", json_body={"key": "YQ=="},
                   headers=[("Grpc-Metadata-Traceparent", context("gateway"))])


def described(member, collector):
    """Returns the spans of each trace, in the order of their beginnings."""
    names = {span.span_id: span.name for span in collector.spans}
    found = {}
    for span in sorted(collector.spans, key=lambda span: (span.start, -span.kind)):
        assert span.start <= span.end
        assert all(span.start <= event.time <= span.end for event in span.events)
        attributes = values(span.attributes)
        if span.kind == 2:
            assert attributes.pop("server.port") == member.address[1]
        found.setdefault(NAMES[int(span.trace_id.hex(), 16) - 1], []).append({
            "name": span.name, "kind": KINDS[span.kind], "flags": span.flags,
            "parent": "the client" if span.parent_span_id.hex() == CALLER
            else names[span.parent_span_id],
            "attributes": attributes, "events": [event.name for event in span.events],
            "status": [span.status.code, span.status.message]})
    return {name: found[name] for name in NAMES if name in found}


def record(binary=None):
    """Returns the spans of a member by the names of the calls, after the resource that they belong to."""
    collector = Collector()
    member = harness.single(binary, [*FLAGS, collector.address])
    try:
        play(member)
        # The last spans are sent when the member stops.
        member.terminate()
        assert len(collector.resources) <= 2, "one request for each span"
        return {"resource": collector.resources[0], **described(member, collector)}
    finally:
        member.close()
        collector.close()


def test_spans_are_those_of_etcd():
    expected, found = json.loads(RECORD.read_text()), record()
    for name, spans in expected.items():
        assert found.get(name) == spans, name
    assert list(found) == list(expected)


def test_spans_wait_for_the_collector(closing):
    port = harness.free_port()
    member = closing(harness.single(None, [
        *FLAGS, f"127.0.0.1:{port}", "--distributed-tracing-sampling-rate=1000000"]))
    with Client(member.client) as client:
        client.put("early")
        harness.eventually(lambda: "cannot send traces" in member.log(), 30, "an error in the log")
        collector = closing(Collector(port))
        harness.eventually(lambda: any(
            span.name == "put" and values(span.attributes)["key"] == "early"
            for span in collector.spans), 60, "the span of the put")
    [call] = [span for span in collector.spans if span.name == "etcdserverpb.KV/Put"]
    assert not call.parent_span_id
    # The member logs only the first error, and the recovery.
    assert member.log().count("cannot send traces") == 1
    harness.eventually(lambda: "sending traces again" in member.log(), 30, "the end of the error")
    sent = member.request("GET", "/metrics").body.decode()
    assert "\netcd_swift_trace_spans_dropped_total 0\n" in sent


if __name__ == "__main__":
    recorded = record(str(pathlib.Path(sys.argv[1]).resolve() / "etcd"))
    lines = [f"{json.dumps(name)}: {json.dumps(spans)}" for name, spans in recorded.items()]
    RECORD.write_text("{\n" + ",\n".join(lines) + "\n}\n")
