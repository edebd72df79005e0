"""Records the files of a release of etcd-swift, which every later build must read: record.py VERSION

It writes VERSION.zip beside this file, and never replaces one. The zip file has a data directory, a store with an
encrypted backup and an archive, and the secret key, which protects nothing else."""

import pathlib
import shutil
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(folder) for folder in HERE.parents[1].iterdir() if folder.is_dir()]

import harness
import recorded_data
from backup_tools import archiving, await_archive, new_key
from v3_client import Client, done


def record(member, folder, target):
    """The archive has every kind of change that `EffectHash` covers."""
    member.put("/first", "value")
    with Client(member.client) as client:
        client.put("first", "value")
    member.terminate()
    member.start([*archiving(f"file://{folder}/store"), "--backup-recipients", new_key(folder / "key")]).wait_ready()
    await_archive(member)
    member.put("/v2key", "value")
    with Client(member.client) as client:
        lease = client.grant(600).ID
        client.put("revoked", lease=lease)
        done(client.call("LeaseRevoke", ID=lease))
        recorded_data.fill(client)
        done(client.call("AuthEnable"))
        token = done(client.call("Authenticate", **recorded_data.ROOT)).token
        done(client.call("AuthDisable", metadata=[("token", token)]))
        client.put("last", "value")
        state = recorded_data.state(client)
    await_archive(member)
    member.terminate()
    shutil.copytree(member.data_dir, folder / "data")
    recorded_data.pack(target, folder, {"state": state})


def main(version):
    target = HERE / f"{version}.zip"
    if target.exists():
        sys.exit(f"{target} exists already")
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        member = harness.single(flags=["--snapshot-count", "100"])
        try:
            record(member, folder, target)
        finally:
            member.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
