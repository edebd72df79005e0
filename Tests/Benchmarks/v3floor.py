"""Measures the CPU time of single calls beside its lower bound: etcd, ours, and floor.c, which only
makes the system calls, without and with a thread for each log. Started by scripts/bench.sh floor."""

import contextlib
import os
import socket
import statistics
import subprocess
import tempfile
import types

import v3bench
import v3load

OPERATIONS = ["put 100 conns", "range 100 conns", "put 1 client"]
# The place of the data may not permit programs.
PROGRAM = f"{v3bench.harness.ROOT}/.build/floor"


@contextlib.contextmanager
def floor(*log):
    """A running floor.c, with the `leader` and `cpu_seconds` of a side."""
    with socket.create_server(("127.0.0.1", 0), backlog=1024) as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with subprocess.Popen([PROGRAM, str(listener.fileno()), *map(str, log)],
                              pass_fds=[listener.fileno()], stdout=subprocess.PIPE) as process:
            try:
                assert process.stdout.readline(), "floor.c did not start"
                yield types.SimpleNamespace(
                    leader=types.SimpleNamespace(address=listener.getsockname()),
                    cpu_seconds=lambda: v3bench.cpu_seconds(process))
            finally:
                process.kill()


def measure(side, place, load):
    """(CPU microseconds per call, calls)"""
    before = side.cpu_seconds()
    count, _ = v3bench.generate(side.leader, f"{place}/request", *load)
    return (side.cpu_seconds() - before) * 1e6 / count, count


def compare(size):
    with contextlib.ExitStack() as stack:
        sides = [stack.enter_context(contextlib.closing(v3bench.Side(name, binary, size, v3load.PLACE)))
                 for name, binary in v3load.PROGRAMS.items()]
        for side in sides:
            side.start()
        place = stack.enter_context(tempfile.TemporaryDirectory(dir=v3load.PLACE))
        floors = {"Put": [stack.enter_context(floor(f"{place}/a", size - 1)),
                          stack.enter_context(floor(f"{place}/b", size - 1, "thread"))],
                  "Range": [stack.enter_context(floor())]}
        for name in OPERATIONS:
            [load] = v3bench.UNARY[name]
            runs = [[measure(side, place, load) for side in sides + floors[load[0]]]
                    for _ in range(v3bench.REPEATS)]
            (cpu, count), *others = (map(statistics.median, zip(*each)) for each in zip(*runs))
            print(f"{size:7} {name:16} {cpu:7.1f}" + "".join(
                f" │ {its_cpu:11.1f} {v3bench.ratio(its_cpu, cpu)} {v3bench.ratio(its_count, count)}"
                for its_cpu, its_count in others), flush=True)


def main():
    os.makedirs(v3load.PLACE, exist_ok=True)
    subprocess.run(["cc", "-O2", "-pthread", v3bench.HERE / "floor.c", "-o", PROGRAM], check=True)
    print(f"CPU microseconds per call, all members, median of {v3bench.REPEATS}; ×: of etcd's; "
          f"rate: calls, of etcd's\n\nmembers {'':16} {'etcd':>7}" + "".join(
              f" │ {name:>11} {'×':>5} {'rate':>5}" for name in ("ours", "floor", "with thread")))
    for size in v3bench.SIZES:
        compare(size)


if __name__ == "__main__":
    main()
