"""manual/migration.md and its script `migrate`: migration and rollback under systemd with common units, and the check
that a member has kept its data."""

import os
import shutil
import subprocess

import pytest

import harness
import image_engine
import test_packages
from machine import ADDRESSES, BLOCKS, ENVIRONMENT, Machine, assert_cluster_recovered
from test_runbooks import Writer, copy_certificate, only
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="packages are made of our program only")

UNIT = "/etc/systemd/system/etcd.service"
OURS = "/usr/bin/etcd-swift"
LOST = "FAILED: the member does not have its old data"
# Debian's unit is installed. etcd 3.4 serves the v2 API only with this setting.
DEBIAN = {"/etc/default/etcd": 'ETCD_ENABLE_V2="true"\n'}
# The package of CentOS 7 has etcd 3.3, as Debian 11 has.
CENTOS = {"/etc/etcd/etcd.conf": """#[Member]
ETCD_DATA_DIR="/var/lib/etcd/default.etcd"
ETCD_LISTEN_CLIENT_URLS="http://localhost:2379"
ETCD_NAME="default"
#[Clustering]
ETCD_ADVERTISE_CLIENT_URLS="http://localhost:2379"
""", UNIT: r"""[Service]
Type=notify
WorkingDirectory=/var/lib/etcd/
EnvironmentFile=-/etc/etcd/etcd.conf
User=etcd
ExecStart=/bin/bash -c "GOMAXPROCS=$(nproc) /usr/bin/etcd --name=\"${ETCD_NAME}\" --data-dir=\"${ETCD_DATA_DIR}\" --listen-client-urls=\"${ETCD_LISTEN_CLIENT_URLS}\""
Restart=on-failure
LimitNOFILE=65536
"""}
# This unit has Windows line endings, reaches etcd through a link, and does not wait until the member is ready.
HAND_WRITTEN = {UNIT: r"""[Service]
User=etcd
WorkingDirectory=/var/lib/etcd
ExecStart = /bin/etcd --enable-v2 \
#  --debug \
  --data-dir 'keys & more'
#ExecStart=/usr/bin/etcd
""".replace("\n", "\r\n")}
OVERRIDE = {"/etc/etcd/etcd.yml": "name: default\ndata-dir: /var/lib/etcd/yaml\nenable-v2: true\n",
            f"{UNIT}.d/override.conf": "[Service]\nExecStart=\nExecStart=/usr/bin/etcd --config-file /etc/etcd/%p.yml"}
WRAPPER = {"/usr/local/bin/etcd": "#!/bin/sh\nexec /usr/bin/etcd --enable-v2 --data-dir /var/lib/etcd/wrapped\n",
           UNIT: "[Service]\nType=notify\nUser=etcd\nExecStart=/usr/local/bin/etcd\n"}
UNITS = {"Debian": DEBIAN, "CentOS": CENTOS, "hand-written": HAND_WRITTEN, "override": OVERRIDE}


def kubeasz(machine, machines):
    """Returns a unit with the layout and the flags of kubeasz, and the certificates of our manual."""
    tls, url = "/etc/etcd-swift/tls", f"https://{machine.address}"
    flags = {"name": machine.name, "data-dir": "/var/lib/etcd", "snapshot-count": 50000,
             "cert-file": f"{tls}/member.crt", "key-file": f"{tls}/member.key", "trusted-ca-file": f"{tls}/ca.crt",
             "peer-cert-file": f"/root/peer-{machine.name}.crt", "peer-key-file": f"/root/peer-{machine.name}.key",
             "peer-trusted-ca-file": "/root/peer-ca.crt",
             "listen-peer-urls": f"{url}:2380", "initial-advertise-peer-urls": f"{url}:2380",
             "listen-client-urls": f"{url}:2379,http://127.0.0.1:2379", "advertise-client-urls": f"{url}:2379",
             "initial-cluster": ",".join(f"{each.name}=https://{each.address}:2380" for each in machines),
             "initial-cluster-token": "etcd-cluster-0", "initial-cluster-state": "new",
             "auto-compaction-retention": 1, "max-request-bytes": 10 << 20, "quota-backend-bytes": 8 << 30}
    command = " \\\n  ".join(["/opt/kube/bin/etcd", *(f"--{flag}={value}" for flag, value in flags.items())])
    return {UNIT: f"[Service]\nType=notify\nWorkingDirectory=/var/lib/etcd/\nExecStart={command}\nRestart=always\n"}


@pytest.fixture(scope="module")
def deb(tmp_path_factory):
    return test_packages.build("deb", tmp_path_factory)


