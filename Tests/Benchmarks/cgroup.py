"""Control groups that limit the memory of a member, in both versions of the kernel's interface."""

import contextlib
import os
import pathlib
import re
import sys

# One limit for all members, or one for each member in turn.
LIMITS_MIB = [int(word) for word in os.environ.get("BENCH_MEMORY_MIB", "512").split()]
MEMORY_MIB = min(LIMITS_MIB)


class MemoryGroup:
    """A control group with a limit, which includes the page cache. Its processes must end before its
    `with` block does. `wrapper` is a command prefix that runs a program in the group."""

    def __init__(self, name, number=0):
        self.mebibytes = LIMITS_MIB[number % len(LIMITS_MIB)]
        parent, self.is_v1 = "/sys/fs/cgroup", False
        for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines():
            _, controllers, own = line.split(":", 2)
            if controllers == "memory":
                parent, self.is_v1 = f"/sys/fs/cgroup/memory{own}", True
        self.path = pathlib.Path(parent, f"etcd-swift-bench-{os.getpid()}-{name}")
        self.wrapper = []

    def __enter__(self):
        if not self.mebibytes:
            return self
        try:
            self.path.mkdir()
            limit = self.path / ("memory.limit_in_bytes" if self.is_v1 else "memory.max")
            limit.write_text(str(self.mebibytes << 20))
        except OSError as error:
            self.__exit__()
            sys.exit(f"cannot limit the memory: {error}. Run as root, or set BENCH_MEMORY_MIB=0.")
        # Version 1 counts socket buffers only if they have a limit of their own.
        with contextlib.suppress(OSError):
            (self.path / "memory.kmem.tcp.limit_in_bytes").write_text(str(1 << 40))
        self.wrapper = ["sh", "-c", 'echo $$ >"$0" && exec "$@"', f"{self.path}/cgroup.procs"]
        return self

    def __exit__(self, *_):
        if self.path.exists():
            self.path.rmdir()

    def kills(self):
        """Returns how many processes of the group the kernel has killed for lack of memory."""
        if not self.mebibytes:
            return 0
        events = (self.path / ("memory.oom_control" if self.is_v1 else "memory.events")).read_text()
        return int(re.search(r"^oom_kill (\d+)", events, re.MULTILINE)[1])

    def socket_bytes(self):
        """Returns the size of the group's socket buffers, or 0 if the kernel does not count them."""
        try:
            if self.is_v1:
                return int((self.path / "memory.kmem.tcp.usage_in_bytes").read_text())
            return int(re.search(r"^sock (\d+)", (self.path / "memory.stat").read_text(), re.MULTILINE)[1])
        except OSError:
            return 0
