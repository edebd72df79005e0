"""manual/migration.md and its script `migrate`: migration, rollback and the last step under systemd with common
units, and the check that a member has kept its data."""

import os
import re
import shutil
import subprocess

import pytest

import harness
import migrating
import package_tools
from machine import BLOCKS, ENVIRONMENT, Writer, assert_cluster_recovered, copy_certificate, only
from migrating import DEBIAN, OURS, UNIT, WRAPPER, finished, put, start_etcd, state, wait_for_health, with_keys
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="packages are made of our program only")
deb, set_up = migrating.deb, migrating.set_up

LOST = "FAILED: the member does not have its old data"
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
"""}  # noqa: E501 (the line of the real unit)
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
UNITS = {"Debian": DEBIAN, "CentOS": CENTOS, "hand-written": HAND_WRITTEN, "override": OVERRIDE}
OTHER_LAYOUTS = {
    "more files": {"/etc/default/etcd": """ETCD_ENABLE_V2="true"
ETCD_WAL_DIR="/var/lib/etcd/wal"
ETCD_PEER_AUTO_TLS="true"
ETCD_AUTH_TOKEN="jwt,pub-key=/etc/etcd/jwt.pub,priv-key=/etc/etcd/jwt.key,sign-method=RS256"
"""},
    "volume": {"/etc/default/etcd": 'ETCD_ENABLE_V2="true"\nETCD_DATA_DIR="/data/etcd"\n'},
}
PREPARATIONS = {
    "more files": """mkdir /etc/etcd; cd /etc/etcd; openssl genrsa -out jwt.key 2048
        openssl rsa -in jwt.key -pubout -out jwt.pub; chown etcd jwt.*""",
    "volume": "mkdir /data; mount -t tmpfs tmpfs /data; install -d -m 700 -o etcd /data/etcd",
}
ON_VOLUME = f"""{PREPARATIONS["volume"]}
    mkdir {UNIT}.d; echo -e '[Service]\\nEnvironment=ETCD_DATA_DIR=/data/etcd' > {UNIT}.d/data.conf"""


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


def assert_fails(result, message):
    assert result.returncode == 1 and message in result.stderr.splitlines()[-1], result


@pytest.mark.parametrize("unit", UNITS)
@pytest.mark.long_except("hand-written")
def test_migration_and_rollback(set_up, unit):
    alone = with_keys(set_up(), UNITS[unit])
    before = state(alone)
    assert before.splitlines() == ["etcd", "/usr/bin/etcd", "old", "v3", "/dir/old", "v2 $x"]
    for block in ("migration-before", "migration-backup", "take-over", "migration-version"):
        assert "only the marker" not in alone.do_alone(block)
    alone.shell(BLOCKS["take-over"])
    if unit == "Debian":
        alone.shell("dpkg -i /var/cache/apt/archives/etcd-server_*.deb; systemctl restart etcd")
    assert state(alone) == before.replace("/usr/bin/etcd", OURS)
    # Debian's unit names the member after its machine.
    name = alone.shell("uname -n").strip() if unit == "Debian" else "default"
    alone.assert_recovered_alone({"old": "v3"}, name)
    # The tools find the member in etcd's unit, and not in the unused configuration of our package.
    database = alone.shell("readlink /proc/$(systemctl show -p MainPID --value etcd)/fd/* | grep -m1 snap/db$")
    report = alone.shell("etcd-swift snapshot save drill.db; etcd-swift snapshot restore drill.db --dry-run")
    assert f"member:   {name} in {database.replace('/member/snap/db', '')}" in report
    put(alone, "new")
    held = state(alone)
    for _ in range(2):
        assert "only the marker" not in alone.do_alone("give-back")
    assert state(alone) == held.replace(OURS, "/usr/bin/etcd")
    alone.assert_recovered_alone({"old": "v3", "new": "v3"}, name)


@pytest.mark.long
@pytest.mark.parametrize("state", ["v3", "v2", "both"])
def test_migration_with_users(set_up, state):
    alone = with_keys(set_up(), UNITS["hand-written"])
    if state != "v3":
        alone.shell("export ETCDCTL_API=2; etcdctl user add root:pw; etcdctl auth enable; "
                    "etcdctl -u root:pw role remove guest")
    if state != "v2":
        alone.shell("export ETCDCTL_API=3; etcdctl user add root:pw; etcdctl auth enable")
    users = "export ETCDCTL_USER=root:pw ETCDCTL_USERNAME=root:pw\n"
    for block in ("migration-backup", "take-over", "migration-backup"):
        assert "only the marker" not in alone.shell(users + BLOCKS[block])
    assert alone.program("etcd")[1] == OURS
    assert alone.shell(users + "ETCDCTL_API=2 etcd-swift ctl get dir/old") == "v2 $x\n"
    alone.shell(users + BLOCKS["give-back"])
    assert alone.program("etcd")[1] == "/usr/bin/etcd"


@pytest.mark.parametrize("unit", [*UNITS, "more files", "volume"])
@pytest.mark.long
def test_last_step(set_up, unit):
    alone = set_up()
    alone.shell(PREPARATIONS.get(unit, ":"))
    with_keys(alone, (UNITS | OTHER_LAYOUTS)[unit])
    expected = finished(state(alone))
    assert_fails(alone.attempt(BLOCKS["migration-finish"]), "does not run etcd-swift")
    alone.shell(BLOCKS["take-over"])
    if unit == "more files":
        alone.shell("""install -d -o etcd /srv/backups; install -o etcd -m 644 /dev/null /srv/backups/foreign
            echo -e 'ETCD_BACKUP_URL="file:///srv/backups"\\nETCD_BACKUP_INTERVAL="2s"' >> /etc/default/etcd
            echo 'ETCD_AUDIT_LOG="/var/lib/etcd/audit.log"' >> /etc/default/etcd
            systemctl restart etcd; until ls /srv/backups/*.db; do sleep 1; done""")
        # A member that is killed while it writes to the store leaves such files.
        for name in (".etcd-{}-1-2-3-4-5.db.6.part", ".archive-2+{}.6.part", ".probe.6"):
            name = name.format("$(date -u +%Y%m%dT%H%M%SZ)")
            alone.shell(f"install -o etcd -m 600 /dev/null /srv/backups/{name}")
    alone.shell(f"chmod 644 {package_tools.CONF}")
    for _ in range(2):
        assert "you can remove etcd" in alone.shell(BLOCKS["migration-finish"])
    assert alone.shell(f"find {package_tools.CONF}* -perm /007") == ""
    for block in ("take-over", "give-back"):
        assert_fails(alone.attempt(BLOCKS[block]), "the migration is finished")
    # Nothing that starts etcd's service may yield an empty member.
    alone.shell("systemctl stop etcd-swift; systemctl start etcd; ! systemctl is-active etcd")
    alone.shell(f"{BLOCKS['migration-purge']}\nrm -rf /etc/etcd; systemctl start etcd-swift")
    assert state(alone, "etcd-swift") == expected
    data = "/data/etcd" if unit == "volume" else "/var/lib/etcd-swift"
    assert alone.shell(f"find {data} ! -user etcd-swift -o -perm /066 ! -name cert.pem") == ""
    if unit == "more files":
        assert alone.shell("find /srv/backups ! -user etcd-swift") == "/srv/backups/foreign\n"
        assert alone.file("/var/log/etcd-swift/audit.log").exists()
        put(alone, "later")
        expected = state(alone, "etcd-swift")
        backups = alone.shell("ls /srv/backups")
        harness.eventually(lambda: alone.shell("ls /srv/backups") != backups, 60, "a backup by our user")
        alone.shell("rm -r /srv/backups")
    if unit != "volume":
        alone.reboot()
        wait_for_health(alone)
        assert state(alone, "etcd-swift") == expected


@pytest.mark.long
@pytest.mark.parametrize("files, volumes", [
    (DEBIAN | {f"{UNIT}.d/root.conf": "[Unit]\nRequiresMountsFor=/var/lib/etcd\n[Service]\nUser=root\n"},
     ["/var/lib/etcd"]),
    # This unit had `StateDirectory=etcd`.
    (DEBIAN | {f"{UNIT}.d/strict.conf": "[Service]\nProtectSystem=strict\nReadWritePaths=/var/lib/etcd\n"},
     ["/var/lib/etcd"]),
    (CENTOS, ["/var/lib/etcd/default.etcd"]),
    ({"/etc/default/etcd": "ETCD_ENABLE_V2=true\nETCD_DATA_DIR=/var/lib/etcd\nETCD_WAL_DIR=/var/lib/etcd/fast/wal\n"},
     ["/var/lib/etcd/fast", "/var/lib/etcd"]),
], ids=["root", "home of etcd", "data directory", "data and WAL"])
def test_volume_survives_the_purge(set_up, files, volumes):
    """The volumes are bind mounts, because these machines have no disks. They are listed innermost first."""
    alone = set_up()
    for number, path in enumerate(reversed(volumes)):
        alone.shell(f"""install -d -m 700 -o etcd /disk{number} {path}
            echo '/disk{number}\t{path}/ none bind' >> /etc/fstab; mount {path}""")
    user, _, keys = state(with_keys(alone, files)).split("\n", 2)
    expected = f"etcd-swift\n{OURS}\n{keys}"
    alone.shell(f"{BLOCKS['take-over']}\ninstall -d -o nobody /srv/etcd")

    def move(old, new):
        return BLOCKS["migration-move-volume"].replace("=/var/lib/etcd ", f"={old} ").replace("/srv/etcd", new)

    def assert_refused(commands):
        assert alone.attempt(commands).returncode != 0
        assert alone.program("etcd") == (user, OURS)

    def assert_needs_each_volume(service):
        for new in places:
            alone.shell(f"""systemctl stop {service}; umount {new}; cp /etc/fstab fstab
                sed -i 's|.* {new}/* .*|none {new} missing nofail|' /etc/fstab; systemctl daemon-reload""")
            assert "dependency" in alone.attempt(f"systemctl start {service}").stderr
            alone.shell(f"rmdir {new}; cp fstab /etc/fstab; systemctl daemon-reload; systemctl start {service}")

    # Neither a stale line nor a directory of another user stops the member.
    alone.shell("echo '/disk0 /var/lib/etcd/stale none bind,noauto' >> /etc/fstab")
    assert_refused(move("/var/lib/etcd/stale", "/srv/stale"))
    alone.shell("sed -i /stale/d /etc/fstab; cp /etc/fstab original")
    assert_refused(move(volumes[0], "/srv/etcd"))
    places = [f"/srv/volume{number}" for number in range(len(volumes))]
    for path, new in zip(volumes, places):
        assert_fails(alone.attempt(BLOCKS["migration-finish"]), f"would empty the volume at {path};")
        # The completion of a shell ends the paths with a slash.
        commands = move(f"{path}/", f"{new}/")
        assert "busy" in alone.attempt(f"cd {path}; {commands}").stderr
        # After an interruption with the volume unmounted, the member must not start without its data.
        alone.shell(f"umount {path}; rmdir {new}; systemctl start etcd; mountpoint {path}")
        alone.shell(commands)
        # A second run changes nothing.
        assert_refused(move(path, new))
    alone.shell("cmp original /etc/fstab.bak.~1~")
    assert_needs_each_volume("etcd")
    alone.shell("install -D /dev/null /disk0/other/member/snap/db")
    assert_fails(alone.attempt(BLOCKS["migration-finish"]), "of another member")
    alone.shell("rm -r /disk0/other")
    assert "you can remove etcd" in alone.shell(BLOCKS["migration-finish"])
    # An upgrade of etcd's package runs `chmod 700` through the link.
    alone.shell(f"dpkg -i /var/cache/apt/archives/etcd-server_*.deb; {BLOCKS['migration-purge']}")
    assert alone.shell("stat -c '%U %a' /srv/etcd /srv/volume*") == "nobody 755\n" + "etcd-swift 700\n" * len(places)
    assert_needs_each_volume("etcd-swift")
    alone.reboot()
    wait_for_health(alone)
    assert state(alone, "etcd-swift") == expected
    alone.shell("test ! -e /var/lib/etcd; find /disk0 -path '*/member/snap/db' | grep .")