@pytest.fixture
def set_up(deb, closing):
    """set_up(name) makes a machine with the package."""
    if os.geteuid() != 0:
        pytest.skip("needs root")
    wire = closing(image_engine.Machines(ADDRESSES))

    def make(name="alone"):
        machine = closing(Machine(name, wire, deb))
        machine.shell(BLOCKS["install"])
        return machine
    return make


def start_etcd(machine, files):
    for path, text in files.items():
        machine.file(path).parent.mkdir(exist_ok=True)
        machine.file(path).write_text(text)
        machine.file(path).chmod(0o755 if text.startswith("#!") else 0o644)
    machine.shell("systemctl daemon-reload; systemctl start --no-block etcd")


def with_keys(machine, files):
    """Starts a single etcd, and writes the key `old` with both APIs."""
    start_etcd(machine, files)
    harness.eventually(lambda: machine.attempt("etcd-swift ctl endpoint health").returncode == 0, 60, "etcd")
    put(machine, "old")
    return machine


def put(machine, name):
    machine.shell(f"ETCDCTL_API=3 etcdctl put {name} v3; ETCDCTL_API=2 etcdctl set dir/{name} 'v2 $x'")


def state(machine):
    """Returns the running program, its user and its keys."""
    return machine.shell("""pid=$(systemctl show -p MainPID --value etcd)
        stat -c %U /proc/$pid; readlink /proc/$pid/exe
        ETCDCTL_API=3 etcdctl get --prefix ''
        export ETCDCTL_API=2
        for key in $(etcdctl ls -r -p --sort | grep -v /$); do echo $key; etcdctl get $key; done""")


def assert_fails(result, message):
    assert result.returncode == 1 and message in result.stderr.splitlines()[-1], result


@pytest.mark.parametrize("unit", UNITS)
@pytest.mark.long_except("hand-written")
def test_migration_and_rollback(set_up, unit):
    alone = with_keys(set_up(), UNITS[unit])
    before = state(alone)
    assert before.splitlines() == ["etcd", "/usr/bin/etcd", "old", "v3", "/dir/old", "v2 $x"]
    for block in ("migration-before", "migration-backup", "take-over", "migration-version"):
        alone.do_alone(block)
    alone.shell(BLOCKS["take-over"])
    if unit == "Debian":
        alone.shell("dpkg -i /var/cache/apt/archives/etcd-server_*.deb; systemctl restart etcd")
    assert state(alone) == before.replace("/usr/bin/etcd", OURS)
    # Debian's unit names the member after its machine.
    name = alone.shell("uname -n").strip() if unit == "Debian" else "default"
    alone.assert_recovered_alone({"old": "v3"}, name)
    put(alone, "new")
    held = state(alone)
    for _ in range(2):
        alone.do_alone("give-back")
    assert state(alone) == held.replace(OURS, "/usr/bin/etcd")
    alone.assert_recovered_alone({"old": "v3", "new": "v3"}, name)


@pytest.mark.long
def test_three_members_of_kubeasz_with_a_writer(set_up):
    machines = [set_up(f"infra{number}") for number in range(3)]
    machines[0].do("authority")
    machines[0].do("certificates")
    for each in machines:
        copy_certificate(machines[0], each)
        each.do("configure")
        each.shell("install -D /usr/bin/etcd /opt/kube/bin/etcd")
        start_etcd(each, kubeasz(each, machines))
    assert_cluster_recovered(machines, {})
    assert_fails(machines[0].attempt(ENVIRONMENT + BLOCKS["take-over"]), "must name only the member")
    writer = Writer(machines[0])
    try:
        for block, program in [("take-over", OURS), ("give-back", "/opt/kube/bin/etcd")]:
            for each in machines:
                writer.wait_for_more()
                assert f"OK: the service runs {program}," in each.ask(f"export {only(each)}\n{BLOCKS[block]}")
    finally:
        kept = writer.stop()
    assert_fails(machines[0].attempt(f"{ENVIRONMENT}\nexport {only(machines[2])}\n{BLOCKS['take-over']}"),
                 "is another member")
    assert_cluster_recovered(machines, {f"writer/{number}": number for number in kept})


@pytest.mark.long
def test_wrapper_script_is_changed_by_hand(set_up):
    alone = with_keys(set_up(), WRAPPER)
    before = state(alone)
    assert_fails(alone.attempt(BLOCKS["take-over"]), "does not name a running etcd")
    assert state(alone) == before
    alone.do_alone("migration-record")
    alone.shell(f"sed -i s,/usr/bin/etcd,{OURS}, /usr/local/bin/etcd; systemctl restart etcd")
    alone.do_alone("migration-check")
    assert_fails(alone.attempt(BLOCKS["take-over"]), "there is no record")
    assert state(alone) == before.replace("/usr/bin/etcd", OURS)


