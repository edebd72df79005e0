"""Our Swift messages and the tests' schema (support/v3_messages.py) are written by hand. Both must agree with the
descriptors that etcd's executable contains. All three become sets of lines such as these:

    mvccpb.Event                                 a message or an enum
    mvccpb.Event 2 kv mvccpb.KeyValue            a field
    mvccpb.Event.EventType 1 DELETE              a value of an enum
    v3lockpb.Lock Lock unary REQUEST RESPONSE    a method
"""

import functools
import pathlib
import re
import zlib

import pytest
from google.protobuf import descriptor_pb2

import harness
import releases
import swift_schema
import v3_messages

pytestmark = [pytest.mark.smoke, pytest.mark.parametrize("release", releases.GO[1:], ids=str)]

API_PACKAGES = ["etcdserverpb", "mvccpb", "authpb", "v3lockpb", "v3electionpb", "grpc.health.v1"]
PACKAGES = [*API_PACKAGES, "leasepb", "membershippb", "raftpb", "snappb", "walpb"]
FIELD = descriptor_pb2.FieldDescriptorProto

# The lines that these releases have added. With an earlier release, they stand in for its definitions.
ADDED = {
    "3.6": """
        etcdserverpb.DowngradeInfo
        etcdserverpb.DowngradeInfo 1 enabled bool
        etcdserverpb.DowngradeInfo 2 targetVersion string
        etcdserverpb.DowngradeVersionTestRequest
        etcdserverpb.DowngradeVersionTestRequest 1 ver string
        etcdserverpb.HashKVResponse 4 hash_revision int64
        etcdserverpb.SnapshotResponse 4 version string
        etcdserverpb.StatusResponse 11 storageVersion string
        etcdserverpb.StatusResponse 12 dbSizeQuota int64
        etcdserverpb.StatusResponse 13 downgradeInfo etcdserverpb.DowngradeInfo
        raftpb.Message 13 vote uint64
        raftpb.MessageType 19 MsgStorageAppend
        raftpb.MessageType 20 MsgStorageAppendResp
        raftpb.MessageType 21 MsgStorageApply
        raftpb.MessageType 22 MsgStorageApplyResp
        raftpb.MessageType 23 MsgForgetLeader""",
    "3.7": """
        etcdserverpb.KV RangeStream server etcdserverpb.RangeRequest etcdserverpb.RangeStreamResponse
        etcdserverpb.RangeStreamResponse
        etcdserverpb.RangeStreamResponse 1 range_response etcdserverpb.RangeResponse
        grpc.health.v1.Health List unary grpc.health.v1.HealthListRequest grpc.health.v1.HealthListResponse
        grpc.health.v1.HealthListRequest
        grpc.health.v1.HealthListResponse
        grpc.health.v1.HealthListResponse 1 statuses repeated grpc.health.v1.HealthListResponse.StatusesEntry
        grpc.health.v1.HealthListResponse.StatusesEntry
        grpc.health.v1.HealthListResponse.StatusesEntry 1 key string
        grpc.health.v1.HealthListResponse.StatusesEntry 2 value grpc.health.v1.HealthCheckResponse"""}
# In the following lists, an entry stands for all lines that begin with its words.
OURS_ONLY = [
    "etcdswift.LeaseTimes", "etcdswift.LeaseTimes.Remaining", "etcdswift.LeaseTimesRequest", "etcdswift.RenewalBatch",
    "etcdswift.RevisionTime", "etcdswift.RevisionTimes", "ArchiveSegment", "V2KeysEntry", "V2KeysHeader",
    "V2Change", "SavedV2Keys", "V2Outages", "OutageFile", "etcdswift.UserNotice",
    *(f"etcdswift.{name}" for name in (
        "Author StampBlock StampBlock.Change UsageRequest TopRequest Load UsedKeys Renewal ClientName ClientUsage "
        "KeyUsage SilentMember UsageReport KeySize KeySizes LeaseSearch OwnedLeases OwnedLeases.Lease").split()),
    # Only our own heartbeats have this field, and etcd skips it.
    "raftpb.Message 1001",
    # Only our own Raft entries have these fields, and etcd skips them.
    "etcdserverpb.AlarmRequest 1001 lacks_memory", "etcdserverpb.RequestHeader 1001", "etcdserverpb.RequestHeader 1002",
    "etcdserverpb.RequestHeader 1003",
    # These read or carry the messages of other types.
    "EntryPayload", "LongBytes", "MessageReader", "bytes"]
ETCD_ONLY = [
    # etcd neither sends nor stores these.
    "etcdserverpb.EmptyResponse", "membershippb.Member", "membershippb.RaftAttributes", "raftpb.Message 14",
    # Only etcd's own tests propose this request.
    "etcdserverpb.InternalRaftRequest 9900"]
DELETED_IN_3_7 = ["etcdserverpb.Request", "etcdserverpb.InternalRaftRequest 2"]
NOT_IN_THE_API = ["etcdserverpb.InternalAuthenticateRequest", "etcdserverpb.InternalRaftRequest",
                  "etcdserverpb.Metadata", "etcdserverpb.Request", "etcdserverpb.RequestHeader"]


