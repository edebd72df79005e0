"""Members that join a cluster with --join, and a firewall between them and their peers."""

import shutil

import pytest

import harness
from recovery import assert_recovered

# Allows a change of the membership before the members have been connected for five seconds.
NOT_STRICT = "--strict-reconfig-check=false"


class Joins:
    """The flags of a member that knows nothing but client URLs of the cluster."""

    urls = ()

    def standard_flags(self):
        words = super().standard_flags()
        return words[:words.index("--initial-cluster")] + ["--join", ",".join(self.urls)]


class Newcomer(Joins, harness.Member):
    pass


def votes(member):
    """Returns whether the member is a ready voter. /readyz fails on a learner."""
    return member.request("GET", "/readyz").status == 200


def assert_joined(cluster, *newcomers, **options):
    """Asserts that the cluster consists of its running members and the newcomers, and that all have recovered."""
    assert_recovered([*newcomers, *cluster.alive()], cluster.keys, **options)


def isolated(member, *blocked):
    """Only this member cannot connect to the URLs, as behind a firewall: it runs in a group whose
    packets to their ports are rejected. Returns the command that removes the rule."""
    group = harness.address_of(member.client)[1]
    ports = ", ".join(str(harness.address_of(url)[1]) for url in blocked)
    rules = (f"table ip join{group} {{ chain out {{ type filter hook output priority 0; "
             f"meta skgid {group} ip daddr 127.0.0.1 tcp dport {{ {ports} }} reject with tcp reset; }}; }}")
    if not shutil.which("nft") or harness.run(["nft", rules]).returncode != 0:
        pytest.skip("needs nft, and the permission to use it")
    member.wrapper = ["setpriv", f"--regid={group}", "--clear-groups", "--pdeathsig=keep"]
    return ["nft", "delete", "table", "ip", f"join{group}"]
