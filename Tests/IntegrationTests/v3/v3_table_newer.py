"""Requests that etcd 3.5 does not know or responds to differently. Releases since 3.6 are recorded;
see support/recordings.py."""

from v3_cases import case, delete, get, op_get, op_put, put, txn

# 100 keys in four revisions.
KEYS = [txn(success=[op_put(f"s/{number:03}", "v" * (number % 7))
                     for number in range(first, first + 25)]) for first in range(0, 100, 25)]
S = {"key": "s/", "range_end": "s0"}

NEWER = [
    case("Status"), put("a", "1"), put("a", "2"), put("a", "3"), delete("a"), put("a", "5"),
    get("a", sort_order=7), get("a", sort_order=-1), get("a", sort_target=9),
    get("a", sort_order="ASCEND", sort_target=5), txn(success=[op_get("a", sort_order=7)]),
    case("HashKV"), case("HashKV", revision=4),
    case("Compact", revision=4),
    txn(success=[op_put("b", "1"), op_get("a", revision=2)], note="nothing is applied"), get("b"),
    txn(success=[op_put("b", "1"), op_get("a", revision=1000)], note="nothing is applied"),
    get("b"), txn(success=[op_put("b", "1")], failure=[op_get("a", revision=2)]), get("b"),
    case("HashKV"), case("HashKV", revision=4), case("HashKV", revision=3),
    get("a", keys_only=True, range_end="b"), case("LeaseGrant", TTL=500, ID=5),
    put("leased", "1", lease=5),
    get("leased", keys_only=True),
    get("leased", keys_only=True, sort_order="ASCEND", sort_target="VALUE"),
    get("leased", keys_only=True, sort_order="ASCEND", sort_target="KEY"),
]

DOWNGRADE = [
    case("Status"), case("Downgrade"), case("Downgrade", version="3"),
    case("Downgrade", version="x.y"), case("Downgrade", version="3.6.0.1"),
    *[case("Downgrade", version=version)
      for version in ("2.7", "3.4", "3.5", "3.5.9", "3.6", "3.6.0", "3.6.99", "3.7", "3.8", "4.6")],
    *[case("Downgrade", action="ENABLE", version=version) for version in ("3.3", "3.8")],
    case("Downgrade", action="CANCEL"), case("Downgrade", action="CANCEL", version="3.6"),
    case("Downgrade", action=9, version="3.6"),
]

AUTH = [
    case("UserAdd", name="root", password="r"), case("UserGrantRole", user="root", role="root"),
    case("AuthEnable"), case("AuthStatus", note="without a token"), case("AuthDisable"),
    case("MemberList"), get("a"), put("a", "1"), case("Status"), case("Alarm"), case("HashKV"),
    case("Downgrade", version="3.6"), case("LeaseLeases"), case("LeaseTimeToLive", ID=1),
    case("UserList"), case("Defragment"), case("Authenticate", name="root", password="x"),
]

TABLES = {"newer": NEWER, "downgrade": DOWNGRADE, "auth enabled": AUTH}


def streamed(**fields):
    """Returns everything that a RangeStream sends."""
    return [*KEYS, ("open", "RangeStream", ({**S, **fields},), ()), ("all",)]


SCRIPTS = {
    "stream": streamed(), "stream of one key": streamed(key="s/001", range_end=b""),
    "stream of nothing": streamed(key="x"), "stream without a key": streamed(key=""),
    "stream of all": streamed(key=b"\0", range_end=b"\0"),
    "stream with a limit": streamed(limit=25), "stream with limit 10": streamed(limit=10),
    "stream with limit 100": streamed(limit=100), "stream with limit -1": streamed(limit=-1),
    "stream, count only": streamed(count_only=True),
    "stream, keys only": streamed(keys_only=True),
    "stream, serializable": streamed(serializable=True),
    "stream of an old revision": streamed(revision=3),
    "stream of a future revision": streamed(revision=4000),
    "stream with a revision filter": streamed(min_mod_revision=3),
    **{f"stream sorted {order} by {target}": streamed(sort_order=order, sort_target=target)
       # NONE by VALUE is left out, because etcd 3.7.1 sorts each part by itself and sends keys twice.
       for order, target in [("NONE", "KEY"), ("ASCEND", "KEY"), ("ASCEND", "MOD"),
                             ("DESCEND", "KEY"), (7, "KEY"), ("NONE", 9)]},
    "stream of a compacted revision": [
        *KEYS, case("Compact", revision=4),
        ("open", "RangeStream", ({**S, "revision": 2},), ()), ("all",)],
}
