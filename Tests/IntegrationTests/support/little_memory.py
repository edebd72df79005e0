"""Members that believe that their control group has little memory, and the use of their memory budget."""

import re

import pytest

import harness
from v3_proxy import Proxy

# The member only reads its limit, so a file suffices. That needs no right to create control groups.
SCRIPT = 'mount -t tmpfs none /sys/fs/cgroup && mkdir /sys/fs/cgroup/memory && {} && exec "$@"'
HARD_LIMIT = 'echo "$0" | tee /sys/fs/cgroup/memory.max >/sys/fs/cgroup/memory/memory.limit_in_bytes'


def limited(member, mib, command=HARD_LIMIT):
    """Gives a member or a proxy that has not started a limit of `mib` MiB, which the kernel does not enforce.
    `command` writes the limit, which is $0."""
    member.wrapper = ["unshare", "--map-root-user", "--mount", "sh", "-c", SCRIPT.format(command), str(mib << 20)]
    if harness.run([*member.wrapper, "true"]).returncode:
        pytest.skip("needs a mount namespace")
    return member


def metric(member, name="bytes"):
    """Returns the sum of all series of the metric etcd_swift_client_memory_`name`."""
    page = member.request("GET", "/proxy/metrics" if isinstance(member, Proxy) else "/metrics").body.decode()
    values = re.findall(rf"^etcd_swift_client_memory_{name}\b\S* (\S+)", page, re.MULTILINE)
    assert values
    return sum(map(float, values))
