"""Chooses which program leads a mixed cluster. Killing leaders would not do, because our members win most elections."""

import harness
from v3_client import Client


def make_leader(cluster, binary):
    """Transfers the leadership to a member that runs `binary`, and returns the leader."""
    def transfer():
        leader = cluster.leader()
        if leader.binary == binary:
            return leader
        target = next(member for member in cluster.members if member.binary == binary)
        with Client(leader.client) as old, Client(target.client) as new:
            old.call("MoveLeader", targetID=new.status().header.member_id)
        return None
    return harness.eventually(transfer, 30, f"a leader that runs {binary}")
