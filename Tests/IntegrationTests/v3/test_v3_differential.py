"""Compares the v3 API of our member with etcd 3.5.1. Two members with equal IDs get the same valid and invalid
requests, over gRPC and through the JSON gateway. Codes, messages and all fields must be equal. All differences are
printed, not only the first."""

import base64
import concurrent.futures
import hashlib
import json
import urllib.parse

import pytest

import rawhttp
import v3_compare
import v3_known
import v3_reference
import v3_table_admin
import v3_table_kv
import v3_table_raw
import v3_table_streams
import v3_twins
import v3_wire
from v3_cases import Case
from v3_messages import METHODS
from v3_twins import Transcript, Twins, verdict

pytestmark = [pytest.mark.release("3.5"),
              pytest.mark.skipif(not v3_reference.HAVE35, reason=v3_reference.WHY35)]

TABLES = {"kv": v3_table_kv.CASES, **v3_table_admin.TABLES}


def check(found, total):
    text = verdict(v3_known.unknown(found), total)
    if text:
        pytest.fail(text, pytrace=False)


@pytest.mark.parametrize("through", [pytest.param("grpc", marks=pytest.mark.smoke), "gateway"])
@pytest.mark.parametrize("table", TABLES)
def test_same_responses(table, through):
    with Twins() as pair:
        found = pair.run(TABLES[table], through)
    check(found, len(TABLES[table]))


def test_same_streams():
    """Each script that names revisions gets a new pair of members. The other scripts share one pair, because so many
    startups would take minutes."""
    found = []

    def play(pair, name, script):
        theirs, ours = pool.map(lambda member: Transcript(pair, member).play(script), pair.members)
        lines = v3_compare.diff(theirs, ours)
        if lines:
            found.append(f"{name}:" + "".join(f"\n    {line}" for line in lines))
    with Twins() as shared, concurrent.futures.ThreadPoolExecutor() as pool:
        for name, script in v3_table_streams.SCRIPTS.items():
            if v3_table_streams.FILLED[0] in script:
                with Twins() as pair:
                    play(pair, name, script)
            else:
                shared.empty()
                play(shared, name, script)
    check(found, len(v3_table_streams.SCRIPTS))


# The gRPC library of etcd 3.5.1 handles these cases differently from later releases. Only the
# outcome must be the same: success or rejection.
LIBRARY = {
    "no slash", "one part", "only a slash", "gzip", "gzip announced, not used", "grpc-web", "GET",
    "PUT", "OPTIONS", "cut in the head", "cut in the message", "two messages", "message and rest",
    "timeout of nine digits", "timeout without unit", "timeout of nothing", "unknown unit",
    "no content type", "json content type", "upper-case content type",
}
# Later gRPC libraries reject these requests.
EITHER = {"two messages", "message and rest"}


def raw_lines(name, path, stream):
    """Returns what arrived on an HTTP/2 stream as lines, ignoring the order of headers, dates and revisions."""
    if name in LIBRARY:
        good = stream.field("grpc-status") == "0"
        return ["answered" if good and name not in EITHER else "refused or answered"
                if name in EITHER else "refused"]
    lines = []
    for title, fields in (("headers", stream.headers), ("trailers", stream.trailers)):
        for key, value in sorted(fields):
            value = urllib.parse.unquote(value) if key == "grpc-message" else value
            # An empty grpc-message is the same as none.
            if key not in ("date", "content-length") and (key, value) != ("grpc-message", ""):
                lines.append(f"{title} {key}: {v3_compare.tidy(value)}")
    method = next((m for m in METHODS.values() if m.path == path), None)
    for data in stream.messages():
        message = method.response.FromString(data)
        for holder, field in list(v3_compare.revisions_of(message)):
            holder.ClearField(field)
        for kv in getattr(message, "kvs", []):
            kv.ClearField("version")
        lines += v3_compare.text_of(message)
    if not stream.messages() and stream.data:
        lines.append(f"data {stream.data[:200]!r}")
    lines.append(f"ended {stream.ended} reset {stream.reset}")
    return lines


def test_same_raw_calls():
    """Requests that no library sends."""
    found = []
    with Twins() as pair:
        for name, (headers, body, end) in v3_table_raw.GRPC.items():
            path = dict(headers)[":path"]
            theirs, ours = (
                raw_lines(name, path, v3_wire.call(member.address, headers, body, 6, end)[0])
                for member in pair.members)
            lines = v3_compare.diff(theirs, ours)
            if lines:
                found.append(f"{name}:" + "".join(f"\n    {line}" for line in lines))
            assert all(member.alive() for member in pair.members), name
    check(found, len(v3_table_raw.GRPC))


