"""Measures the CPU time of single calls beside its lower bound: etcd, ours, and floor.c, which only
makes the system calls. Started by scripts/bench.sh floor."""

import contextlib
import socket
import statistics
import subprocess
import tempfile
import types

import v3bench
import v3load

OPERATIONS = ["put 100 conns", "range 100 conns", "put 1 client"]


@contextlib.contextmanager
def floor(program, *log):
    """A running floor.c, with the `address` and `pid` of a member."""
    with socket.create_server(("127.0.0.1", 0), backlog=1024) as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with subprocess.Popen([program, str(listener.fileno()), *log],
                              pass_fds=[listener.fileno()]) as process:
            try:
                yield types.SimpleNamespace(address=listener.getsockname(), pid=process.pid)
            finally:
                process.kill()


def microseconds_per_call(server, place, load):
    before = v3bench.cpu_seconds(server)
    count, _ = v3bench.generate(server, f"{place}/request", *load)
    return (v3bench.cpu_seconds(server) - before) * 1e6 / count


def main():
    with contextlib.ExitStack() as stack:
        members = [stack.enter_context(v3load.single(binary))[1]
                   for binary in v3load.PROGRAMS.values()]
        place = stack.enter_context(tempfile.TemporaryDirectory(dir=v3load.PLACE))
        # The place may not permit programs.
        program = f"{v3bench.harness.ROOT}/.build/floor"
        subprocess.run(["cc", "-O2", v3bench.HERE / "floor.c", "-o", program], check=True)
        floors = {"Put": stack.enter_context(floor(program, f"{place}/log")),
                  "Range": stack.enter_context(floor(program))}
        print(f"CPU microseconds per call, median of {v3bench.REPEATS}; ×: of etcd's\n\n"
              f"{'':16} {'etcd':>7} {'ours':>7} {'×':>5} {'floor':>7} {'×':>5}")
        for name in OPERATIONS:
            [load] = v3bench.UNARY[name]
            runs = [[microseconds_per_call(server, place, load)
                     for server in [*members, floors[load[0]]]] for _ in range(v3bench.REPEATS)]
            etcd, ours, least = map(statistics.median, zip(*runs))
            print(f"{name:16} {etcd:7.1f} {ours:7.1f} {v3bench.ratio(ours, etcd)} "
                  f"{least:7.1f} {v3bench.ratio(least, etcd)}", flush=True)


if __name__ == "__main__":
    main()
