"""The known differences from etcd, for each release that we compare with. Each entry has the beginning of the reported
difference, and its reason. The differential tests ignore these differences, and fail for any other."""

RECORDED = {
    "#384 HashKV {}":
        "after a compaction at revision 0, etcd returns the hash that it kept of that revision",
    "#387 HashKV {'revision': -1}": "as above",
    "#406 HashKV {}": "as above",
    "stream with limit -1:": "etcd sends all keys in one message, ours in parts",
}
KNOWN = {
    "3.5.1": {
        "#387 HashKV {'revision': -1}":
            "3.5.1 hashes nothing for a negative revision, ours says that it is compacted",
        "compacted:":
            "3.5.1 drops a deletion at the compact revision itself; ours keeps it, as 3.5.16",
        "progress without watches:": "3.5.1 responds; ours does not, as 3.5.8 and later",
        "bad token:":
            "3.5.1 asks for a good token while auth is off; ours does not, as 3.5.10 and later",
        "token:": "as above",
        "unknown group:": "groups are not part of proto3; ours refuses them",
        "not UTF-8 in a string:": "gogo takes any bytes for a string; ours refuses them",
        "too large:": "the gateway of 3.5.1 meets its own gRPC limit; ours names the request's",
        "far too large:": "as above",
    },
    "3.6.14": RECORDED,
    "3.7.5": RECORDED,
}


def unknown(found, release="3.5.1"):
    """Returns the differences that are not explained here."""
    return [text for text in found if not text.startswith(tuple(KNOWN[release]))]
