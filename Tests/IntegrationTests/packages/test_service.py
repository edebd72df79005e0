"""The packaged service under a real systemd: the boot, the directory of etcd's packages, and limits in LXC."""

import re
import shutil

import pytest

import harness
from package_tools import CONF, booted, build

pytestmark = [pytest.mark.long,
              pytest.mark.skipif(harness.TESTING_REFERENCE, reason="packages are made of our program only")]


@pytest.fixture
def root(closing, tmp_path_factory):
    """A booted system that has our package, and has never had etcd."""
    deb = build("deb", tmp_path_factory)
    root = booted(closing)
    shutil.copy(deb, root.file("/root/package.deb"))
    root.run("sh", "-ec", "dpkg -P etcd-server; dpkg -i /root/package.deb; test ! -e /var/lib/etcd", check=True)
    return root


def states(root, *units):
    return root.run("systemctl", "is-active", *units).stdout.split()


def test_boot_without_a_quorum(root):
    members = "a=http://127.0.0.1:2380,b=http://127.0.0.1:12380"
    root.file(CONF).write_text(
        f"ETCD_NAME=a\nETCD_INITIAL_CLUSTER={members}\nETCD_INITIAL_ADVERTISE_PEER_URLS=http://127.0.0.1:2380\n")
    for name, after, target in (("late", "multi-user.target", "graphical.target"),
                                ("client", "etcd-swift.service", "etcd-swift.service")):
        root.file(f"/etc/systemd/system/{name}.service").write_text(
            f"[Unit]\nAfter={after}\n[Service]\nExecStart=/bin/sleep infinity\n[Install]\nWantedBy={target}\n")
    root.run("systemctl", "enable", "etcd-swift", "late", "client", check=True)
    root.shut_down()
    assert root.boot(until="late.service")
    harness.eventually(lambda: root.run("pgrep", "-x", "etcd-swift").returncode == 0, 40, "the member")
    assert states(root, "multi-user.target", "etcd-swift", "client") == ["active", "activating", "inactive"]
    root.run("systemd-run", "etcd-swift", "--name=b", "--data-dir=/root/b", f"--initial-cluster={members}",
             "--listen-peer-urls=http://127.0.0.1:12380", "--initial-advertise-peer-urls=http://127.0.0.1:12380",
             "--listen-client-urls=http://127.0.0.1:12379", "--advertise-client-urls=http://127.0.0.1:12379",
             check=True)
    harness.eventually(lambda: states(root, "etcd-swift", "client") == ["active"] * 2, 40, "the quorum")
    # A shutdown still stops the member in an orderly way.
    shown = root.run("systemctl", "show", "-p", "Conflicts,Before", "etcd-swift").stdout
    assert shown.count("shutdown.target") == 2


@pytest.mark.parametrize("preparation, settings", [
    ("", 'ETCD_DATA_DIR="/var/lib/etcd/default.etcd"'),
    ("mkdir -p /var/lib/etcd/lost+found /var/lib/etcd/a",
     "ETCD_DATA_DIR=/var/lib/etcd/a\nETCD_WAL_DIR=/var/lib/etcd/w"),
    ("mkdir /var/lib/etcd; touch /var/lib/etcd/ca.pem", "ETCD_DATA_DIR=/var/lib/etcd/a/b/"),
    ("echo 'data-dir: /var/lib/etcd' >/etc/etcd.yml", "ETCD_CONFIG_FILE=/etc/etcd.yml"),
    ("cd /usr/lib/systemd/system/etcd-swift.service.d; echo 'echo systemd 219' >/usr/local/bin/systemctl; "
     "chmod +x /usr/local/bin/systemctl; /usr/lib/etcd-swift/harden >hardening.conf; rm /usr/local/bin/systemctl; "
     "/bin/systemctl daemon-reload", "ETCD_DATA_DIR=/var/lib/etcd/default.etcd")],
    ids=["missing", "empty", "other files", "YAML", "options of 219"])
def test_directory_of_etcd(root, preparation, settings):
    root.run("sh", "-ec", preparation, check=True)
    root.file(CONF).write_text(settings + "\n")
    root.run("etcd-swift", "config", "check", "--config-file", CONF, check=True)
    root.run("systemctl", "start", "etcd-swift", check=True)
    root.run("etcd-swift", "ctl", "put", "a", "1", check=True)
    root.run("systemctl", "restart", "etcd-swift", check=True)
    assert root.run("etcd-swift", "ctl", "get", "a").stdout == "a\n1\n"
    assert root.run("find", "/var/lib/etcd", "-name", "db", "-printf", "%u").stdout == "etcd-swift"
    assert not root.run("find", "/var/lib/etcd", "-name", "ca.pem", "!", "-user", "root").stdout
    assert "Keeping the data in /var/lib/etcd/" in root.run("dpkg", "-P", "etcd-swift", check=True).stdout
    root.run("id", "etcd-swift", check=True)


def test_directory_that_is_not_ours(root):
    """It stays as it is: without our settings, with data, with another owner, and without its volume."""
    root.run("sh", "-ec", "systemctl start etcd-swift; systemctl stop etcd-swift; test ! -e /var/lib/etcd", check=True)
    root.file(CONF).write_text("ETCD_DATA_DIR=/var/lib/etcd/../other\n")
    root.run("sh", "-ec", "! systemctl start etcd-swift; systemctl stop etcd-swift; test ! -e /var/lib/other",
             check=True)
    root.file(CONF).write_text("ETCD_DATA_DIR=/var/lib/etcd/a\n")
    for preparation in ("mkdir -p etcd/a/member/wal; touch etcd/a/member/wal/0.wal; chmod 700 etcd/a",
                        "install -d -o nobody etcd",
                        "mkdir etcd; echo '/dev/none /var/lib/etcd ext4 noauto 0 0' >>/etc/fstab"):
        root.run("sh", "-ec", f"cd /var/lib; rm -rf etcd; {preparation}", check=True)
        assert root.run("systemctl", "start", "etcd-swift").returncode == 1, preparation
        root.run("systemctl", "stop", "etcd-swift", check=True)
        assert not root.run("find", "/var/lib/etcd", "-user", "etcd-swift").stdout


def test_memory_limit_of_lxc(root):
    """lxcfs mounts a file over /proc/meminfo."""
    root.run("sh", "-ec", "sed 's/^MemTotal:.*/MemTotal: 262144 kB/' /proc/meminfo >/run/meminfo; "
             "mount --bind /run/meminfo /proc/meminfo; systemctl start etcd-swift", check=True)
    metrics = root.run("curl", "-s", "http://127.0.0.1:2379/metrics", check=True).stdout
    assert float(re.search(r"(?m)^etcd_swift_memory_limit_bytes\S* (.*)", metrics)[1]) == 256 << 20
