"""Valid and invalid requests of the KV service: put, range, delete, transactions and compaction."""

from v3_cases import case, delete, get, op_delete, op_get, op_put, op_txn, put, txn, when

KB_500 = 500_000
ODD = [b"\0", b"\xff", b"\xff\xff", b"a\0b", "ключ", "a/b c%d", b"\xc3\x28", "x" * 3000]

PUTS = [
    get("a", note="an empty store"),
    get(b"\0", range_end=b"\0"),
    delete("a", note="nothing to delete: the revision stays"),
    put("a", "1"), put("a", "2"), put("a", "3", prev_kv=True), put("new", "1", prev_kv=True),
    put("a"), put("a", prev_kv=True), put("", "x"), put("", prev_kv=True),
    put("a", "5", ignore_value=True), put("a", ignore_value=True, prev_kv=True),
    put("none", ignore_value=True), put("none", "x", ignore_lease=True),
    put("none", ignore_value=True, ignore_lease=True),
    put("a", "x", lease=7, ignore_lease=True), put("a", "x", lease=7),
    put("a", "x", lease=-1), put("a", "x", lease=2**63 - 1),
    put("a", ignore_value=True, lease=7), put("a", "6", ignore_lease=True),
    put("", "x", ignore_value=True, note="the key is looked at first"),
    put("", "x", lease=9),
    *[put(key, f"value {number}") for number, key in enumerate(ODD)],
    *[get(key) for key in ODD],
    put("big", "x" * KB_500), get("big", keys_only=True), delete("big"),
    put("too big", "x" * 1_600_000), get("too big"),
]

SORTED = [put(f"s/{key}", value) for key, value in
          [("d", "1"), ("b", "4"), ("a", "2"), ("e", "3"), ("c", "5"), ("b", "6"), ("a", "0"),
           ("a", "7")]]
S = {"key": "s/", "range_end": "s0"}
SORTS = [
    *[case("Range", **S, sort_order=order, sort_target=target)
      for order in ("NONE", "ASCEND", "DESCEND")
      for target in ("KEY", "VERSION", "CREATE", "MOD", "VALUE")
      # The order of keys with equal versions is undefined.
      if target != "VERSION" or order == "NONE"],
    *[case("Range", **S, sort_order=order, sort_target=target, limit=limit)
      for order in ("ASCEND", "DESCEND") for target in ("KEY", "CREATE", "MOD", "VALUE")
      for limit in (1, 2)],
    case("Range", **S, sort_order=7), case("Range", **S, sort_order=-1),
    case("Range", **S, sort_order="DESCEND", keys_only=True, limit=2),
    case("Range", **S, sort_order="DESCEND", sort_target="VALUE", keys_only=True),
    case("Range", **S, sort_order="DESCEND", sort_target="MOD", count_only=True),
]

RANGES = [
    case("Range", **S), case("Range", **S, limit=1), case("Range", **S, limit=5),
    case("Range", **S, limit=6), case("Range", **S, limit=-1), case("Range", **S, limit=2**62),
    case("Range", **S, count_only=True), case("Range", **S, count_only=True, limit=2),
    case("Range", **S, keys_only=True), case("Range", **S, serializable=True),
    case("Range", **S, serializable=True, limit=3, keys_only=True),
    get("s/c", range_end=b"\0"), get("s/c", range_end="s/c"), get("s/c", range_end="s/b"),
    get("s/c", range_end="s/c\0"), get("s/c", range_end="s/d"), get(b"\0", range_end=b"\0"),
    get("zzz", range_end=b"\0"), get("", range_end=b"\0"), get(""), get("", count_only=True),
    get("", serializable=True), get("s/a", count_only=True), get("none", count_only=True),
    get("s/a", range_end=b"\xff\xff\xff"), get("s/", range_end="s/"),
    *[get("s/a", revision=revision) for revision in (0, -1, 1, 2, 6, 20, 27, 10**6, 2**63 - 1)],
    *[case("Range", **S, revision=revision) for revision in (1, 18, 20, 22, 24, 10**6)],
    get("s/a", revision=24, serializable=True), get("s/a", revision=10**6, serializable=True),
    get("s/a", revision=24, count_only=True), case("Range", **S, revision=24, limit=1),
    case("Range", **S, min_mod_revision=22), case("Range", **S, max_mod_revision=22),
    case("Range", **S, min_create_revision=21), case("Range", **S, max_create_revision=20),
    case("Range", **S, min_mod_revision=20, max_mod_revision=24),
    case("Range", **S, min_mod_revision=25, max_create_revision=21),
    case("Range", **S, min_mod_revision=20, limit=1),
    case("Range", **S, max_mod_revision=22, limit=1, sort_order="DESCEND"),
    case("Range", **S, min_create_revision=20, count_only=True),
    case("Range", **S, min_mod_revision=-5), case("Range", **S, max_mod_revision=-5),
    case("Range", **S, max_create_revision=1), case("Range", **S, min_mod_revision=10**9),
    case("Range", **S, revision=24, min_mod_revision=22, keys_only=True),
]