@pytest.mark.long
@pytest.mark.parametrize("layout", ["Debian", "more files"])
def test_interrupted_last_step(set_up, layout):
    """The script is killed, or the machine fails, before each command that changes a service or moves a file."""
    alone = set_up()
    alone.shell(PREPARATIONS.get(layout, ":"))
    with_keys(alone, (UNITS | OTHER_LAYOUTS)[layout])
    alone.shell("systemctl enable etcd\n" + BLOCKS["take-over"])
    keys = state(alone).split("\n", 2)[2]
    alone.file("/root/traps").mkdir()
    for command in ("mv", "systemctl", "chown"):
        alone.file(f"/root/traps/{command}").write_text(f"""#!/bin/bash
            case "{command} $*" in mv*/member* | "systemctl stop"* | chown*-R* | *disable* | *"start --no-block"*)
                if ! grep -qxF -- "$*" ~/traps/seen; then echo "$*" >> ~/traps/seen; pkill -9 -x migrate; exit 1; fi
            esac
            PATH=${{PATH#*:}} exec {command} "$@" """)
    alone.shell("chmod +x ~/traps/*; touch ~/traps/seen")
    interruptions = 0
    while (result := alone.attempt(f"PATH=~/traps:$PATH\n{BLOCKS['migration-finish']}")).returncode != 0:
        assert "FAILED" not in result.stderr, result
        interruptions += 1
        alone.reboot()
        wait_for_health(alone)
        running = [name for name in ("etcd", "etcd-swift")
                   if alone.attempt(f"systemctl is-active {name}").returncode == 0]
        assert len(running) == 1 and state(alone, running[0]).split("\n", 2)[2].count("old") == keys.count("old")
    assert interruptions >= 5
    assert state(alone, "etcd-swift") == f"etcd-swift\n{OURS}\n{keys}"


