"""Two single members, etcd and ours, that advertise the same name and URLs, so that their IDs and
responses are equal."""

import harness
import rawhttp


def settle(members, **arguments):
    """Makes the v2 store index equal on all members. The index also counts the cluster version and the member's
    attributes, which a member with a slow startup proposes more than once. The arguments apply to each request."""
    def version(member):
        return member.request("GET", "/version", **arguments).json()["etcdcluster"]

    def index(member):
        return int(member.request("GET", member.key("/"), **arguments).header("X-Etcd-Index"))
    for member in members:
        harness.eventually(lambda m=member: version(m) != "not_decided", 20, "a version")
    if not all(member.has_v2 for member in members):
        return
    while len({*(indexes := [index(member) for member in members])}) > 1:
        behind = members[indexes.index(min(indexes))]
        behind.request("PUT", behind.key("/_settle"), form={"value": "1"}, **arguments)


class Pair:
    """Two single members that advertise the same URLs. If `reference` or `ours` is None, only one member runs."""

    def __init__(self, reference, ours=harness.OURS, advertised=None, cors="*"):
        """`cors` is the default of etcd, not ours."""
        advertised_peer, advertised_client = advertised or (
            f"http://127.0.0.1:{harness.free_port()}" for _ in range(2))
        self.members = []
        for binary in filter(None, (reference, ours)):
            member = harness.Member("twin", binary)
            member.flags = ["--initial-advertise-peer-urls", advertised_peer,
                            "--advertise-client-urls", advertised_client, "--cors", cors]
            member.initial_cluster = f"twin={advertised_peer}"
            self.members.append(member)
        self.theirs, self.ours = self.members[0], self.members[-1]
        self.peer = advertised_peer

    def __enter__(self):
        try:
            for member in self.members:
                member.start()
            for member in self.members:
                member.wait_ready()
            settle(self.members)
            self.id = self.theirs.members()[0]["id"]
            return self
        except BaseException:
            self.close()
            raise

    def __exit__(self, *_):
        self.close()

    def close(self):
        for member in self.members:
            member.close()

    def send(self, member, case):
        """Returns the response to a case. A broken connection counts as a special response."""
        data = case.encoded()
        data = data.replace(b"{id}", self.id.encode())
        if b"{peer}" in data:
            body = case.body.replace(b"{peer}", self.peer.encode())
            data = rawhttp.encode(case.method, case.target.replace("{id}", self.id),
                                  case.headers, body)
        try:
            with rawhttp.Wire(member.address) as wire:
                wire.send(data)
                return wire.response(case.method)
        except (OSError, ValueError) as error:
            return rawhttp.Response(f"no answer: {type(error).__name__}", [])

    def both(self, scenario):
        """Runs scenario(member) on the reference and then on ours, and returns both results."""
        return scenario(self.theirs), scenario(self.ours)
