"""No removal of a package takes the data, the service or the backups from a migrated member."""

import pytest

import harness
import migrating
from machine import BLOCKS, DEBIAN_NAMES
from migrating import DEBIAN, OURS, WRAPPER, finished, state, wait_for_health, with_keys

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="packages are made of our program only")
deb, set_up = migrating.deb, migrating.set_up

PURGE = "apt-get purge --yes etcd-server"
# The transitional package of Debian 11 and Ubuntu 22.04, and one that has nothing to do with etcd.
OTHER_PACKAGES = r"""for name in etcd other; do
    mkdir -p $name/DEBIAN
    printf 'Package: %s\nVersion: 1\nArchitecture: all\nMaintainer: x\nDescription: x\n' $name > $name/DEBIAN/control
    [ $name = other ] || echo 'Depends: etcd-server' >> $name/DEBIAN/control
    dpkg-deb -b $name; dpkg -i $name.deb
done; apt-mark auto etcd-server other"""


@pytest.fixture
def alone(set_up):
    return set_up()


def assert_refused(machine, command, reason):
    look = "dpkg-query -W -f '${Status}\n' etcd-server etcd-swift; systemctl show -p MainPID etcd"
    before = machine.shell(look)
    result = machine.attempt(command)
    assert result.returncode != 0 and reason in result.stdout + result.stderr, result
    assert machine.shell(look) == before


@pytest.mark.parametrize("end", ["give-back", "migration-finish"])
@pytest.mark.long_except("give-back")
def test_etcd_stays_until_the_migration_ends(alone, end):
    before = state(with_keys(alone, DEBIAN))
    alone.shell(f"{OTHER_PACKAGES}\nmkdir -p /etc/dnf/protected.d\n{BLOCKS['take-over']}")
    for command in (PURGE, "apt-get remove --yes etcd-server", "apt-get purge --yes 'etcd*'",
                    "dpkg --force-depends -P etcd-server"):
        assert_refused(alone, command, "migrate finish")
    assert alone.shell("cat /etc/dnf/protected.d/*") == "etcd\n"
    alone.shell("apt-get purge --yes etcd; apt-get autoremove --purge --yes; ! dpkg -s other")
    alone.shell("systemctl stop etcd")
    assert_refused(alone, PURGE, "migrate finish")
    alone.shell(f"systemctl start etcd\n{BLOCKS[end]}")
    if end == "give-back":
        assert state(alone) == before
    alone.shell(f"rmdir /etc/dnf/protected.d; {PURGE}; test ! -e /var/lib/etcd")
    if end == "migration-finish":
        assert state(alone, "etcd-swift") == finished(before)
        alone.shell(f"apt-get purge --yes etcd-swift\n{BLOCKS['install']}\n"
                    "echo ETCD_ENABLE_V2=true >> /etc/etcd-swift/etcd-swift.conf; systemctl start etcd-swift")
        assert state(alone, "etcd-swift") == finished(before)


@pytest.mark.long
def test_member_that_was_migrated_by_hand(alone):
    before = state(with_keys(alone, WRAPPER))
    alone.shell(f"sed -i s,/usr/bin/etcd,{OURS}, /usr/local/bin/etcd; systemctl restart etcd")
    assert_refused(alone, "apt-get remove --yes etcd-server", "etcd.service runs a member")
    alone.shell("systemctl stop etcd")
    assert_refused(alone, PURGE, "has data in /var/lib/etcd/wrapped/member")
    # Another service and another user, with only the WAL in etcd's directory.
    alone.shell(f"""mv /var/lib/etcd/wrapped /srv/data; mv /srv/data/member/wal /var/lib/etcd/wal
        systemd-run --unit own {OURS} --data-dir /srv/data --wal-dir /var/lib/etcd/wal""")
    wait_for_health(alone)
    assert_refused(alone, PURGE, "uses the user etcd or /var/lib/etcd")
    alone.shell("apt-get remove --yes etcd-server")
    for command in (PURGE, "echo etcd-server purge | dpkg --set-selections; dpkg --purge --pending"):
        assert "refusing to purge" in (result := alone.attempt(command)).stdout + result.stderr
    assert state(alone, "own").split("\n")[2:] == before.split("\n")[2:]
    alone.shell(f"systemctl stop own; {PURGE}")


@pytest.mark.long
def test_shared_backups_survive_the_last_step(alone):
    """The backups are set up as the manual says, and stay readable for the members on other machines."""
    def await_backup():
        before = alone.shell("ls /var/backups/etcd")
        harness.eventually(lambda: alone.shell("ls /var/backups/etcd") != before, 60, "a backup")
    with_keys(alone, DEBIAN).shell(f"""{BLOCKS['take-over']}
        printf 'ETCD_BACKUP_%s\\n' INTERVAL=2s ARCHIVE_INTERVAL=1s >> /etc/default/etcd""")
    alone.names = DEBIAN_NAMES
    alone.shell(alone.adapted(BLOCKS["backup-schedule"]))
    await_backup()
    alone.shell(f"{BLOCKS['migration-finish']}\n{PURGE}")
    archived = "etcd-swift ctl put key value >/dev/null; find /var/backups/etcd -mindepth 2 -user etcd-swift"
    harness.eventually(lambda: alone.shell(archived), 60, "a segment of the packaged service", pause=0.5)
    alone.shell("systemctl stop etcd-swift; chroot --userspec=4711:2379 / etcd-swift snapshot list "
                "file:///var/backups/etcd --check >/dev/null; find /var/backups/etcd -perm /007 | wc -l | grep -x 0")
