"""The rows of features.py. To time another feature, add a line to TABLE.

A name begins with the interface. It ends with x100 for a hundred clients, and with 3m for three members; all other
rows have one client and one member. The rows of a scene share their members, and run in the order of the table. So a
row that changes the data comes after those that it would disturb."""

import dataclasses
import json

import feature_directories as directories
import feature_flows as flows
from feature_clients import calls, command, has, http, importer, load, one_call, replay, v2_put, v2_request
from feature_flows import after, gateway_request
from feature_inputs import KEYS_OF_TXN, Keys, document, scaled
from feature_sites import PASSWORD, Scene, grpc_proxy, tcp_gateway, users, v2_proxy
from v3load import LONG_SECONDS
from v3_cases import op_get, op_put, when


@dataclasses.dataclass
class Row:
    name: str
    measure: object
    # The round trips and fsyncs that one small request needs on one member.
    floor: tuple = None
    # For a feature that etcd lacks: a description, and the program and the measure that take etcd's place, if any.
    stand_in: tuple = None


READ, WRITE, PROXIED_READ, PROXIED_WRITE = (1, 0), (1, 1), (2, 0), (2, 1)

ALL = Keys("/services/", scaled(100_000, KEYS_OF_TXN))
MANY = Keys("/instances/", scaled(20_000, KEYS_OF_TXN))
# The user of the secure scene may write below /registry/.
SOME = Keys("/registry/", scaled(2000, KEYS_OF_TXN))
FEW = Keys("/routes/", scaled(100))
DOCUMENTS = Keys("/configuration/", 20, document)
LEASED = Keys("/sessions/", MANY.count, lease=1)
HISTORY = Keys("/history/", scaled(10_000))
NEW_ALL = Keys("/loaded/", ALL.count, is_fresh=True)
NEW_MANY = Keys("/batch/", scaled(10_000), is_fresh=True)
NEW_SOME = Keys("/queue/", scaled(2000), is_fresh=True)
NEW_FEW = Keys("/tasks/", scaled(500) + 1, is_fresh=True)
NEW_LEASED = dataclasses.replace(NEW_MANY, lease=2)
NEW_LOCKS = dataclasses.replace(NEW_FEW, lease=3)
FILES_1K, FILES_100K = Keys("/staging/", scaled(1000)), Keys("/production/", scaled(100_000))
YAML = Keys("/manifests/", 1, directories.yaml_document)
EVENTS, FEWER_EVENTS = scaled(50_000, KEYS_OF_TXN), scaled(20_000, KEYS_OF_TXN)
LEASES, USERS, WATCHES, POLLS = scaled(5000), scaled(100), scaled(1000), min(scaled(500), 900)
# The least size of a database with ALL.
DATABASE_BYTES = ALL.count * 200


def has_header(response):
    return response.header.revision > 0


def has_kvs(count):
    return lambda response: len(response.kvs) == count


def has_field(name):
    return lambda response: getattr(response, name)


def has_items(name, least):
    return lambda response: len(getattr(response, name)) >= least


def is_gone(site, keys, _):
    return site.count(keys) == 0


def puts(keys=SOME, **options):
    return calls("Put", lambda key, value: {"key": key, "value": value}, has_header, keys, **options)


def gets(keys=SOME, serializable=False, **options):
    return calls("Range", lambda key, _: {"key": key, "serializable": serializable}, has_kvs(1), keys, **options)


def ranges(keys, via=None, **fields):
    count = 0 if "count_only" in fields else min(fields.get("limit", keys.count), keys.count)
    field = {"VALUE": "value", "MOD": "mod_revision"}.get(fields.get("sort_target"), "key")

    def expect(response):
        order = [getattr(kv, field) for kv in response.kvs]
        return (len(order), response.count) == (count, keys.count) and order == sorted(
            order, reverse=fields.get("sort_order") == "DESCEND")
    return calls("Range", {**keys.range, **fields}, expect, keys, via=via)


def txns(keys=SOME, **options):
    return calls("Txn", lambda key, value: {
        "compare": [when(key, "VALUE", value=value)], "success": [op_put(key, value)], "failure": [op_get(key)]},
        has_field("succeeded"), keys, **options)


def json_puts(keys=SOME, **options):
    return http(lambda key, value: gateway_request("Put", {"key": key, "value": value}), has('"revision"'), keys,
                **options)


def json_gets(keys=SOME, **options):
    return http(lambda key, _: gateway_request("Range", {"key": key}), has('"value"'), keys, **options)


def json_ranges(keys):
    return http(gateway_request("Range", keys.range), has('"value"', keys.count), keys)


def v2_puts(keys=SOME, **options):
    return http(v2_put, has('"action":"set"'), keys, **options)


