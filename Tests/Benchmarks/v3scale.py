"""Usage: scripts/bench.sh scale

Measures how costs grow with the number of keys and the size of values, ours beside etcd: the CPU
time for a put, a range, a transaction and a watch event, and the startup, a snapshot, the memory
and the file size. Requests choose their keys in random order.

The points of the curves are 10⁴ to 10⁷ keys of 256 bytes, and 100 MB in values of 100 bytes to
1 MB. BENCH_KEY_COUNTS="10000 100000" and BENCH_VALUE_BYTES="100 10000" select other points. Points
whose data does not fit into the machine's memory or disk are omitted.

The script prints tables, draws the curves in .build/bench/growth.svg, and saves the results in
growth.json beside it. This command draws the curves again:
  python3 Tests/Benchmarks/growthplot.py growth.json growth.svg"""

import json
import os
import pathlib
import random
import re
import shutil
import statistics
import time

import growthplot
import v3load
from v3load import DISK, harness
from v3_cases import op_get, op_put, when

KEYS = [int(n) for n in os.environ.get(
    "BENCH_KEY_COUNTS", "10000 100000 1000000 10000000").split()]
VALUES = [int(n) for n in os.environ.get(
    "BENCH_VALUE_BYTES", "100 1000 10000 100000 1000000").split()]
# The size of a value while the number of keys varies, and the total size of all values while their size varies.
VALUE, DATA = 256, 100_000_000
# The limits for the number and the total size of the requests that are sent in turn.
REQUESTS, REQUEST_BYTES = 4096, 32 << 20
# The connections, the most concurrent requests on each, and the limit for the total size of these requests.
CONNECTIONS, STREAMS, STREAM_BYTES = 10, 10, 8 << 20
# What a key needs besides its value while it is measured, at most: memory, and space on the disk.
MEMORY_OF_KEY, DISK_OF_KEY = 1000, 400
# name: unit
METRICS = {
    "CPU per put": "s", "CPU per range": "s", "CPU per transaction": "s",
    "CPU per watch event": "s", "Start": "s", "Snapshot": "s", "Memory": "B", "File": "B",
}


def fits(keys, value):
    """Returns whether the machine has the memory and the space."""
    with open("/proc/meminfo") as info:
        memory = int(re.search(r"MemAvailable: +(\d+)", info.read())[1]) << 10
    return (keys * (value + MEMORY_OF_KEY) < memory
            and 3 * keys * (value + DISK_OF_KEY) < shutil.disk_usage(DISK).free)


def operations(keys, value):
    """Returns requests for keys from the whole database, and watches."""
    count = max(1, min(REQUESTS, REQUEST_BYTES // value))
    names = [v3load.key(random.randrange(keys)) for _ in range(count)]
    text = "v" * value
    width = {"connections": CONNECTIONS,
             "streams": max(1, min(STREAMS, STREAM_BYTES // CONNECTIONS // value))}
    puts = {"method": "Put", "requests": [{"key": key, "value": text} for key in names], **width}
    return {
        "CPU per put": puts,
        "CPU per range": {"method": "Range", "requests": [{"key": key} for key in names], **width},
        "CPU per transaction": {"method": "Txn", **width, "requests": [
            {"compare": [when(key, "VERSION", "GREATER", version=0)],
             "success": [op_put(key, text), op_get(key)]} for key in names]},
        "CPU per watch event": {**puts, "watches": [{"key": key} for key in set(names)]},
    }


def measure(binary, keys, value):
    """Returns the value of each metric, in seconds or bytes."""
    with v3load.single(binary) as member:
        rate = v3load.fill(member, keys, value)
        member.terminate(v3load.LONG_SECONDS)
        result = {"Start": v3load.start(member)}
        # Waits for the rest of the startup, such as garbage collection.
        time.sleep(2)
        # Without pages of the file, which the kernel can drop.
        result["Memory"] = member.memory_kib("RssAnon") << 10
        result["File"] = os.path.getsize(f"{member.data_dir}/member/snap/db")
        result["Snapshot"] = v3load.save(member)
        for name, load in operations(keys, value).items():
            result[name] = statistics.median(
                v3load.drive(member, **load).cpu for _ in range(v3load.REPEATS))
        print(f"  {keys:>10,} keys of {value:>9,} B  {os.path.basename(binary):<10} "
              f"filled with {rate:>9,.0f} keys/s", flush=True)
        return result


def sweep(points):
    """Returns {program: {position: result}}, without the points that do not fit this machine."""
    results = {"etcd": {}, "ours": {}}
    for position, (keys, value) in points.items():
        if not fits(keys, value):
            print(f"  {keys:>10,} keys of {value:>9,} B do not fit this machine", flush=True)
            continue
        for name, binary in v3load.PROGRAMS.items():
            results[name][position] = measure(binary, keys, value)
    return results


def print_table(heading, unit, results):
    print(f"\n{heading}\n{'':20}" + "".join(
        f" │ {growthplot.quantity(position, unit):^26}" for position in results["ours"]))
    print(f"{'':20}" + f" │ {'etcd':>9} {'ours':>9} {'×':>6}" * len(results["ours"]))
    for metric, unit_of_metric in METRICS.items():
        line = f"{metric:20}"
        for position, ours in results["ours"].items():
            etcd = results["etcd"][position][metric]
            shown = [growthplot.quantity(value, unit_of_metric) for value in (etcd, ours[metric])]
            line += f" │ {shown[0]:>9} {shown[1]:>9} {v3load.ratio(ours[metric], etcd):>6}"
        print(line)


def main():
    os.makedirs(DISK, exist_ok=True)
    version = v3load.etcd_version()
    print(f"ours: {harness.OURS}   etcd: {v3load.PROGRAMS['etcd']} {version}")
    charts = [
        {"heading": f"By number of keys, with values of {VALUE} bytes", "unit": "",
         "results": sweep({keys: (keys, VALUE) for keys in KEYS})},
        {"heading": f"By size of values, {DATA // 10**6} MB in all", "unit": "B",
         "results": sweep({value: (DATA // value, value) for value in VALUES})},
    ]
    charts = [chart for chart in charts if chart["results"]["ours"]]
    for chart in charts:
        print_table(*chart.values())
    target = pathlib.Path(DISK) / "growth"
    names = {"etcd": f"etcd {version}", "ours": "etcd-swift"}
    data = {"names": names, "metrics": METRICS, "charts": charts}
    target.with_suffix(".json").write_text(json.dumps(data, indent=1))
    target.with_suffix(".svg").write_text(growthplot.draw(json.loads(json.dumps(data))))
    print(f"\ncurves: {target}.svg")


if __name__ == "__main__":
    main()