def descriptors(program):
    """Yields the FileDescriptorProtos in a Go program. Older generators of Go code compress them."""
    data = pathlib.Path(program).read_bytes()
    for match in re.finditer(b"\x1f\x8b\x08\0\0\0\0\0\x02\xff", data):
        yield zlib.decompressobj(wbits=31).decompress(data[match.start():match.start() + 65536])
    for match in re.finditer(rb"(?s)\.proto\x12.(%b)[\x1a\x22]" % "|".join(PACKAGES).encode(), data):
        # Nothing marks the end. The package (field 2) is followed by imports, messages, enums and services (3 to 6).
        start = end = match.start() + len(".proto")
        while data[end] in b"\x12\x1a\x22\x2a\x32":
            length = re.match(rb"[\x80-\xff]*[\x00-\x7f]", data[end + 1:end + 6])[0]
            end += 1 + len(length) + sum((byte & 0x7f) << 7 * place for place, byte in enumerate(length))
        yield data[start:end]


def lines_of(scope, messages, enums):
    for enum in enums:
        yield f"{scope}.{enum.name}"
        yield from (f"{scope}.{enum.name} {value.number} {value.name}" for value in enum.value)
    for message in messages:
        yield (name := f"{scope}.{message.name}")
        yield from lines_of(name, message.nested_type, message.enum_type)
        for field in message.field:
            label = "repeated " * (field.label == FIELD.LABEL_REPEATED) + "oneof " * field.HasField("oneof_index")
            kind = field.type_name[1:] or FIELD.Type.Name(field.type).removeprefix("TYPE_").lower()
            yield f"{name} {field.number} {field.name} {label}{kind}"


@functools.cache
def etcd_schema(release):
    """Returns the lines of etcd's messages, and those of its methods."""
    if not release.available:
        pytest.skip(f"needs etcd {release}")
    lines = {line.strip() for version, text in ADDED.items() if version > release.name
             for line in text.strip().splitlines()}
    for file in map(descriptor_pb2.FileDescriptorProto.FromString, descriptors(release.etcd)):
        if file.package in PACKAGES:
            lines.update(lines_of(file.package, file.message_type, file.enum_type))
            lines.update(
                f"{file.package}.{service.name} {method.name} "
                f"{['unary', 'server', 'client', 'bidi'][method.server_streaming + 2 * method.client_streaming]} "
                f"{method.input_type[1:]} {method.output_type[1:]}"
                for service in file.service for method in service.method)
    methods = {line for line in lines if re.match(r"\S+ \D", line)}
    return lines - methods, methods


def without(entries, lines):
    return {line for line in lines if not f"{line} ".startswith(tuple(f"{entry} " for entry in entries))}


def assert_same(ours, theirs):
    differences = [f"only ours: {line}" for line in sorted(without(OURS_ONLY, ours - theirs))]
    differences += [f"only etcd: {line}" for line in sorted(without(ETCD_ONLY, theirs - ours))]
    assert not differences, "\n".join(differences)


def spelled_as_in_swift(lines):
    """The codecs of swift_schema.CODECS write no names, so only the meaning of a name must agree."""
    for line in lines:
        owner, *words = line.split()
        if words and owner in swift_schema.CODECS.values():
            words[1] = swift_schema.plain(re.sub("^(Msg|Entry|ConfChange(Transition)?)", "", words[1]))
            # Keys and values of the v2 API need not be UTF-8.
            words[2:] = ["bytes" if word == "string" else word for word in words[2:]]
        # The types of WAL records are positive, so the encoding is the same.
        yield " ".join([owner, *words]).replace("walpb.Record 1 type int64", "walpb.Record 1 type uint64")


def test_swift_messages(release):
    messages, _ = etcd_schema(release)
    ours = swift_schema.Schema(swift_schema.sources(harness.ROOT)).lines
    assert_same(without(DELETED_IN_3_7, ours) if release.name >= "3.7" else ours, {*spelled_as_in_swift(messages)})


def test_schema_of_the_tests(release):
    messages, methods = etcd_schema(release)
    file = descriptor_pb2.FileDescriptorProto.FromString(v3_messages.MESSAGE["Event"].DESCRIPTOR.file.serialized_pb)
    lines = [*lines_of("v3", file.message_type, file.enum_type)] + [
        f"{method.path.split('/')[1]} {method.name} {method.kind} v3.{method.request.__name__} "
        f"v3.{method.response.__name__}" for method in v3_messages.METHODS.values()]
    # The tests have all messages in one package.
    api = {line for line in messages if line.startswith(tuple(API_PACKAGES))}
    full_names = {name.rpartition(".")[2]: name for name in api if name.rpartition(".")[0] in API_PACKAGES}
    ours = {re.sub(r"\bv3\.(\w+)", lambda name: full_names.get(name[1], name[0]), line) for line in lines}
    # The tests read only some fields of a Raft message, and its type as a number.
    raft = {line.replace("raftpb.MessageType", "uint64").replace("raftpb.Message", "v3.RaftMessage")
            for line in messages}
    assert_same(ours, without(NOT_IN_THE_API, api) | (raft & ours) | methods)