DELETES = [
    put("d/1", "1"), put("d/2", "2"), put("d/3", "3"), put("d/4", "4"), put("d/5", "5"),
    delete(""), delete("", range_end=b"\0"), delete("none"), delete("none", prev_kv=True),
    delete("d/1"), delete("d/1"), delete("d/2", prev_kv=True), get("d/2"),
    delete("d/3", range_end="d/3"), delete("d/4", range_end="d/3"),
    delete("d/", range_end="d0", prev_kv=True), delete("d/", range_end="d0", prev_kv=True),
    get("d/", range_end="d0"), put("d/1", "again", prev_kv=True), get("d/1"),
    get("d/1", revision=30), delete("d/1", range_end=b"\0", prev_kv=False, note="and all beyond"),
    get("d", range_end=b"\0", keys_only=True),
    put("d/1", "6"), delete(b"\0", range_end=b"\0", prev_kv=True), get(b"\0", range_end=b"\0"),
]

COMPARED = {"VERSION": ("version", [0, 1, 2, 3, -1]), "CREATE": ("create_revision", [0, 1, 2**40]),
            "MOD": ("mod_revision", [0, 1, 2**40]), "VALUE": ("value", ["", "2", "20", "3"]),
            "LEASE": ("lease", [0, 1, -1])}
PATHS = {"success": [op_get("t/k")], "failure": [op_get("t/none")]}
COMPARES = [
    put("t/k", "1"), put("t/k", "2"), put("t/l", "2"), put("t/m", "2"),
    *[txn([when("t/k", target, result, **{field: value})], note=f"{target} {result} {value}")
      for target, (field, values) in COMPARED.items()
      for result in ("EQUAL", "GREATER", "LESS", "NOT_EQUAL") for value in values],
    *[txn([when("t/none", target, result, **{field: values[0]})], note="a missing key")
      for target, (field, values) in COMPARED.items()
      for result in ("EQUAL", "GREATER", "LESS", "NOT_EQUAL")],
    *[txn([when("t/k", target, result)], **PATHS, note="nothing to compare with")
      for target in COMPARED for result in ("EQUAL", "NOT_EQUAL", "GREATER")],
    txn([when("t/k", "VALUE", version=2)], note="another field than the target's"),
    txn([when("t/k", "VERSION", value="2")]), txn([when("t/k", "LEASE", mod_revision=1)]),
    txn([when("t/", "VALUE", value="2", range_end="t0")], note="all keys of a range"),
    txn([when("t/", "VERSION", version=1, range_end="t0")]),
    txn([when("t/l", "VERSION", version=1, range_end=b"\0")]),
    txn([when("u/", "VERSION", version=0, range_end="u0")], note="an empty range"),
    txn([when("u/", "VALUE", value="", range_end="u0")]),
    txn([when("u/", "VALUE", "NOT_EQUAL", value="", range_end="u0")]),
    txn([when("u/", "CREATE", "GREATER", create_revision=0, range_end="u0")]),
    txn([when("t/z", "VALUE", value="2", range_end="t/a")], note="end before start"),
    txn([when("t/k", "VERSION", 9, version=2)], note="an unknown result"),
    txn([when("t/k", 9, version=2)], note="an unknown target"),
    txn([when("", version=0)]), txn([when("", "VALUE", value="x")]),
]

