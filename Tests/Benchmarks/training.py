"""The work of typical members, from which the build learns which code runs often. Started by
scripts/profile.sh. Code that does not run here is not optimised for its use.

Usage: training.py counts PROGRAM   (of an instrumented program, which writes them when it exits)
       training.py order PROGRAM    (prints the functions that run, in the order for the linker)"""

import collections
import contextlib
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

import v3bench
import v3load
import v3tls
from v3bench import Client, harness, v3_content
from v3tls import tls_certs, tls_member

# A member that records its work is slow.
FLAGS = ["--heartbeat-interval", "500", "--election-timeout", "5000", "--snapshot-count", "2000"]
# Enough for some levels in the key index and in the database.
KEYS = 3_000
# Enough for a saved index, and for starts with a long log.
RESTORED_KEYS = 200_000
# The share of all instructions whose functions come first.
FREQUENT_SHARE = 0.99
# The C library chooses among such functions by the processor; valgrind's lacks AVX-512.
VARIANTS = re.compile(r"__(mem|str|stp|rawmem)\w+_(evex|avx512)\w*")


def use_v3(member):
    for load in v3bench.UNARY.values():
        v3bench.drive(member, load, lambda: 0)
    for scenario in v3bench.STREAMS.values():
        v3bench.stream(member, scenario, lambda: 0)
    v3load.fill(member, KEYS, 256)
    v3load.fill(member, 20, 100_000)
    v3bench.drive(member, [("Range", {"key": "key/", "range_end": "key0"}, 1, 1)], lambda: 0)
    v3load.finish(v3load.generator(member, "watches", KEYS))
    with Client(member.client) as client:
        v3_content.fill(client)
        assert client.prefix("key/", limit=KEYS // 2).more
        revision = client.status().header.revision
        assert client.call("Compact", revision=revision, physical=True, timeout=120).ok
    assert member.gateway("kv/range", key="a2V5").status == 200
    v3load.save(member)


def use_v2(member):
    with tempfile.NamedTemporaryFile("w") as body:
        print(f"value={v3bench.VALUE}", end="", file=body, flush=True)
        put = ["-d", body.name, "-H", ":method: PUT",
               "-H", "content-type: application/x-www-form-urlencoded"]
        for words, query in ((put, ""), (put, "?ttl=60"), ([], ""), ([], "?quorum=true")):
            subprocess.run(["h2load", "--h1", "-c", "10", "-D", f"{v3bench.SECONDS:g}",
                            *words, member.client + member.key("/directory/key") + query],
                           check=True, capture_output=True)
    assert member.get("/directory", "?recursive=true").status == 200
    assert member.delete("/directory", "?recursive=true").status == 200


def monitor(member):
    for path in ("/health", "/readyz", "/livez", "/metrics", "/version"):
        assert member.request("GET", path).status == 200
    member.members()


@contextlib.contextmanager
def cluster(size, binary, wrapper=()):
    """Running members. Several use TLS between each other, and a disk. A single one has its data in
    memory, since other code runs if the log is synced quickly."""
    parent = v3bench.PLACES["memory"] if size == 1 else None
    with (tempfile.TemporaryDirectory(dir=parent) as place,
          contextlib.closing(harness.Cluster(0)) as made):
        authority = tls_certs.Authority(place, "authority")
        pair = authority.leaf("member", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
        peer_flags = tls_member.authority_flags(authority, pair, peer=True) if size > 1 else ()
        made.members = [
            tls_member.SecureMember(
                f"member{number}", binary, flags=FLAGS, peer_flags=peer_flags,
                directory=f"{place}/{number}",
                client_flags=["--cert-file", pair.cert, "--key-file", pair.key])
            for number in range(size)]
        for member in made.members:
            member.initial_cluster = ",".join(f"{m.name}={m.peer}" for m in made.members)
            member.wrapper = list(wrapper)
        yield made.start()


def serve_clients(members):
    leader = members.leader()
    with Client(leader.client) as client:
        client.put(v3bench.KEY, v3bench.VALUE)
        v3_content.bulk(client, v3bench.MANY, "many/", v3bench.MANY, v3bench.VALUE)
    use_v3(leader)
    assert v3tls.puts(10, 10)(leader) > 0
    use_v2(leader)
    for follower in members.followers():
        v3bench.drive(follower, v3bench.UNARY["mixed"], lambda: 0)
    for member in members.members:
        monitor(member)


def maintain(member):
    """What operators do with a large database. Ends with a stopped member."""
    binary, snapshot = member.binary, f"{member.directory}/snapshot"
    v3load.save(member, snapshot)
    with Client(member.client) as client:
        for method, fields in [
                ("Range", {"key": "key/", "range_end": "key0", "limit": 10, "sort_target": "MOD"}),
                ("DeleteRange", {"key": "many/", "range_end": "many0"}),
                ("HashKV", {}), ("Defragment", {})]:
            assert client.call(method, fields, timeout=v3load.LONG_SECONDS).ok, method
    assert member.terminate() == 0
    for words in (["check", "--data-dir", member.data_dir], ["snapshot", "status", snapshot]):
        harness.run([binary, *words], check=True)
    shutil.rmtree(member.data_dir)
    v3load.restore(member, snapshot)
    # Reads all records, since there is no saved index.
    v3load.start(member)
    assert member.terminate() == 0


def counts(binary):
    for size in (1, 3):
        with cluster(size, binary) as members:
            serve_clients(members)
            v3load.fill(members.leader(), RESTORED_KEYS, 256)
            for member in members.members:
                assert member.terminate() == 0
                v3load.start(member)
            if size == 1:
                maintain(members.leader())
            else:
                for member in members.members:
                    assert member.terminate() == 0


def order(binary):
    starting, serving = executed(binary)
    listing = harness.run(["nm", "--just-symbols", binary], check=True).stdout
    definitions = collections.Counter(listing.split())
    frequent = set(filter(VARIANTS.fullmatch, definitions))
    left = FREQUENT_SHARE * serving.total()
    for function, instructions in serving.most_common():
        if left > 0:
            frequent.add(function)
        left -= instructions

    # A name that many object files define brings all their code along, so it comes last.
    def rank(name):
        return definitions[name], name not in frequent, name not in serving, name

    print(*sorted({*frequent, *serving, *starting} & set(definitions), key=rank), sep="\n")


def executed(binary):
    """Instructions by function, until the members were ready and afterwards."""
    phases = [collections.Counter(), collections.Counter()]
    with tempfile.TemporaryDirectory() as place:
        # valgrind cannot read the compiler's debug information.
        subprocess.run(["objcopy", "--strip-debug", binary, f"{place}/etcd-swift"], check=True)
        callgrind = ["valgrind", "--tool=callgrind", "--demangle=no", "--compress-strings=no",
                     "--separate-recs=1", "--fair-sched=yes", f"--callgrind-out-file={place}/%p"]
        for size in (1, 3):
            with cluster(size, f"{place}/etcd-swift", callgrind) as members:
                dump(members)
                serve_clients(members)
                dump(members)
                for member in members.members:
                    for number, phase in enumerate(phases, 1):
                        phase.update(read_callgrind(pathlib.Path(f"{place}/{member.pid}.{number}")))
    return phases


def dump(members):
    for member in members.members:
        harness.run(["callgrind_control", "--dump", str(member.pid)], check=True)


def read_callgrind(path):
    """Instructions by function, without those of the functions that it calls."""
    instructions, function, previous = collections.Counter(), None, ""
    for line in path.read_text(errors="replace").splitlines():
        if line.startswith("fn="):
            function = line.removeprefix("fn=")
        elif (cost := re.fullmatch(r"[-+*\d]+ (\d+)", line)) and not previous.startswith("calls="):
            instructions[function] += int(cost[1])
        previous = line
    return instructions


if __name__ == "__main__":
    {"counts": counts, "order": order}[sys.argv[1]](sys.argv[2])
