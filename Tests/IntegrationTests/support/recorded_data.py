"""Data directories and snapshots of released servers as zip files, with the state that a client
saw. testdata/releases/record.py writes them; tests open them with our program."""

import hashlib
import json
import os
import pathlib
import zipfile

import v3_content
import v3_messages
from v3_client import Client, done

EXPECTED = "expected.json"
PERMISSIONS = [("reader", "READ", "k/", "k0"), ("writer", "WRITE", "t/other", ""),
               ("odd", "READWRITE", b"\xff\xfe", b"\0")]
ROOT = {"name": "root", "password": "pass"}


def pack(path, folder, expected):
    """Writes all files below the folder. The zeros at their ends, which the WAL preallocates, are
    replaced by a size."""
    sizes = {}
    with zipfile.ZipFile(path, "w", zipfile.ZIP_LZMA) as archive:
        for file in sorted(item for item in pathlib.Path(folder).rglob("*") if item.is_file()):
            name = str(file.relative_to(folder))
            sizes[name] = file.stat().st_size
            archive.writestr(name, file.read_bytes().rstrip(b"\0"))
        archive.writestr(EXPECTED, json.dumps({**expected, "sizes": sizes}, indent=1))


def unpack(path, folder):
    """Restores the files and returns what `pack` was given."""
    with zipfile.ZipFile(path) as archive:
        archive.extractall(folder)
    expected = json.loads((pathlib.Path(folder) / EXPECTED).read_text())
    for name, size in expected.pop("sizes").items():
        os.truncate(os.path.join(folder, name), size)
    return expected


def fill(client, **sizes):
    """Data of every kind, users and roles."""
    v3_content.fill(client, **sizes)
    for role, kind, key, end in PERMISSIONS:
        done(client.call("RoleAdd", name=role))
        done(client.call("RoleGrantPermission", name=role,
                         perm={"permType": kind, "key": key, "range_end": end}))
        done(client.call("UserAdd", name=f"{role}'s", password=role))
        done(client.call("UserGrantRole", user=f"{role}'s", role=role))
    done(client.call("UserAdd", **ROOT))
    done(client.call("UserGrantRole", user="root", role="root"))


def digest(message):
    return hashlib.sha256(message.SerializeToString(deterministic=True)).hexdigest()[:16]


def state(client):
    """Returns all that a client can see, as JSON."""
    visible = v3_content.visible_state(client)
    keys = [v3_messages.MESSAGE["KeyValue"].FromString(raw) for raw in visible.pop("keys")]
    users = done(client.call("UserList")).users
    roles = done(client.call("RoleList")).roles
    return {
        **visible,
        "attached": {str(lease): [repr(key) for key in held]
                     for lease, held in visible["attached"].items()},
        "keys": {repr(kv.key)[:60]: digest(kv) for kv in keys},
        "members": sorted([f"{member.ID:x}", member.name, *member.peerURLs, member.isLearner]
                          for member in done(client.call("MemberList")).members),
        "users": {user: list(done(client.call("UserGet", name=user)).roles) for user in users},
        "roles": {role: [digest(perm) for perm in done(client.call("RoleGet", role=role)).perm]
                  for role in roles},
        "alarms": [digest(alarm) for alarm in done(client.call("Alarm")).alarms],
    }


def state_of(member):
    with Client(member.client) as client:
        return state(client)


def versions(member):
    """Returns the fields of /version, except for the server version."""
    found = member.request("GET", "/version").json()
    found.pop("etcdserver")
    return found