TXNS = [
    txn(), txn(success=[op_put("x/1", "1")]), txn([when("x/1", version=0)], [op_put("x/1", "2")]),
    txn([when("x/1", version=0)], [op_put("x/1", "2")], [op_put("x/2", "2")]),
    txn([when("x/1", version=1), when("x/2", version=1)], [op_get("x/1"), op_get("x/2")]),
    txn([when("x/1", version=1), when("x/2", version=9)], [op_get("x/1")], [op_get("x/2")]),
    txn(success=[op_put("x/3", "3"), op_get("x/3"), op_delete("x/1"), op_get("x/1")]),
    txn(success=[op_put("x/3", "4", prev_kv=True), op_delete("x/2", prev_kv=True)]),
    txn(success=[op_delete("x/", range_end="x0", prev_kv=True), op_get("x/", range_end="x0")]),
    txn(success=[op_delete("x/"), op_delete("x/"), op_delete("x/", range_end="x0")]),
    txn(success=[op_put("x/a", "1"), op_put("x/b", "2"), op_put("x/c", "3")]),
    txn(success=[op_get("x/", range_end="x0", limit=1), op_get("x/", range_end="x0",
                                                               count_only=True)]),
    txn(success=[op_get("x/", range_end="x0", sort_order="DESCEND", keys_only=True)]),
    txn(success=[op_get("x/a", serializable=True)]), txn(success=[op_get("x/a", revision=40)]),
    txn(success=[op_get("x/a", revision=10**6)]), txn(success=[op_get("")]),
    txn(success=[op_put("x/w", "1"), op_get("x/a", revision=10**6)], note="aborts as a whole"),
    get("x/w"),
    txn(success=[op_put("", "1")]), txn(success=[op_delete("")]), txn(failure=[op_put("", "1")]),
    txn(success=[op_put("x/w", "1", lease=99)]), txn(failure=[op_put("x/w", "1", lease=99)]),
    txn(success=[op_put("x/v", "1"), op_put("x/w", "1", lease=99)]), get("x/v"),
    txn(success=[op_put("x/none", ignore_value=True)]),
    txn(success=[op_put("x/none", "1", ignore_lease=True)]),
    txn(success=[op_put("x/none", "1", ignore_value=True)]),
    txn(success=[op_put("x/none", lease=1, ignore_lease=True)]),
    txn(success=[op_put("x/a", ignore_value=True, prev_kv=True)]),
    txn(success=[{}], note="an empty operation"), txn(failure=[{}]),
    txn(success=[op_put("x/d", "1"), op_put("x/d", "2")]),
    txn(failure=[op_put("x/d", "1"), op_put("x/d", "2")]),
    txn(success=[op_put("x/d", "1")], failure=[op_put("x/d", "2")], note="in different branches"),
    txn(success=[op_put("x/d", "1"), op_delete("x/d")]),
    txn(success=[op_delete("x/d"), op_put("x/d", "1")]),
    txn(success=[op_put("x/d", "1"), op_delete("x/", range_end="x0")]),
    txn(success=[op_put("x/d", "1"), op_delete("x/e", range_end="x/f")]),
    txn(success=[op_put("x/d", "1"), op_delete("x/d", range_end="x/d")]),
    txn(success=[op_put(f"x/n{n}", "v") for n in range(128)], note="as many as allowed"),
    txn(success=[op_put(f"x/n{n}", "v") for n in range(129)]),
    txn(failure=[op_get("x/a") for _ in range(129)]),
    txn(compare=[when("x/a", version=1) for _ in range(129)]),
    txn(compare=[when("x/a", version=1) for _ in range(128)], note="compares count by themselves"),
    txn(success=[op_delete("x/n", range_end="x/o")]),
]