def v2_gets(keys=SOME, query="", **options):
    return http(lambda key, _: v2_request("GET", key, query), has('"value":'), keys, **options)


def v2_refreshes(**options):
    return http(lambda key, _: v2_request("PUT", key, refresh="true", prevExist="true", ttl=LONG_SECONDS),
                has('"action":"update"'), SOME, **options)


def v2_lists(keys, query="", **options):
    return http(v2_request("GET", keys.prefix, f"?recursive=true{query}"), has('"value":', keys.count), keys, **options)


def ctl_list(keys, flags, mark=None):
    return command(f"etcdctl get --prefix {{prefix}} {flags}", has(mark or keys.prefix, keys.count), keys)


def floor_of_import(keys):
    return "the quick client loads the same keys", "ours", load(dataclasses.replace(keys, prefix="/floor/"))


def export_row(name, keys):
    return Row(name, directories.exports(keys, directories.ctl_export), stand_in=(
        "Python reads the keys and writes the files", "ours", directories.exports(keys, directories.plain_export)))


def import_row(name, keys):
    keys = dataclasses.replace(keys, is_fresh=True)
    return Row(name, directories.imports(keys, directories.ctl_import), stand_in=(
        "Python reads the files and writes the keys", "ours", directories.imports(keys, directories.plain_import)))


def diff_row(name, keys):
    return Row(name, directories.diffs(keys, directories.ctl_diff), stand_in=(
        "Python reads both, and runs git diff", "ours", directories.diffs(keys, directories.plain_diff)))


