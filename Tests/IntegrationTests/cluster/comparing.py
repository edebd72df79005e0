"""What the tests of the comparison share: all that a client can read from a member, and real differences in each part
of the data."""

import functools
import json
import pathlib
import re
import struct
import urllib.parse

import harness
import releases
from auth_tools import CHEAP
from corruption import SECONDS, paths, wait_for_log
from v3_client import Client, done
from v3_messages import METHODS

AGREES = "the keys agree with those of the majority"
FOUND = "found data inconsistency"
REFUSAL = "the data of this member differs from the majority"
OURS = releases.OURS[0]
SNAPSHOT_COUNT = 20
FLAGS = [*CHEAP, f"--snapshot-count={SNAPSHOT_COUNT}"]
OFTEN = "--compare-interval=500ms"


def run_as(release, member, *flags):
    """Configures a stopped member. It serves the v2 API if its release has one."""
    release.run_by(member).has_v2 = harness.has_v2(release.etcd)
    member.flags = [*FLAGS, *([OFTEN] if release.is_ours else []), *flags]
    return member


def cluster_of(release, size=3):
    cluster = release.cluster(size)
    for member in cluster.members:
        run_as(release, member)
    return cluster


def call(member, method, fields=None, **more):
    """Retries the call until it succeeds, because the leader may change at any time."""
    with Client(member.client) as client:
        def attempt():
            answer = client.call(method, fields, **more)
            assert REFUSAL not in answer.message, f"{member.name} refuses {method}"
            return answer.ok and answer
        return harness.eventually(attempt, SECONDS, f"{method} on {member.name}")


def restart(member, release):
    """The write keeps etcd 3.4 from applying entries again (ApplyHistory.md), as `migrate` does."""
    call(member, "Put", key="restart")
    member.terminate()
    run_as(release, member).start().wait_ready()


def save_snapshots(members):
    """Returns when each member has a snapshot with all earlier entries."""
    index = call(members[0], "Status").raftIndex

    def has_saved(member):
        files = pathlib.Path(member.data_dir).glob("member/snap/*.snap")
        return any(int(path.stem.partition("-")[2], 16) > index for path in files)
    harness.eventually(lambda: call(members[0], "Put", key="filler") and all(map(has_saved, members)), SECONDS,
                       "snapshots", 0)


def metrics(member):
    return member.request("GET", "/metrics").body.decode()


def findings(member):
    """Returns the fields of each log message about a difference."""
    return [json.loads(line) for line in member.current_log().split("\n")[:-1] if FOUND in line]


def assert_no_difference(members):
    """Waits for a comparison that has begun after this call, on each member that runs our program."""
    ours = [member for member in members if not harness.is_go(member.binary)]
    wanted = {member: member.current_log().count(AGREES) + 2 for member in ours}

    def has_compared():
        found = {member.name: findings(member)[-1] for member in ours if findings(member)}
        assert not found, found
        return all(member.current_log().count(AGREES) >= count for member, count in wanted.items())
    harness.eventually(has_compared, SECONDS, "a comparison", 0.2)


def reported_parts(member):
    """Returns the pairs of a member's ID and a part that the metrics name."""
    return set(re.findall(r'(?m)^etcd_swift_part_mismatch{member_id="(\w+)",part="([\w ]+)"} 1$', metrics(member)))


# Names with any bytes. Python's protobuf library accepts only UTF-8 in a string, whereas etcd's accepts all.


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def message(*values):
    """Encodes the fields 1, 2 and so on, which are bytes or numbers. None omits a field."""
    return b"".join(bytes([number << 3]) + varint(value) if isinstance(value, int) else
                    bytes([number << 3 | 2]) + varint(len(value)) + value
                    for number, value in enumerate(values, 1) if value is not None)


def read_varint(data, offset):
    end = next(index for index in range(offset, len(data)) if data[index] < 128) + 1
    return sum((byte & 127) << 7 * place for place, byte in enumerate(data[offset:end])), end


def listed(client, method, *values):
    """Returns the items of the list that follows the header of a response."""
    answer = client.raw(METHODS[method].path, message(*values))
    assert answer.ok, (method, values, answer)
    items, offset = [], 0
    while offset < len(answer.raw):
        length, start = read_varint(answer.raw, offset + 1)
        offset = start + length
        items.append(answer.raw[start:offset])
    return items[1:]


def v2_request(member, method, path, query="", **fields):
    return member.request(method, f"/v2/keys{urllib.parse.quote(path)}{query}", form=fields or None)


def v2_nodes(member):
    """Returns the nodes by their paths, without those that a snapshot of etcd renames."""
    answer = member.get("/", "?recursive=true&quorum=true")
    assert answer.status == 200, answer
    found, nodes = {"index": answer.header("X-Etcd-Index")}, answer.json()["node"].get("nodes", [])
    for node in nodes:
        if "\ufffd" not in node["key"]:
            nodes += node.pop("nodes", [])
            found[node["key"]] = {name: value for name, value in node.items() if name != "ttl"}
    return found


@functools.cache
def sorts_as_we_do(release):
    """Go has changed its sort in 1.19, which decides the order of a role's permissions."""
    return int(re.search(r"go1\.(\d+)", harness.run([release.etcd, "--version"]).stdout)[1]) >= 19