@pytest.mark.long
@pytest.mark.parametrize("before, after, message", [
    (f"{ON_VOLUME}; mount --bind /data /var/lib/etcd", ":", "would empty the volume"),
    # The operator has moved the volume, but the next boot would move it back.
    (ON_VOLUME, "echo 'tmpfs /var/lib/etcd tmpfs' >> /etc/fstab", "would empty the volume"),
    # The member runs on the bare mount point, and the volume may have the real data.
    (":", "echo '/disk /var/lib/etcd none bind,noauto' >> /etc/fstab", "would empty the volume"),
    (ON_VOLUME, "echo -e '[Mount]\\nWhere=/var/lib/etcd' > /etc/systemd/system/var-lib-etcd.mount",
     "would empty the volume"),
    (f"""{ON_VOLUME}; install -d -m 711 -o etcd /data/fast
     echo Environment=ETCD_WAL_DIR=/data/fast/wal >> {UNIT}.d/data.conf""", ":", "cannot read /data/fast;"),
    (":", "mkdir /var/lib/etcd-swift/member", "/var/lib/etcd-swift is not empty"),
    (":", """echo -e '[Unit]\\nRequires=etcd.service\\n[Service]\\nExecStart=/bin/sleep 1d' \
     > /etc/systemd/system/app.service
     systemctl start app""", "would stop for good with etcd: app.service"),
], ids=["second mount", "fstab", "unmounted volume", "mount unit", "parent of the WAL", "earlier member",
        "dependent service"])