TABLE = {
    Scene("many keys"): [
        Row("grpc-range-all", ranges(ALL)),
        Row("grpc-range-keys-only", ranges(ALL, keys_only=True)),
        Row("grpc-range-count-only", ranges(ALL, count_only=True)),
        Row("grpc-range-limit", ranges(ALL, limit=500)),
        Row("grpc-range-by-value", ranges(ALL, sort_target="VALUE", sort_order="ASCEND")),
        Row("grpc-range-by-mod", ranges(ALL, sort_target="MOD", sort_order="DESCEND")),
        Row("grpc-range-newest-10", ranges(ALL, sort_target="MOD", sort_order="DESCEND", limit=10)),
        Row("grpc-hash", calls("Hash", {}, has_field("hash"), ALL)),
        Row("grpc-hashkv", calls("HashKV", {}, has_field("hash"), ALL)),
        Row("grpc-watch-replay", replay(ALL, EVENTS)),
        Row("proxy-watch-replay", replay(ALL, EVENTS, grpc_proxy)),
        Row("json-watch-replay", flows.gateway_replay(ALL, FEWER_EVENTS)),
        Row("ctl-watch-replay", flows.command_replay(ALL, FEWER_EVENTS)),
        Row("ctl-get-all", ctl_list(ALL, "")),
        Row("ctl-get-all-hex", ctl_list(ALL, "--hex", "".join(f"\\x{byte:02x}" for byte in ALL.prefix.encode()))),
        Row("ctl-get-all-json", ctl_list(ALL, "-w json", '"key":')),
        Row("ctl-get-all-protobuf", ctl_list(ALL, "-w protobuf")),
        Row("ctl-get-all-fields", ctl_list(ALL, "-w fields")),
        Row("ctl-export", command("etcdctl export --prefix {prefix}", has(ALL.prefix, ALL.count), ALL),
            stand_in=("etcd's get -w json", "etcd", ctl_list(ALL, "-w json", '"key":'))),
        Row("ctl-snapshot-save", command("etcdctl snapshot save {output}", has("saved"), ALL, DATABASE_BYTES)),
        Row("utl-snapshot-status", command(
            "etcdutl snapshot status -w json {file}", lambda output: json.loads(output)["totalKey"] >= ALL.count, ALL,
            file=flows.saved_snapshot)),
        Row("utl-snapshot-restore", command(
            "etcdutl snapshot restore {file} --data-dir {output}", lambda _: True, ALL, DATABASE_BYTES,
            file=flows.saved_snapshot)),
        Row("diagnose", command("etcd-swift diagnose", has("a linearizable read succeeds"), ALL),
            stand_in=("etcd has no such command", None, None)),
        Row("ctl-top", command("etcdctl top", has("Largest prefixes"), ALL),
            stand_in=("etcd's get -w json", "etcd", ctl_list(ALL, "-w json", '"key":'))),
        Row("grpc-defragment", one_call(
            "Defragment", lambda *_: {}, lambda site, keys, _: site.count(keys) == keys.count, ALL)),
        Row("start-many-keys", flows.restart(ALL)),
    ],
    Scene("small requests"): [
        Row("start", flows.restart(FEW)),
        Row("http-health", http("/health", has('"health":"true"')), READ),
        Row("http-version", http("/version", has('"etcdserver"')), READ),
        Row("http-metrics", http("/metrics", has("\netcd_server_has_leader 1"))),
        Row("grpc-status", calls("Status", {}, has_field("leader")), READ),
        Row("grpc-member-list", calls("MemberList", {}, has_items("members", 1)), READ),
        Row("grpc-get", gets(), READ),
        Row("grpc-get-x100", gets(clients=100)),
        Row("grpc-get-document", gets(DOCUMENTS)),
        Row("grpc-range-few", ranges(FEW)),
        Row("grpc-range-documents", ranges(DOCUMENTS)),
        Row("json-get", json_gets(), READ),
        Row("json-get-x100", json_gets(clients=100)),
        Row("json-get-document", json_gets(DOCUMENTS)),
        Row("json-range-few", json_ranges(FEW)),
        Row("json-range-many", json_ranges(MANY)),
        Row("proxy-get", gets(via=grpc_proxy), PROXIED_READ),
        Row("proxy-get-cached-x100", gets(FEW, serializable=True, clients=100, via=grpc_proxy)),
        Row("proxy-range-many", ranges(MANY, grpc_proxy)),
        Row("tcp-gateway-get", gets(via=tcp_gateway), PROXIED_READ),
        Row("tcp-gateway-range-many", ranges(MANY, tcp_gateway)),
        Row("ctl-get", command("etcdctl get {key}", has('"service"'), SOME)),
        Row("ctl-member-list", command("etcdctl member list", has("started"))),
        Row("ctl-clients", command("etcdctl clients", has("USER AGENT")),
            stand_in=("etcd has no such command", None, None)),
        Row("ctl-endpoint-status", command("etcdctl endpoint status -w json", has('"dbSize"'))),
        Row("ctl-make-mirror", flows.mirror(SOME)),
        Row("ctl-put", command("etcdctl put {key} {value}", has("OK"), SOME)),
        Row("ctl-lock", command("etcdctl lock /lock echo locked", has("locked"))),
        Row("grpc-range-old-revision", flows.past_range(HISTORY)),
        Row("grpc-put", puts(), WRITE),
        Row("grpc-put-x100", puts(clients=100)),
        Row("grpc-txn", txns(), WRITE),
        Row("grpc-txn-x100", txns(clients=100)),
        Row("grpc-watch-put", puts(watches=[SOME.range]), WRITE),
        Row("grpc-watch-fan-out", puts(watches=[SOME.range] * WATCHES, events=WATCHES)),
        Row("grpc-watch-create", flows.watch_creation(HISTORY)),
        Row("json-put", json_puts(), WRITE),
        Row("json-put-x100", json_puts(clients=100)),
        Row("proxy-put", puts(via=grpc_proxy), PROXIED_WRITE),
        Row("proxy-put-x100", puts(clients=100, via=grpc_proxy)),
        Row("tcp-gateway-put-x100", puts(clients=100, via=tcp_gateway)),
        Row("grpc-put-document", puts(DOCUMENTS)),
        Row("json-put-document", json_puts(DOCUMENTS)),
    ],
    Scene("bulk"): [
        Row("grpc-compact", one_call("Compact", flows.compaction, flows.is_compacted, HISTORY)),
        Row("grpc-delete", calls("DeleteRange", lambda key, _: {"key": key}, has_field("deleted"), NEW_FEW), WRITE),
        Row("grpc-delete-prefix", one_call("DeleteRange", lambda _, keys: keys.range, is_gone, NEW_MANY)),
        Row("ctl-import", importer(NEW_MANY), stand_in=floor_of_import(NEW_MANY)),
        Row("grpc-bulk-load", load(NEW_ALL)),
    ],
    Scene("directories"): [
        diff_row("ctl-diff-1mb", YAML),
        diff_row("ctl-diff-dir-1k", FILES_1K),
        export_row("ctl-export-dir-1k", FILES_1K),
        import_row("ctl-import-dir-1k", FILES_1K),
        diff_row("ctl-diff-dir-100k", FILES_100K),
        export_row("ctl-export-dir-100k", FILES_100K),
        import_row("ctl-import-dir-100k", FILES_100K),
    ],
    Scene("leases"): [
        Row("grpc-lease-ttl", calls("LeaseTimeToLive", {"ID": 1}, has_field("grantedTTL"), LEASED), READ),
        Row("grpc-lease-ttl-keys", calls(
            "LeaseTimeToLive", {"ID": 1, "keys": True}, has_items("keys", LEASED.count), LEASED)),
        Row("grpc-lease-keep-alive", calls("LeaseKeepAlive", {"ID": 1}, has_field("TTL"), LEASED), READ),
        Row("grpc-lease-list", after(flows.leases, calls("LeaseLeases", {}, has_items("leases", LEASES)), LEASES)),
        Row("grpc-lock", calls("Lock", lambda key, _: {"name": key, "lease": 3}, has_field("key"), NEW_LOCKS), WRITE),
        Row("grpc-lease-revoke-keys", one_call("LeaseRevoke", lambda _, keys: {"ID": keys.lease}, is_gone, NEW_LEASED)),
        Row("grpc-lease-grant", calls("LeaseGrant", {"TTL": LONG_SECONDS}, has_field("ID")), WRITE),
        Row("grpc-lease-grant-x100", calls("LeaseGrant", {"TTL": LONG_SECONDS}, has_field("ID"), clients=100)),
    ],
    Scene("users"): [
        Row("grpc-user-list", after(users, calls("UserList", {}, has_items("users", USERS)), USERS)),
        Row("grpc-role-list", after(users, calls("RoleList", {}, has_items("roles", USERS)), USERS)),
        Row("grpc-get-token-x100", after(users, gets(clients=100), USERS)),
        Row("grpc-authenticate-first", after(users, flows.first_authentications, USERS)),
        Row("grpc-authenticate-again", after(users, calls(
            "Authenticate", {"name": "root", "password": PASSWORD}, has_field("token")), USERS)),
    ],
    Scene("mTLS", size=3, is_secure=True): [
        Row("grpc-get-mtls-3m", gets(), READ),
        Row("grpc-put-mtls-3m", puts(), WRITE),
    ],
    Scene("v2", is_v2=True): [
        Row("v2-members", http("/v2/members", has('"peerURLs"')), READ),
        Row("v2-stats-self", http("/v2/stats/self", has("StateLeader")), READ),
        Row("v2-stats-store", http("/v2/stats/store", has('"getsSuccess"')), READ),
        Row("v2-get", v2_gets(), READ),
        Row("v2-get-x100", v2_gets(clients=100)),
        Row("v2-get-document", v2_gets(DOCUMENTS)),
        Row("v2-list-few", v2_lists(FEW)),
        Row("v2-list-many", v2_lists(MANY)),
        Row("v2-list-many-sorted", v2_lists(MANY, "&sorted=true")),
        Row("v2-start-many-keys", flows.restart(MANY)),
        Row("v2-proxy-get-x100", v2_gets(clients=100, via=v2_proxy)),
        Row("v2-ctl-get", command("etcdctl get {key}", has('"service"'), SOME)),
        Row("v2-ctl-ls-r", command("etcdctl ls -r {prefix}", has("/node-", MANY.count), MANY)),
        Row("v2-ctl-set", command("etcdctl set {key} {value}", has('"service"'), SOME)),
        Row("v2-wait-past", flows.v2_past_event, READ),
        Row("v2-wait-fan-out", flows.v2_long_polls(SOME, POLLS)),
        Row("v2-put", v2_puts(), WRITE),
        Row("v2-put-x100", v2_puts(clients=100)),
        Row("v2-refresh", v2_refreshes(), WRITE),
        Row("v2-refresh-x100", v2_refreshes(clients=100)),
        Row("v2-compare-and-swap", http(lambda key, value: v2_request("PUT", key, value=value, prevValue=value),
                                        has("compareAndSwap"), SOME), WRITE),
        Row("v2-proxy-put", v2_puts(via=v2_proxy), PROXIED_WRITE),
        Row("v2-post", http(lambda _, value: v2_request("POST", "/jobs", value=value), has('"create"'), SOME), WRITE),
        Row("v2-delete", http(lambda key, _: v2_request("DELETE", key), has('"delete"'), NEW_FEW), WRITE),
        Row("v2-delete-directory", flows.v2_delete_directory(NEW_SOME)),
        Row("v2-ctl-import", importer(NEW_SOME, "--v2"), stand_in=floor_of_import(NEW_SOME)),
        Row("v2-put-document", v2_puts(DOCUMENTS)),
    ],
    Scene("v2 cluster", size=3, is_v2=True): [
        Row("v2-stats-leader-3m", http("/v2/stats/leader", has('"followers"'))),
        Row("v2-get-3m", v2_gets()),
        Row("v2-get-x100-3m", v2_gets(clients=100)),
        Row("v2-get-quorum-x100-3m", v2_gets(query="?quorum=true", clients=100)),
        Row("v2-put-3m", v2_puts(), WRITE),
        Row("v2-put-x100-3m", v2_puts(clients=100)),
        Row("v2-refresh-3m", v2_refreshes(), WRITE),
        Row("v2-refresh-x100-3m", v2_refreshes(clients=100)),
    ],
}