def answers(member, *, has_v2, order=list):
    """Returns what clients can read while authentication is disabled. `order` is applied to the permissions."""
    keys = call(member, "Range", key="\0", range_end="\0")
    with Client(member.client) as client:
        return {
            "revision": keys.header.revision,
            "keys": [each.SerializeToString() for each in keys.kvs],
            "users": {name: listed(client, "UserGet", name) for name in listed(client, "UserList")},
            "roles": {name: order(listed(client, "RoleGet", name)) for name in listed(client, "RoleList")},
            "auth revision": re.search(r"(?m)^etcd_debugging_auth_revision (\d+)", metrics(member))[1],
            "leases": sorted(each.ID for each in done(client.call("LeaseLeases")).leases),
            "v2 keys": has_v2 and v2_nodes(member),
        }


def assert_same(members, **options):
    """Asserts that all members give the same answers, and that no comparison says otherwise."""
    first = answers(members[0], **options)
    for member in members[1:]:
        for part, found in answers(member, **options).items():
            assert found == first[part], f"{member.name} and {members[0].name} have different {part}"
    assert_no_difference(members)
    return first


# Real differences

LEASE, OTHER_LEASE = 0x1234, 0x1122334455667788
ROOT = ("root", "p")
# For each difference: the part in which it is reported, and the bytes before and after.
PLANTS = {
    "value": ("keys", b"planted value", b"qlanted value"),
    "switch": ("authentication", b"authEnabled\0", b"authEnabled\1"),
    "auth revision": ("auth revision", None, None),
    "permission": ("users", b"planted range", b"qlanted range"),
    "permission type": ("users", message(2, b"planted range"), message(1, b"planted range")),
    "role of a user": ("users", b"\x1a\x06role-a", b"\x1a\x06role-b"),
    "lease": ("leases", message(OTHER_LEASE), message(OTHER_LEASE + 1)),
    "v2 value": ("v2 keys", b"planted text", b"qlanted text"),
    "v2 value beyond ASCII": ("v2 keys", "北京".encode(), "南京".encode()),
    "v2 name beyond ASCII": ("v2 keys", "münchen".encode(), "mönchen".encode()),
}


def prepare(cluster, has_auth=False):
    """Lets a new cluster of etcd write what `plant` changes, and stops it. etcd's database has no checksums."""
    first = cluster.start().members[0]
    call(first, "Put", key="key", value="planted value")
    for lease in (LEASE, OTHER_LEASE):
        call(first, "LeaseGrant", ID=lease, TTL=3600)
    for role in ("root", "role-a", "role-b"):
        call(first, "RoleAdd", name=role)
    for user, role in [("root", "root"), ("u", "role-a")]:
        call(first, "UserAdd", name=user, password="p")
        call(first, "UserGrantRole", user=user, role=role)
    call(first, "RoleGrantPermission", name="role-a", perm={"permType": "READWRITE", "key": "planted range"})
    # The database has the switch only once it has changed.
    call(first, "AuthEnable")
    call(first, "AuthDisable", metadata=as_root(first))
    if first.has_v2:
        for path, value in {"/key": "planted text", "/city": "北京", "/münchen": "1"}.items():
            assert first.put(path, value).status == 201
    save_snapshots(cluster.members)
    if has_auth:
        call(first, "AuthEnable")
    call(first, "Put", key="last", metadata=as_root(first) if has_auth else ())
    for member in cluster.members:
        call(member, "Range", key="last", metadata=as_root(member) if has_auth else ())
    cluster.auth_revision = int(re.search(r"(?m)^etcd_debugging_auth_revision (\d+)", metrics(first))[1])
    # After a change of the leader, a stopped member would lack an entry, and get a copy of a peer's database.
    leader = cluster.leader()
    for member in cluster.followers():
        member.terminate()
    leader.terminate()
    return cluster


def as_root(member):
    return [("token", call(member, "Authenticate", name=ROOT[0], password=ROOT[1]).token)]


def crc32c(data):
    crc = 0xffffffff
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82f63b78 * (crc & 1)
    return crc ^ 0xffffffff


def plant(cluster, member, name):
    """Changes the files of a member of a prepared cluster, and returns the part that now differs."""
    part, old, new = PLANTS[name]
    if part == "auth revision":
        # With a higher revision, the member would drop the writes of its peers, and have other keys, too.
        old, new = (b"authRevision" + struct.pack(">Q", cluster.auth_revision - step) for step in (0, 1))
    is_v2 = part == "v2 keys"
    path = max(pathlib.Path(member.data_dir).glob("member/snap/*.snap")) if is_v2 else paths(member, "database")[0]
    assert old in (content := path.read_bytes())
    content = content.replace(old, new)
    if part == "leases":
        content = content.replace(*(struct.pack(">Q", OTHER_LEASE + step) for step in (0, 1)))
    if is_v2:
        # The file has two fields: a checksum, and the snapshot.
        snapshot = content[read_varint(content, read_varint(content, 1)[1] + 1)[1]:]
        content = message(crc32c(snapshot), snapshot)
    path.write_bytes(content)
    return part


def start_ours(cluster, *flags):
    for member in cluster.members:
        run_as(OURS, member, *flags).start()
    for member in cluster.members:
        wait_for_log(member, "ready to serve client requests")
    return cluster.members


def wait_for_report(members, wrong):
    """Waits until each member reports exactly these differences. `wrong` has the member for each part."""
    ids = {member: re.search(r'(?m)^etcd_server_id{server_id="(\w+)"', metrics(member))[1] for member in wrong.values()}
    for member in members:
        harness.eventually(lambda: reported_parts(member) == {(ids[each], part) for part, each in wrong.items()},
                           SECONDS, f"the metrics of {member.name}", 0.2)
        harness.eventually(lambda: {each["part"]: each["members"] for each in findings(member)} == {
            part: each.name for part, each in wrong.items()}, SECONDS, f"the log of {member.name}", 0.2)