def test_refused_last_step_leaves_the_member_running(set_up, before, after, message):
    alone = set_up()
    alone.shell(before)
    with_keys(alone, DEBIAN).shell(f"{BLOCKS['take-over']}\n{after}")
    held = state(alone)
    assert_fails(alone.attempt(BLOCKS["migration-finish"]), message)
    alone.shell("systemctl restart etcd; ! systemctl start etcd-swift")
    assert state(alone) == held


@pytest.mark.long
@pytest.mark.parametrize("kind", ["deb", "rpm"])
def test_our_package_beside_a_switched_member(set_up, deb, tmp_path, tmp_path_factory, kind):
    alone = set_up()
    if kind == "deb":
        shutil.copy(package_tools.make_newer(deb, tmp_path), alone.file("/root"))
        upgrade, remove = BLOCKS["upgrade"], "apt-get remove --yes etcd-swift"
    else:
        shutil.copy(package_tools.build("rpm", tmp_path_factory), alone.file("/root"))
        upgrade, remove = "rpm -U --force --nodeps etcd-swift-*.rpm", "rpm -e etcd-swift"
        alone.shell(f"apt-get purge --yes etcd-swift; {upgrade}")
    before = state(with_keys(alone, DEBIAN))
    # The operator has started our service by mistake, which keeps retrying.
    alone.shell("systemctl start --no-block etcd-swift\n" + BLOCKS["take-over"])
    alone.shell(f"export ETCDCTL_API=3\n{upgrade}")
    harness.eventually(lambda: alone.attempt("readlink /proc/$(systemctl show -p MainPID --value etcd)/exe").stdout
                       == f"{OURS}\n", 60, "a restart with the new program")
    alone.shell("systemctl stop etcd; ! systemctl start etcd-swift || exit 1; systemctl start etcd")
    assert state(alone) == before.replace("/usr/bin/etcd", OURS)
    alone.shell(f"{remove}; systemctl restart etcd")
    assert state(alone) == before


