"""A cluster with the users root and team in both APIs, and the switches of both authentications."""

from auth_tools import basic
from v3_client import Client, done, prefix_end

PASSWORD = "pw"
ROOT = basic("root", PASSWORD)
TEAM = basic("team", PASSWORD)
STATES = ["none", "v3", "v2", "both"]


def add_v3_users(member, prefix="/team/"):
    with Client(member.client) as client:
        done(client.call("RoleAdd", name="team"))
        done(client.call("RoleGrantPermission", name="team",
                         perm={"permType": "READWRITE", "key": prefix, "range_end": prefix_end(prefix)}))
        for name in ("root", "team"):
            done(client.call("UserAdd", name=name, password=PASSWORD))
            done(client.call("UserGrantRole", user=name, role=name))


def add_v2_users(member):
    rights = {"kv": {"read": ["/team/*"], "write": ["/team/*"]}}
    for path, body in [("roles/team", {"role": "team", "permissions": rights}),
                       ("users/root", {"user": "root", "password": PASSWORD}),
                       ("users/team", {"user": "team", "password": PASSWORD, "roles": ["team"]})]:
        assert member.request("PUT", f"/v2/auth/{path}", headers=ROOT, json_body=body).status in (200, 201)


def token(client, name):
    """Returns the metadata that a client with this user sends."""
    answer = client.call("Authenticate", name=name, password=PASSWORD)
    assert answer.ok or "not enabled" in answer.message, answer
    return [("token", answer.token)] if answer.ok else []


def enter(member, state):
    """Switches both authentications. The role guest permits everything, except in the state "v2"."""
    def switch_v2(method):
        assert member.request(method, "/v2/auth/enable", headers=ROOT).status in (200, 409)
    switch_v2("DELETE")
    if state not in ("none", "v3"):
        switch_v2("PUT")
    if state == "v2":
        assert member.request("DELETE", "/v2/auth/roles/guest", headers=ROOT).status == 200
    with Client(member.client) as client:
        done(client.call("AuthEnable" if state in ("v3", "both") else "AuthDisable", metadata=token(client, "root")))
