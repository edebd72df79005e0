"""A link with a limited speed, between two network namespaces of our own. It needs root."""

import os
import subprocess
import sys

NEAR, FAR = "10.0.0.1", "10.0.0.2"


def leave_host_network():
    """Starts this script again in a new network namespace, unless it already runs in one."""
    if os.geteuid() != 0:
        sys.exit("cannot create network namespaces. Run as root.")
    if not os.environ.get("BENCH_HAS_NAMESPACE"):
        os.execvpe("unshare", ["unshare", "--net", sys.executable, *sys.argv],
                   os.environ | {"BENCH_HAS_NAMESPACE": "1"})
    _run("ip link set lo up")


def _run(command, wrapper=()):
    subprocess.run([*wrapper, *command.split()], check=True)


class SlowLink:
    """Connects this process, which has the address NEAR, to a namespace with the address FAR, during a `with`
    block. `wrapper` is a command prefix that runs a program there. Call `leave_host_network` first."""

    def __enter__(self):
        # The namespace lasts until this process reads the end of its input.
        self.holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; read _"],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.holder.stdout.readline()
        self.wrapper = ["nsenter", "--net", f"--target={self.holder.pid}"]
        _run(f"ip link add near type veth peer name far netns {self.holder.pid}")
        for device, address, wrapper in [("near", NEAR, ()), ("far", FAR, self.wrapper)]:
            _run(f"ip address add {address}/24 dev {device}", wrapper)
            _run(f"ip link set {device} up", wrapper)
        _run("ip link set lo up", self.wrapper)
        return self

    def __exit__(self, *_):
        _run("ip link delete near")
        self.holder.communicate()

    def limit(self, bytes_per_second):
        """Limits the traffic to FAR."""
        _run(f"tc qdisc add dev near root tbf rate {bytes_per_second}bps burst 256kb latency 20ms")
