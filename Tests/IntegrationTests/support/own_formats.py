"""What the recordings of our stored formats (testdata/own) are compared by."""

import hashlib
import json

import content
import recorded_data
from auth_tools import basic
from v3_client import Client, done

# Below 3.6, the v2 keys are in the snapshot files; from 3.6 on, they are in the database.
CLUSTER_VERSIONS = ("3.5", "3.7")


def state(member):
    """Returns all that clients of both APIs can see, as JSON."""
    with Client(member.client) as client:
        v3 = recorded_data.state(client)
        v3["ttls"] = [done(client.call("LeaseTimeToLive", ID=lease)).grantedTTL for lease in v3["leases"]]
    tree, *hidden = content.visible_state(member)
    nodes = {node["key"]: hashlib.sha256(json.dumps(node, sort_keys=True).encode()).hexdigest()[:16]
             for node in tree["nodes"]}
    accounts = {kind: member.request("GET", f"/v2/auth/{kind}").json()[kind] for kind in ("users", "roles")}
    return {**v3, "v2": {"nodes": nodes, "hidden": hidden, **accounts}}


def assert_passwords(member, expected):
    """Enables authentication in each API in turn, and asserts that all users of a state have their passwords."""
    assert member.request("PUT", "/v2/auth/enable").status == 200
    for user in expected["v2"]["users"]:
        statuses = [member.request("GET", "/v2/keys/texts/00", headers=basic(user["user"], password)).status
                    for password in (user["user"], "wrong")]
        assert statuses == [200, 401], user
    assert member.request("DELETE", "/v2/auth/enable", headers=basic("root", "root")).status == 200
    with Client(member.client) as client:
        done(client.call("AuthEnable"))
        for name in expected["users"]:
            password = recorded_data.ROOT["password"] if name == "root" else name.removesuffix("'s")
            assert done(client.call("Authenticate", name=name, password=password)).token