@pytest.mark.long
@pytest.mark.parametrize("change, message", [
    (f"mv {UNIT}.d/override.conf {UNIT}.d/zzz.conf; systemctl daemon-reload", "cannot keep the command"),
    ("echo 'election-timeout: 1' >> /etc/etcd/etcd.yml", "rejects the configuration"),
], ids=["later drop-in", "configuration"])
def test_refusal_leaves_etcd_running(set_up, change, message):
    alone = with_keys(set_up(), OVERRIDE)
    alone.shell(change)
    look = "systemctl show -p MainPID -p DropInPaths etcd"
    before = alone.shell(look)
    assert_fails(alone.attempt(BLOCKS["take-over"]), message)
    assert alone.shell(look) == before


@pytest.mark.long
def test_empty_cluster_fails_until_the_data_is_back(set_up):
    alone = with_keys(set_up(), OVERRIDE)
    before = state(alone)
    alone.shell("sed -i s,/yaml,/empty, /etc/etcd/etcd.yml")
    for _ in range(2):
        assert_fails(alone.attempt(BLOCKS["take-over"]), LOST)
    alone.shell("sed -i s,/empty,/other, /etc/etcd/etcd.yml")
    assert_fails(alone.attempt(BLOCKS["give-back"]), LOST)
    alone.shell("systemctl stop etcd; sed -i s,/other,/yaml, /etc/etcd/etcd.yml")
    alone.shell(BLOCKS["give-back"])
    assert state(alone) == before


@pytest.fixture
def migrate(tmp_path):
    """migrate(command, member) runs the script without systemd."""
    (tmp_path / "etcd-swift").symlink_to(os.path.abspath(harness.OURS))
    return lambda command, member: subprocess.run(
        [harness.ROOT / "packaging/systemd/migrate", command, "no-such-service"], capture_output=True, text=True,
        env={"HOME": tmp_path, "PATH": f"{tmp_path}:/usr/bin:/bin", "ETCDCTL_ENDPOINTS": member.client})


@pytest.mark.long
def test_common_client_url_does_not_hide_a_stopped_member(closing, migrate):
    first, *others = closing(harness.Cluster(3)).members
    for member in (first, *others):
        member.start([f"--advertise-client-urls={first.client}"])
    first.wait_ready()
    others[0].kill()
    first.wait_ready()
    assert_fails(migrate("switch", first), "the cluster is not healthy")


@pytest.mark.long
@pytest.mark.parametrize("is_compacted", [False, True])
def test_check_permits_writes(start, migrate, is_compacted):
    member = start()
    with Client(member.client) as client:
        client.put("changed", "old")
        client.put("deleted")
        assert migrate("record", member).returncode == 0
        done(client.call("DeleteRange", key=b"deleted"))
        revision = client.put("changed", "new").header.revision
        if is_compacted:
            done(client.call("Compact", revision=revision))
    result = migrate("check", member)
    assert (result.returncode, "note:" in result.stdout) == (0, is_compacted), result
    assert_fails(migrate("check", member), "no record")


@pytest.mark.long
@pytest.mark.parametrize("fault", ["older copy", "value", "members", "v2"])
def test_check_detects_each_fault(start, migrate, tmp_path, fault):
    member = start()
    assert member.request("PUT", "/v2/keys/key?value=v2").status == 201
    if fault == "older copy":
        # The copy matches the record of a postponed migration.
        assert migrate("record", member).returncode == 0
    member.terminate()
    shutil.copytree(member.data_dir, tmp_path / "copy")
    member.start().wait_ready()
    with Client(member.client) as client:
        client.put("key", "right")
    assert migrate("record", member).returncode == 0
    marker = next(tmp_path.glob("etcd-swift-migration-*")).read_text().split()[0]
    member.terminate()
    if fault in ("older copy", "value"):
        shutil.rmtree(member.data_dir)
        shutil.copytree(tmp_path / "copy", member.data_dir)
    member.start().wait_ready()
    with Client(member.client) as client:
        client.put("key", "wrong")
        if fault == "v2":
            assert member.request("DELETE", f"/v2/keys/{marker}").status == 200
        if fault == "members":
            done(client.call("MemberAdd", peerURLs=["http://127.0.0.1:1"], isLearner=True))
        if fault == "value":
            # With the same markers, only the hash can show the difference.
            client.put(marker, "v3 marker")
            member.request("PUT", f"/v2/keys/{marker}?value=v2+marker")
    assert_fails(migrate("check", member), LOST + (": the keys differ" if fault == "value" else ";"))