@pytest.mark.long
def test_separate_member_without_a_quorum_keeps_running(set_up):
    """Our service is still `activating` then, as it is while it retries for the ports of etcd."""
    alone = with_keys(set_up(), DEBIAN)
    alone.file(package_tools.CONF).write_text("""ETCD_LISTEN_CLIENT_URLS=http://127.0.0.1:3379
ETCD_ADVERTISE_CLIENT_URLS=http://127.0.0.1:3379
ETCD_LISTEN_PEER_URLS=http://127.0.0.1:3380
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://127.0.0.1:3380
""")
    alone.shell("""systemctl start etcd-swift
        etcd-swift ctl --endpoints=127.0.0.1:3379 member add absent --peer-urls=http://127.0.0.1:3381
        systemctl stop etcd-swift; systemctl start --no-block etcd-swift""")
    look = "systemctl show -p ActiveState -p MainPID -p DropInPaths etcd-swift"
    before = harness.eventually(lambda: "MainPID=0" not in (shown := alone.shell(look)) and shown, 60, "a process")
    alone.shell(BLOCKS["take-over"])
    assert "activating" in before and alone.shell(look) == before


@pytest.mark.long
def test_name_of_the_process_is_not_evaluated(set_up):
    alone = set_up()
    # A process has the name of the file that it has executed. In an arithmetic expression, this one creates a file.
    alone.shell("cp /usr/bin/etcd /opt/etcd; mkdir /opt/names; ln -s /opt/etcd $'/opt/names/\\nx[$(>pwned)]\\n'")
    with_keys(alone, {UNIT: "[Service]\nUser=etcd\nWorkingDirectory=/var/lib/etcd\n"
                            "ExecStart=/bin/bash -c 'exec -a /opt/etcd /opt/names/* --enable-v2'\n"})
    result = alone.attempt(BLOCKS["take-over"])
    assert not alone.file("/root/pwned").exists()
    assert "restarting the service" in result.stdout


@pytest.fixture
def kubeasz_machines(set_up):
    """Three machines with certificates, on which etcd has yet to be started."""
    machines = [set_up(f"infra{number}") for number in range(3)]
    machines[0].do("authority")
    machines[0].do("certificates")
    for each in machines:
        copy_certificate(machines[0], each)
        each.do("configure")
        each.shell("install -D /usr/bin/etcd /opt/kube/bin/etcd")
    return machines


@pytest.mark.long
def test_peer_certificates_without_names(kubeasz_machines):
    """etcd 3.3 accepts such a certificate by its common name. No member of ours can dial it."""
    first, second, _ = machines = kubeasz_machines
    if "3.3." not in first.shell("etcd --version"):
        pytest.skip("needs etcd 3.3")
    first.shell("""cd tls; openssl req -new -key peer-infra1.key -subj /CN=infra1 |
        openssl x509 -req -CA peer-ca.crt -CAkey peer-ca.key -out peer-infra1.crt""")
    copy_certificate(first, second)
    for each in machines:
        # Debian has built etcd with a later Go than CentOS, which needs GODEBUG for that.
        unit = kubeasz(each, machines)[UNIT].replace(
            "10.0.0.2:2380", "infra1:2380").replace("listen-peer-urls=https://infra1", "listen-peer-urls=https://10.0.0.2")
        start_etcd(each, {UNIT: f"{unit}Environment=GODEBUG=x509ignoreCN=0\n",
                          "/etc/hosts": "127.0.0.1 localhost\n10.0.0.2 infra1\n"})
    harness.eventually(lambda: first.attempt(f"{ENVIRONMENT}etcdctl endpoint health").returncode == 0, 60, "etcd")
    refused = second.attempt(f"{ENVIRONMENT}\nexport {only(second)}\n{BLOCKS['take-over']}")
    assert_fails(refused, "rejects the configuration")
    assert "peers will reject /root/peer-infra1.crt" in refused.stdout
    # The settings of a cluster's first member do not name the later ones.
    second.shell(f"sed -i -E 's#(--initial-cluster=)[^ ]*#\\1infra1=https://infra1:2380#' {UNIT}\n"
                 "systemctl daemon-reload; systemctl restart etcd")
    refused = second.attempt(f"{ENVIRONMENT}\nexport {only(second)}\n{BLOCKS['take-over']}")
    assert_fails(refused, "the other members would reject its certificate")
    for _ in range(2):
        assert_fails(first.attempt(f"{ENVIRONMENT}\nexport {only(first)}\n{BLOCKS['take-over']}"), "cannot connect")
    assert_fails(first.attempt(f"{ENVIRONMENT}\nexport {only(first)}\n{BLOCKS['migration-finish']}"), "cannot connect")
    assert_fails(first.attempt(f"{ENVIRONMENT}\nexport {only(second)}\n{BLOCKS['give-back']}"), "is another member")
    assert_fails(first.attempt(BLOCKS["give-back"].strip() + " etcd-swift"), "was not switched")
    first.ask(f"export {only(first)}\n{BLOCKS['give-back']}")