NESTED = [
    txn(success=[op_txn(success=[op_put("n/1", "1")])]),
    txn(success=[op_txn([when("n/1", version=1)], [op_put("n/2", "1")], [op_put("n/3", "1")])]),
    txn(success=[op_put("n/4", "1"), op_txn([when("n/4", version=0)], [op_get("n/4")])],
        note="compares are evaluated before the writes around them"),
    txn(success=[op_txn(success=[op_txn(success=[op_put("n/5", "1"), op_get("n/5")])])]),
    txn([when("n/5", version=9)], failure=[op_txn([when("n/5", version=9)],
                                                  failure=[op_delete("n/5", prev_kv=True)])]),
    txn(success=[op_put("n/6", "1"), op_txn(success=[op_put("n/6", "2")])]),
    txn(success=[op_txn(success=[op_put("n/6", "1")]), op_put("n/6", "2")]),
    txn(success=[op_txn(success=[op_put("n/6", "1")]), op_txn(success=[op_put("n/6", "2")])]),
    txn(success=[op_txn(success=[op_put("n/6", "1")], failure=[op_put("n/6", "2")])]),
    txn(success=[op_txn(success=[op_put("n/7", "1")]), op_delete("n/", range_end="n0")]),
    txn(success=[op_delete("n/", range_end="n0"), op_txn(failure=[op_put("n/7", "1")])]),
    txn(success=[op_txn(success=[op_delete("n/1")]), op_delete("n/1")]),
    txn(success=[op_txn(success=[op_put("", "1")])]), txn(success=[op_txn(success=[{}])]),
    txn(success=[op_txn([when("", version=1)])]),
    txn(success=[op_txn(success=[op_put("n/8", "1", lease=99)])]),
    txn(success=[op_txn(success=[op_get("n/8", revision=10**6)])]),
    txn(success=[op_txn(failure=[op_get("n/8", revision=10**6)])], note="the path not taken"),
    txn(success=[op_txn(), op_txn()]),
    txn(success=[op_txn(success=[op_get("n/1")] * 127)]),
    txn(success=[op_txn(success=[op_get("n/1")] * 128)]),
    txn(success=[op_get("n/1")] * 100 + [op_txn(success=[op_get("n/1")] * 27)]),
    txn(success=[op_get("n/1")] * 100 + [op_txn(success=[op_get("n/1")] * 28)]),
    txn(success=[op_txn(success=[op_get("n/1")] * 100), op_txn(success=[op_get("n/1")] * 100)]),
    txn(success=[op_txn(success=[op_get("n/1", serializable=True)])]),
    get("n/", range_end="n0"),
]

COMPACTION = [
    *[put("c/k", str(number)) for number in range(8)], put("c/gone", "1"), delete("c/gone"),
    case("Compact", revision=10**6), case("Compact", revision=0), case("Compact", revision=-1),
    case("HashKV"), case("HashKV", revision=10**6), case("HashKV", revision=10),
    case("HashKV", revision=-1),
    case("Compact", revision=40), case("Compact", revision=40), case("Compact", revision=39),
    case("Compact", revision=0),
    get("c/k", revision=39), get("c/k", revision=40), get("c/k", revision=41),
    get("c/k", range_end="c/l", revision=10), get("c/k", revision=10, serializable=True),
    get("c/k", revision=10, count_only=True),
    txn(success=[op_get("c/k", revision=10)]),
    txn([when("c/k", version=8)], failure=[op_get("c/k", revision=10)], note="not taken"),
    txn(success=[op_put("c/w", "1"), op_get("c/k", revision=10)]), get("c/w"),
    # The hash at the compacted revision itself is left out, because only later 3.5 releases return it.
    case("HashKV", revision=30), case("HashKV", revision=41), case("HashKV", revision=45),
    case("Compact", revision=50, physical=True), case("HashKV"),
    case("HashKV", revision=52), case("Hash"), get(b"\0", range_end=b"\0"),
    case("Compact", revision=51, physical=False), get("c/k", revision=50), get("c/gone"),
]

LAST = [txn(success=[op_delete("x/", range_end=b"\0"), op_put("x/d", "1")],
            note="etcd 3.5 does not see this overlap")]
CASES = PUTS + SORTED + SORTS + RANGES + DELETES + COMPARES + TXNS + NESTED + COMPACTION + LAST
