"""The rows of v3overload.py. A new kind of load needs a subclass of LoadClient, and an entry in ROWS."""

import dataclasses
import math
from collections.abc import Callable
from functools import partial

from overload_clients import (ALL_KEYS, V2_ALL_KEYS, Caller, Deleter, Get, Handshaker, Request, SnapshotReader,
                              V2Watcher, Values, Watcher, key)
from overload_scene import Scene

KB, MB = 1000, 1_000_000
GIGABIT = 125 * MB
# For the rows that must outlast a member's timeouts of ten seconds.
LONG_SECONDS = 12


@dataclasses.dataclass(frozen=True)
class Pace:
    """The speed of each client. It transfers `head_start` bytes at once, and then `rate` bytes a second.
    The limit ends `seconds` after the writer has finished."""

    rate: float
    seconds: float = 3
    # The default is enough to send a small request, and to create a watch.
    head_start: float = 2 * KB
    pauses_for_writer: bool = False


FAST, STUCK = Pace(0, seconds=0, head_start=math.inf), Pace(0)


@dataclasses.dataclass(frozen=True)
class Row:
    """A load of `clients` clients, each made by `client(scene, number)`."""

    clients: int
    client: Callable
    values: Values = Values(0, 1)
    pace: Pace = FAST
    # Methods of Scene. The first runs before the clients start, and the second when they are ready.
    fill: Callable | None = Scene.put
    writer: Callable | None = None
    # Where the clients connect: to the "leader", to "all" members, or to a "proxy".
    target: str = "leader"
    needs_v2: bool = False
    needs_tls: bool = False


def calls(api, method, **fields):
    return partial(Caller, request=Request(api, method, **fields))


def lists(api, values, clients=100, **rest):
    return Row(clients, calls(api, "Range", **ALL_KEYS), values, **rest)


def watches(api, values, clients=400, **rest):
    return Row(clients, partial(Watcher, api=api), values, fill=None, writer=Scene.put, **rest)


def slow(size):
    """Returns the pace at which `size` bytes would take ten seconds."""
    return Pace(size / 10)


def with_paces(name, row, size=None, stuck=STUCK):
    """Returns three rows. `size` is what each client transfers, if that is not all values."""
    paces = {"fast": FAST, "slow": slow(size or row.values.bytes), "stuck": stuck}
    return {f"{name}-{word}": dataclasses.replace(row, pace=pace) for word, pace in paces.items()}


WATCHED = {"large": Values(30, 100 * KB), "small": Values(2000, KB)}
# etcd needs much more CPU time for an event in JSON.
JSON_WATCHED = WATCHED | {"small": Values(1000, KB)}
LISTED = {"large": Values(10, MB), "small": Values(10_000, KB)}
# v2 has no transactions, and keeps only 1 000 events for watchers that resume.
V2_WATCHED = {"large": Values(20, 100 * KB), "small": Values(300, KB)}
V2_LISTED = {"large": Values(4, MB), "small": Values(1000, 2 * KB)}


def known_loads():
    """Returns the four loads that first killed our members."""
    configuration = Values(100, 100 * KB, share_key=True)
    return {
        "known-config": watches("grpc", configuration, pace=Pace(GIGABIT / 400, 6), target="all"),
        "known-paused": watches("grpc", configuration, 200, pace=Pace(100 * KB, 8, pauses_for_writer=True)),
        "known-lists": lists("grpc", Values(4000, 10 * KB), 70, pace=Pace(GIGABIT / 70, LONG_SECONDS)),
        "known-delete": Row(50, partial(Watcher, api="grpc", prev_kv=True), Values(100_000, 256),
                            slow(25 * MB), writer=Scene.delete),
    }


def apis():
    """Returns the rows that cross each API with the sizes of values and the paces."""
    rows = {}
    for size in ("large", "small"):
        loads = {
            "grpc-watch": watches("grpc", WATCHED[size]),
            "grpc-list": lists("grpc", LISTED[size]),
            "json-watch": watches("json", JSON_WATCHED[size], 200),
            "json-list": lists("json", LISTED[size], 70),
            "websocket-watch": watches("websocket", JSON_WATCHED[size], 200),
            "v2-watch": Row(300, V2Watcher, V2_WATCHED[size], fill=None, writer=Scene.put_v2, needs_v2=True),
            "v2-list": Row(200, partial(Caller, request=Get(V2_ALL_KEYS)), V2_LISTED[size], fill=Scene.put_v2,
                           needs_v2=True),
            "proxy-watch": watches("grpc", WATCHED[size], target="proxy"),
            "proxy-list": lists("grpc", LISTED[size], target="proxy"),
        }
        for name, row in loads.items():
            rows |= with_paces(f"{name}-{size}", row)
    rows |= with_paces("snapshot", Row(70, SnapshotReader, LISTED["large"]))
    for api, size in (("grpc", MB), ("json", MB * 3 // 4)):
        # A comparison makes a request of 1 MB that writes nothing.
        upload = calls(api, "Txn", compare=[{"key": key(0), "target": "VALUE", "value": bytes(size)}])
        rows |= with_paces(f"{api}-upload", Row(600, upload), 3 * MB, stuck=Pace(0, head_start=950 * KB))
    # The head start is enough for a ClientHello.
    for word, pace in {"fast": FAST, "slow": Pace(100, head_start=600), "stuck": Pace(0, head_start=600)}.items():
        rows[f"handshake-{word}"] = Row(2500, Handshaker, pace=pace, needs_tls=True)
    return dict(sorted(rows.items()))


def other_requests():
    """Returns the rows of gRPC requests that take other paths than a plain list or watch."""
    listed, pace = LISTED["small"], slow(LISTED["small"].bytes)
    read, write = {"request_range": ALL_KEYS}, {"request_put": {"key": "other"}}
    from_start = partial(Watcher, api="grpc", start_revision=1)
    return {
        "writers": Row(400, calls("grpc", "Put", key=key(0), value=bytes(MB)), target="all"),
        "gets": Row(1000, calls("grpc", "Range", key=key(0)), Values(1, MB), slow(MB)),
        "sorted-list": Row(100, calls("grpc", "Range", **ALL_KEYS, sort_target="VALUE", sort_order="DESCEND"),
                           listed, pace),
        "txn-read": Row(100, calls("grpc", "Txn", success=[read]), listed, pace),
        "txn-write": Row(100, calls("grpc", "Txn", success=[write, read]), listed, pace),
        "delete-prev-kv": Row(30, partial(Deleter, count=5), Values(150, MB), STUCK),
        **{f"catch-up-{size}": Row(400, from_start, values, slow(values.bytes)) for size, values in WATCHED.items()},
        "list-beside-churn": lists("grpc", LISTED["large"], pace=Pace(0, seconds=0),
                                   writer=partial(Scene.churn, rounds=LONG_SECONDS)),
    }


ROWS = known_loads() | apis() | other_requests()
