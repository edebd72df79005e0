"""Records what a program stores, which every later build must open: record.py PROGRAM format-N

It writes format-N.zip beside this file, and never replaces one. For a cluster version below 3.6 and one above, the zip
file has the data directory after a kill and after a stop, and a store with a backup and an archive. The second store is
encrypted, and has its secret key beside it, which protects nothing else."""

import os
import pathlib
import shutil
import sys
import tempfile

if len(sys.argv) != 3:
    sys.exit(__doc__)
HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(folder) for folder in HERE.parents[1].iterdir() if folder.is_dir()]
os.environ["ETCD_SWIFT_BINARY"] = os.path.abspath(sys.argv[1])

import content
import harness
import own_formats
import recorded_data
import v3_content
from backup_tools import archiving, await_archive, new_key
from v3_client import Client, done


def add_v2_user(member, name):
    role = {"role": name, "permissions": {"kv": {"read": ["/texts/*"], "write": [f"/{name}"]}}}
    assert member.request("PUT", f"/v2/auth/roles/{name}", json_body=role).status == 201
    user = {"user": name, "password": name, "roles": [name]}
    assert member.request("PUT", f"/v2/auth/users/{name}", json_body=user).status == 200


def fill_backup(member):
    content.fill(member.address)
    harness.eventually(lambda: member.get("/expiring").status == 404, 20, "the end of the short TTL")
    add_v2_user(member, "early")
    assert member.request("PUT", "/v2/auth/users/root", json_body={"user": "root", "password": "root"}).status == 201
    with Client(member.client) as client:
        # An encrypted backup cannot be compressed.
        recorded_data.fill(client, large=10_000)


def fill_archive(member):
    """Makes every kind of change that `EffectHash` covers."""
    assert member.put("/late/key", "value", ttl=content.FAR_TTL_SECONDS).status == 201
    assert member.delete("/deep", "?recursive=true").status == 200
    add_v2_user(member, "late")
    with Client(member.client) as client:
        v3_content.fill(client, seed=2, count=400)
        done(client.call("RoleAdd", name="late"))
        done(client.call("UserAdd", name="late's", password="late"))
        done(client.call("UserGrantRole", user="late's", role="late"))
        done(client.call("RoleGrantPermission", name="late", perm={"permType": "READ", "key": "last"}))
        done(client.call("UserDelete", name="odd's"))
        done(client.call("AuthEnable"))
        token = done(client.call("Authenticate", **recorded_data.ROOT)).token
        done(client.call("AuthDisable", metadata=[("token", token)]))
        client.put("last", "value")


def record(version, folder):
    """Returns the states of the backup and of the end."""
    member = harness.single(flags=["--snapshot-count", "100", "--bcrypt-cost", "4", "--emulated-version", version])
    try:
        fill_backup(member)
        states = {"backup": own_formats.state(member)}
        member.terminate()
        encryption = [] if version == "3.5" else ["--backup-recipients", new_key(folder / "key")]
        member.start([*archiving(f"file://{folder}/store"), *encryption])
        harness.eventually(lambda: '"saved backup"' in member.log(), 40, "a backup")
        await_archive(member.wait_ready())
        fill_archive(member)
        states["end"] = own_formats.state(member)
        assert member.cluster_version() == f"{version}.0"
        await_archive(member)
        member.kill()
        shutil.copytree(member.data_dir, folder / "killed")
        member.start().wait_ready().terminate()
        shutil.copytree(member.data_dir, folder / "stopped")
        return states
    finally:
        member.close()


def main(name):
    target = HERE / f"{name}.zip"
    if target.exists():
        sys.exit(f"{target} exists already")
    with tempfile.TemporaryDirectory() as root:
        expected = {}
        for version in own_formats.CLUSTER_VERSIONS:
            folder = pathlib.Path(root, version)
            folder.mkdir()
            expected[version] = record(version, folder)
        recorded_data.pack(target, root, expected)


main(sys.argv[2])
