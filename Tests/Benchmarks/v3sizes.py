"""Usage: scripts/bench.sh large sizes

Measures the space that large things need, ours beside etcd: the file size for a put by the size of
its value, and the memory for a list of 160 MB in two pages and for a million watches. Each run has
new members, which take turns."""

import statistics

import v3load
from v3load import Client

PUTS, LISTED_KEYS, WATCHES = 10_000, 20_000, 1_000_000


def file_per_put(value_bytes):
    def run(member):
        v3load.fill(member, PUTS, value_bytes)
        # A stop commits everything.
        member.terminate()
        v3load.start(member)
        with Client(member.client) as client:
            size = client.call("Status").dbSizeInUse
        return {f"file per put of {value_bytes} B, bytes": size / PUTS}
    return run


def long_list(member):
    v3load.fill(member, LISTED_KEYS, 8192)
    member.terminate()
    v3load.start(member)
    pages = [{"key": v3load.key(first), "range_end": "key0", "limit": LISTED_KEYS // 2}
             for first in (0, LISTED_KEYS // 2)]
    with v3load.peak_memory(member) as peak:
        v3load.drive(member, method="Range", requests=pages)
    return {"list of 160 MB, MiB": peak.mebibytes}


def watches(member):
    with v3load.Generator("watches", [member], keys=WATCHES):
        return {"a million watches, MiB": member.memory_kib("RssAnon") / 1024}


def main():
    print(f"median of {v3load.REPEATS}; memory without pages of files\n\n"
          f"{'':32} {'etcd':>9} {'ours':>9} {'×':>5}")
    for load in [*map(file_per_put, (1900, 5000, 9000)), long_list, watches]:
        samples = {name: [] for name in v3load.PROGRAMS}
        for _ in range(v3load.REPEATS):
            for name, binary in v3load.PROGRAMS.items():
                with v3load.single(binary) as member:
                    samples[name].append(load(member))
        for line in samples["ours"][0]:
            etcd, ours = (statistics.median(run[line] for run in runs) for runs in samples.values())
            print(f"{line:32} {etcd:9.1f} {ours:9.1f} {v3load.ratio(ours, etcd)}", flush=True)


if __name__ == "__main__":
    main()
