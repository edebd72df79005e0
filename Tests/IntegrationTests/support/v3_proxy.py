"""The gRPC proxy as a process."""

import harness
from harness import Member, eventually, run
from v3_reference import ETCDCTL35


class Proxy(Member):
    """`grpc-proxy start` as a process in front of members."""

    def __init__(self, binary, endpoints, flags=(), **rest):
        super().__init__("proxy", binary, **rest)
        self.place = self.client.removeprefix("http://")
        self.command = ["grpc-proxy", "start", f"--listen-addr={self.place}",
                        f"--advertise-client-url={self.place}",
                        f"--endpoints={','.join(endpoints)}", *flags]

    def start(self):
        super().start(command=self.command)

        def started():
            assert self.alive(), self.log_tail()
            return "started gRPC proxy" in self.log()
        eventually(started, harness.READY_SECONDS, "the proxy")
        return self

    def ctl(self, *words, check=True):
        ended = run([ETCDCTL35, "--endpoints", self.place, *words],
                    environment={"ETCDCTL_API": "3"})
        assert not check or ended.returncode == 0, ended.stderr
        return ended.stdout + (ended.stderr if not check else "")