def test_same_gateway_details():
    """Paths, methods, headers and JSON of all sorts."""
    found = []
    case = Case("Range")
    with Twins() as pair:
        for member in pair.members:
            pair.clients[member].put("g", "1")
        for name, (method, target, headers, body) in v3_table_raw.GATEWAY.items():
            theirs, ours = (v3_twins.send(member, target, body, headers, 6, method)
                            for member in pair.members)
            if name in v3_table_raw.WIDER:
                assert ours.status in (200, theirs.status), name
                continue
            lines = v3_compare.json_difference(case, theirs, ours)
            if lines:
                found.append(f"{name}:" + "".join(f"\n    {line}" for line in lines))
            assert all(member.alive() for member in pair.members), name
    check(found, len(v3_table_raw.GATEWAY))


def gateway_watch(pair, member):
    """Returns the lines of watches through the gateway: creation, events, a second watch in the same request, history,
    and cancellation by a compaction."""
    client = pair.clients[member]
    lines = []

    def open_wire(*objects):
        wire = rawhttp.Wire(member.address, 8)
        body = b"".join(json.dumps(one).encode() for one in objects)
        wire.send(rawhttp.encode("POST", "/v3/watch", [], body))
        head = wire.head()
        lines.extend([head.status_line, *(f"{name}: {value}" for name, value in head.headers
                                          if name != "Date")])
        return wire

    def key(text):
        return base64.b64encode(text.encode()).decode()
    with open_wire({"create_request": {"key": key("w")}}) as wire:
        lines.append(wire.chunk())
        client.put("w", "1")
        lines.append(wire.chunk())
        client.delete("w")
        lines.append(wire.chunk())
    objects = [{"create_request": {"key": key("w"), "watch_id": "3", "prev_kv": True}},
               {"create_request": {"key": key("x"), "watchId": "4"}}, {"progress_request": {}}]
    with open_wire(*objects) as wire:
        lines.extend(sorted(wire.chunk() for _ in range(3)))
        client.put("w", "2")
        lines.append(wire.chunk())
    with open_wire({"create_request": {"key": key("w"), "start_revision": "2"}}) as wire:
        lines.extend([wire.chunk(), wire.chunk()])
    client.call("Compact", revision=4)
    with open_wire({"create_request": {"key": key("w"), "start_revision": 2}}) as wire:
        lines.extend([wire.chunk(), wire.chunk()])
    with open_wire({"create_request": {"key": key("w"), "range_end": key("a")}}) as wire:
        lines.append(wire.chunk())
    return [str(line) for line in lines]


def gateway_others(pair, member):
    """Returns the lines of keep-alive and observe streams, and of stream errors."""
    client = pair.clients[member]
    client.grant(600, 10)
    lines = []
    answer = v3_twins.send(member, "/v3/lease/keepalive", b'{"ID":"10"}{"ID":"11"}', (), 8)
    lines += [answer.status_line, *map(str, answer.headers[:-1]), answer.body]
    client.call("Campaign", name="e", lease=10, value="v")
    with rawhttp.Wire(member.address, 8) as wire:
        wire.send(rawhttp.encode("POST", "/v3/election/observe", [], b'{"name":"ZQ=="}'))
        head = wire.head()
        lines += [head.status_line, wire.chunk()]
    with rawhttp.Wire(member.address, 8) as wire:
        wire.send(rawhttp.encode("POST", "/v3/maintenance/snapshot", [], b"{}"))
        head, blobs, text = wire.head(), [], b""
        while chunk := wire.chunk():
            text += chunk
        for line in text.splitlines():
            blobs.append(base64.b64decode(json.loads(line)["result"]["blob"]))
        image = b"".join(blobs[:-1])
        lines += [head.status_line, hashlib.sha256(image).digest() == blobs[-1]]
    return [str(line) for line in lines if "Date" not in str(line)]


@pytest.mark.parametrize("scenario", [gateway_watch, gateway_others])
@pytest.mark.smoke
def test_same_gateway_streams(scenario):
    with Twins() as pair:
        theirs, ours = (scenario(pair, member) for member in pair.members)
    lines = v3_compare.diff(theirs, ours)
    check(lines, len(theirs))