@pytest.mark.long
def test_three_members_of_kubeasz_with_a_writer(kubeasz_machines):
    machines = kubeasz_machines
    for each in machines:
        start_etcd(each, kubeasz(each, machines))
    assert_cluster_recovered(machines, {})
    assert_fails(machines[0].attempt(ENVIRONMENT + BLOCKS["take-over"]), "must name only the member")
    writer = Writer(machines[0])
    try:
        for block, program in [("take-over", OURS), ("give-back", "/opt/kube/bin/etcd")]:
            for each in machines:
                writer.wait_for_more()
                assert f"OK: the service runs {program}," in each.ask(f"export {only(each)}\n{BLOCKS[block]}")
        assert_fails(machines[0].attempt(f"{ENVIRONMENT}\nexport {only(machines[2])}\n{BLOCKS['take-over']}"),
                     "is another member")
        for each in machines:
            each.ask(f"export {only(each)}\n{BLOCKS['take-over']}")
            each.do("migration-finish", first=f"export {only(each)}")
            each.shell(f"{BLOCKS['migration-purge']}\nrm -r /opt/kube peer-*; systemctl restart etcd-swift")
            writer.wait_for_more()
    finally:
        kept = writer.stop()
    assert_cluster_recovered(machines, kept)
    assert {each.program("etcd-swift") for each in machines} == {("etcd-swift", OURS)}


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
    ("printf 'listen-metrics-urls: https://127.0.0.1:2381\\nclient-transport-security: {auto-tls: true, ca-file: %s}' "
     "/etc/ssl/certs/ca-certificates.crt >> /etc/etcd/etcd.yml", "rejects the configuration"),
], ids=["later drop-in", "configuration", "old CA file"])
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
def test_learner(closing, migrate):
    cluster = closing(harness.Cluster(1)).start()
    voter, learner = cluster.members[0], closing(harness.Member("learner"))
    with Client(voter.client) as client:
        harness.eventually(lambda: client.call("MemberAdd", peerURLs=[learner.peer], isLearner=True).ok,
                           60, "a learner")
    learner.initial_cluster, learner.state = f"{voter.name}={voter.peer},learner={learner.peer}", "existing"
    learner.start()
    harness.eventually(lambda: "ready to serve" in learner.log(), 60, "the learner's startup")
    # There is no service, which the script finds out only after it has accepted the cluster.
    for member in (voter, learner):
        assert_fails(migrate("switch", member), "does not name a running etcd")
    for command in ("record", "check"):
        assert migrate(command, learner).returncode == 0
    assert migrate("record", learner).returncode == 0
    learner.terminate()
    shutil.rmtree(learner.data_dir)
    learner.initial_cluster, learner.state = f"learner={learner.peer}", "new"
    learner.start().wait_ready()
    assert_fails(migrate("check", learner), LOST)


@pytest.mark.long
def test_keys_stay_on_the_member(start, migrate):
    member = start()
    with Client(member.client) as client:
        client.put("large", bytes(1 << 20))
    assert [migrate(command, member).returncode for command in ("record", "check")] == [0, 0]
    sent = re.search(rb"(?m)^etcd_network_client_grpc_sent_bytes_total (\S+)", member.request("GET", "/metrics").body)
    assert float(sent[1]) < 100_000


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
