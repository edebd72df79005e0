"""The packages: built once, then installed, configured by the settings file alone, started by their
unit, upgraded, removed and purged in a Debian system of its own."""

import json
import os
import random
import re
import shutil
import signal
import subprocess
import time

import pytest

import debian_root
import harness
from package_tools import CONF, DATA, LAYOUTS, booted, build, checksum, make_newer
from recovery import assert_recovered
from remote import Remote

# Further processes would only wait for the same builds.
pytestmark = [pytest.mark.xdist_group("test_packages.py"),
              pytest.mark.skipif(harness.TESTING_REFERENCE, reason="packages are made of our program only")]


@pytest.fixture(scope="module")
def deb(tmp_path_factory):
    return build("deb", tmp_path_factory)


@pytest.fixture(scope="module")
def newer_deb(deb, tmp_path_factory):
    return make_newer(deb, tmp_path_factory.mktemp("newer"))


@pytest.fixture(scope="module")
def root():
    try:
        made = debian_root.make()
    except debian_root.NotPossible as reason:
        pytest.skip(str(reason))
    yield made
    made.close()


def listing(deb):
    lines = subprocess.run(["dpkg-deb", "-c", deb], check=True, text=True,
                           capture_output=True).stdout.splitlines()
    return {line.split()[5].removeprefix("."): line.split()[:2] for line in lines}


def test_contents(deb):
    files = listing(deb)
    assert files["/usr/bin/etcd-swift"] == ["-rwxr-xr-x", "root/root"]
    assert files[CONF] == ["-rw-r--r--", "root/root"]
    for name in ("/lib/systemd/system/etcd-swift.service", "/usr/lib/sysusers.d/etcd-swift.conf",
                 "/usr/lib/tmpfiles.d/etcd-swift.conf", "/usr/share/man/man1/etcd-swift.1.gz",
                 "/usr/share/bash-completion/completions/etcd-swift",
                 "/usr/share/zsh/vendor-completions/_etcd-swift",
                 "/usr/share/fish/vendor_completions.d/etcd-swift.fish"):
        assert files[name][0] == "-rw-r--r--", name
    # Debian's etcd-client and etcd-server install beside it.
    assert not [f for f in files if re.fullmatch(r"/usr/bin/etcd(ctl|utl)?", f)]
    assert not [f for f in files if f.startswith("/home") or f.startswith("/usr/local")]


@pytest.fixture(scope="module", params=LAYOUTS)
def unpacked(request, tmp_path_factory):
    """The paths of the program and the documents of a package."""
    unpack, program, documents = LAYOUTS[request.param]
    place = tmp_path_factory.mktemp("unpacked")
    subprocess.run(["sh", "-c", unpack, build(request.param, tmp_path_factory)], cwd=place, check=True)
    return place / program, place / documents


def test_packed_program_is_the_tested_one(unpacked):
    program, _ = unpacked
    assert checksum(program) == checksum(harness.OURS)


@pytest.mark.long_except("deb")
def test_manual_is_complete_and_its_links_work(unpacked):
    _, documents = unpacked
    for page in (harness.ROOT / "README.md", *harness.ROOT.glob("packaging/manual/**/*.md")):
        assert (documents / page.relative_to(harness.ROOT)).is_file()
    done = harness.run(["python3", str(harness.ROOT / "scripts/links.py"), str(documents)])
    assert done.returncode == 0, done.stderr


def test_symbols(deb, start, tmp_path):
    """The command of the manual turns a crash of the packaged program into source lines."""
    subprocess.run(["dpkg-deb", "-x", deb, str(tmp_path)], check=True)
    member = start(binary=str(tmp_path / "usr/bin/etcd-swift"))
    member.signal(signal.SIGSEGV)
    member.wait_exit()
    record = json.loads(member.log().splitlines()[-1])
    symbols = os.path.join(os.path.dirname(deb), "symbols", f"{record['build-id']}.debug")
    lines = harness.run(["addr2line", "-fipe", symbols, *record["stack"].split()], seconds=300)
    assert re.search(r"\.swift:[1-9]", lines.stdout), lines


@pytest.mark.long
def test_lintian(deb):
    tags = harness.run(["lintian", "--allow-root", "--fail-on", "error,warning", deb], seconds=600)
    assert tags.stdout == "", tags.stdout


# The directives of our unit that systemd 219 understands.
SYSTEMD_219 = set("""Description Documentation After Wants WantedBy Type User Group Environment EnvironmentFile
    ExecStart ExecReload Restart RestartSec TimeoutStartSec TimeoutStopSec WatchdogSec LimitNOFILE
    OOMScoreAdjust UMask CapabilityBoundingSet ProtectSystem ProtectHome PrivateTmp PrivateDevices
    DevicePolicy RestartPreventExitStatus RequiresMountsFor DefaultDependencies Requires Conflicts Before""".split())


def test_unit_by_version(tmp_path):
    """Every systemd gets the lines that it understands, and no other."""
    unit = (harness.ROOT / "packaging/systemd/etcd-swift.service").read_text()
    lines = dict(re.findall(r"(?m)^(\w+)=(.*)$", unit))
    assert set(lines) == SYSTEMD_219
    assert f"Environment=ETCD_DATA_DIR={lines['RequiresMountsFor']}\n" in unit
    # The exit code of a removed member (cluster/test_membership.py).
    assert lines["Restart"] == "on-failure" and lines["RestartPreventExitStatus"] == "3"
    assert lines["TimeoutStartSec"] == "0" and lines["ProtectSystem"] == "full"

    def hardening(version):
        (tmp_path / "systemctl").write_text(f"#!/bin/sh\necho 'systemd {version} (1.el)'\n")
        (tmp_path / "systemctl").chmod(0o755)
        done = harness.run(["sh", str(harness.ROOT / "packaging/systemd/harden")],
                           environment={"PATH": f"{tmp_path}:{os.environ['PATH']}"}, check=True)
        return done.stdout.splitlines()
    assert hardening(219) == ["[Service]", "PermissionsStartOnly=true",
                              "ExecStartPre=-/usr/lib/etcd-swift/provide-directory"]
    # Without the allow list `@system-service`, the remaining filters are deny lists.
    calls = [line for line in hardening(237) if line.startswith("SystemCallFilter")]
    assert calls[0].startswith("SystemCallFilter=~")
    assert "SystemCallFilter=@system-service" in hardening(239)
    # With ProtectSystem=strict, only StateDirectory makes the data directory writable.
    for version in (232, 234, 235):
        lines = hardening(version)
        assert ("ProtectSystem=strict" in lines) == ("StateDirectory=etcd-swift" in lines), version
    assert "ProtectProc=invisible" not in hardening(241) and "ProtectProc=invisible" in hardening(252)
    # With these lines, the service would not start on a host that forbids their namespaces.
    assert not [line for line in hardening(999) if line.startswith("PrivateUsers")]
    assert "ProtectHostname=true" not in hardening(245) and "ProtectHostname=true" in hardening(246)


def settings(client, peer):
    return f"""[member]
ETCD_NAME="packaged"
ETCD_DATA_DIR="{DATA}"
ETCD_LISTEN_PEER_URLS="{peer}"
ETCD_LISTEN_CLIENT_URLS="{client}"
[cluster]
ETCD_INITIAL_ADVERTISE_PEER_URLS="{peer}"
ETCD_INITIAL_CLUSTER="packaged={peer}"
ETCD_INITIAL_CLUSTER_STATE="new"
ETCD_ADVERTISE_CLIENT_URLS="{client}"
[logging]
ETCD_LOG_OUTPUTS="systemd/journal"
"""


def install(root, deb):
    shutil.copy(deb, root.file("/root/package.deb"))
    root.run("dpkg", "--force-confdef", "--force-confold", "-i", "/root/package.deb", check=True)


def assert_closed(root, *files):
    """Asserts that the service's user can read the files, and that other users cannot."""
    for file in files:
        assert root.run("stat", "-c", "%U:%G %a", file).stdout == "root:etcd-swift 640\n", file
    root.run("runuser", "-u", "etcd-swift", "--", "etcd-swift", "config", "print", "--config-file", CONF, check=True)
    denied = root.run("runuser", "-u", "nobody", "--", "etcd-swift", "config", "print", "--config-file", CONF)
    assert denied.returncode == 1 and "permission denied" in (denied.stdout + denied.stderr).lower(), denied
    # Their tools say so, and work with their own variables.
    for variables, message in [
            ([], "found no readable configuration"),
            (["ETCD_BACKUP_URL=s3://bucket", "ETCD_BACKUP_S3_ENDPOINT=http://127.0.0.1:1"],
             "cannot read the member's configuration")]:
        listed = root.run("runuser", "-u", "nobody", "--", "env", *variables, "etcd-swift", "snapshot", "list")
        assert listed.returncode != 0 and message in listed.stderr, listed


def open_configuration(root):
    """Lets all users read the configuration and a copy of it. Returns their paths."""
    files = [CONF, f"{CONF}~"]
    root.run("sh", "-ec", 'cp "$1" "$2"; chgrp root "$@"; chmod 644 "$@"', "sh", *files, check=True)
    return files


def test_lifecycle_of_a_package(root, deb, newer_deb):
    before = root.files()
    is_booted = root.boot()
    unit = (debian_root.SystemdUnit if is_booted else debian_root.UnitDouble)
    client = f"http://127.0.0.1:{harness.free_port()}"
    peer = f"http://127.0.0.1:{harness.free_port()}"
    member = Remote(root.leader or os.getpid(), "packaged", client, peer)

    def value(key):
        return root.run("curl", "-s", f"{client}/v2/keys/{key}").stdout

    # The installation creates a user and a directory, and starts nothing.
    install(root, deb)
    service = unit(root, "etcd-swift.service")
    assert not service.is_active()
    owner = root.run("stat", "-c", "%U:%G %a", DATA).stdout.strip()
    assert owner == "etcd-swift:etcd-swift 700"
    assert_closed(root, CONF)
    assert root.run("etcd-swift", "config", "check", "--config-file", CONF).returncode == 0

    # The file alone configures the member, and the unit starts it. The unknown variable causes a warning.
    configured = settings(client, peer) + "\nETCD_UNKNOWN_SETTING=1\nETCD_BACKUP_URL=file:///var/backups/etcd\n"
    root.file(CONF).write_text(configured)
    root.run("etcd-swift", "config", "check", "--config-file", CONF, check=True)
    service.start()
    first = service.pid()
    root.run("curl", "-sf", f"{client}/v2/keys/kept", "-XPUT", "-d", "value=through upgrades",
             check=True)
    root.run("env", "ETCDCTL_API=3", "etcdctl", "--endpoints", client, "put", "kept", "too",
             check=True)
    assert_recovered([member], {"kept": "too"})
    root.run("etcd-swift", "healthcheck", "--endpoints", client, check=True)
    # The program also runs under the name of etcd's tool.
    assert "etcdutl version: 3.7" in root.run("/usr/lib/etcd-swift/etcdutl", "version").stdout
    user = root.run("ps", "-o", "user=", "-p", str(first)).stdout.strip() if is_booted else ""
    assert user in ("", "etcd-swift", "etcd-sw+")
    mode = root.run("stat", "-c", "%a", f"{DATA}/member").stdout.strip()
    assert mode == "700"
    if is_booted:
        # In the journal, lines have the priority of their level.
        logged = root.run("journalctl", "-u", "etcd-swift", "-o", "cat", "-p", "warning").stdout
        assert '"level":"warn"' in logged and '"level":"info"' not in logged
        # systemd understands every line of the unit and of its hardening.
        logged = root.run("journalctl", "-t", "systemd", "-o", "cat").stdout
        assert not re.search(r"etcd-swift\.service\S*:\d+: ", logged), logged
        # Nothing that the runtime does at startup fails.
        logged = root.run("journalctl", "-u", "etcd-swift", "-o", "cat").stdout
        assert not re.search(r"Failed to .* errno=", logged), logged
        # The hardening hides a part of /proc, and allows no backups at this place.
        started = re.search(r"(?m)^process_start_time_seconds (.*)", root.run("curl", "-s", f"{client}/metrics").stdout)
        assert abs(float(started[1]) - time.time()) < 3600
        harness.eventually(lambda: re.search("cannot make backups.*ReadWritePaths=", root.run(
            "journalctl", "-u", "etcd-swift", "-o", "cat").stdout), 40, "the advice for backups")
        # Reloading reads certificates again and restarts nothing, also without procps.
        root.run("mv", "/bin/kill", "/root/kill", check=True)
        root.run("systemctl", "reload", "etcd-swift", check=True)
        root.run("mv", "/root/kill", "/bin/kill", check=True)
        assert service.pid() == first
        # systemd restarts the member after a crash.
        root.run("kill", "-9", str(first), check=True)
        harness.eventually(lambda: service.is_active() and service.pid() not in (0, first), 40,
                           "a start after a crash")
        assert_recovered([member], {"kept": "too"})
        root.run("systemctl", "enable", "etcd-swift", check=True)
        first = service.pid()

    # An upgrade keeps the data and the settings, and runs the new program.
    if not is_booted:
        service.stop()
    opened = open_configuration(root)
    install(root, newer_deb)
    assert_closed(root, *opened)
    root.run("chmod", "600", CONF, check=True)
    if is_booted:
        harness.eventually(lambda: service.is_active() and service.pid() not in (0, first), 40,
                           "a restart by the upgrade")
    else:
        service.start()
    assert '"value":"through upgrades"' in value("kept")
    assert_recovered([member], {"kept": "too"})
    assert root.file(CONF).read_text() == configured

    # Removing the package keeps the data for a later installation.
    if not is_booted:
        service.stop()
    root.run("dpkg", "-r", "etcd-swift", check=True)
    assert not root.file("/usr/bin/etcd-swift").exists()
    assert root.file(DATA + "/member").is_dir() and root.file(CONF).exists()
    assert root.run("curl", "-s", f"{client}/v2/keys/kept").returncode != 0
    install(root, deb)
    assert root.file(CONF).stat().st_mode & 0o777 == 0o600
    service.start()
    assert '"value":"through upgrades"' in value("kept")
    assert_recovered([member], {"kept": "too"})

    # Purging the package keeps the data. Without data, it leaves nothing behind.
    if not is_booted:
        service.stop()
    root.run("dpkg", "-P", "etcd-swift", check=True)
    assert root.run("stat", "-c", "%U", f"{DATA}/member/snap/db").stdout == "etcd-swift\n"
    root.run("find", DATA, "-mindepth", "1", "-delete", check=True)
    install(root, deb)
    # It says that the key of a member stays, and the key keeps its owner.
    root.run("install", "-D", "-o", "etcd-swift", "/dev/null", "/etc/etcd-swift/tls/member.key", check=True)
    printed = root.run("dpkg", "-P", "etcd-swift", check=True).stdout
    assert root.run("stat", "-c", "%U", "/etc/etcd-swift/tls/member.key").stdout == "etcd-swift\n"
    root.run("sh", "-c", re.search("Delete them with: (.*)", printed)[1], check=True)
    install(root, deb)
    assert "Keeping" not in root.run("dpkg", "-P", "etcd-swift", check=True).stdout
    assert "etcd-swift" not in root.file("/etc/passwd").read_text()
    left = sorted(f for f in root.files() - before if "etcd-swift" in f)
    assert left == []


LINES = [
    "ETCD_CORS=a,b", " ETCD_CORS = 'a, b' ", 'ETCD_CORS="a,\\\nb"', "ETCD_CORS=a,\\\nb", 'ETCD_CORS="a,\nb"',
    "ETCD_CORS=a\\b", "ETCD_CORS='a\\b'", 'ETCD_CORS="a\\b\\$c\\\\"', "ETCD_CORS=\"a\" 'b' c",
    "ETCD_CORS=a # b", "ETCD_CORS=", "ETCD_CORS=\x1b", "OTHER=\udcc5\udce4",
    'ETCD_MAX_WALS="7"', "ETCD_NAME=成员", "ETCD_NAME=", "ETCD_AUTO_TLS=true", "ETCD_BACKUP_URL=/var/lib/etcd-swift/b",
    "backup-url=/b", "QUOTA_BACKEND_BYTES=9", "etcd_debug=true", "export ETCD_DEBUG=true", "GOMAXPROCS=2",
    "[member]", "", "# a comment", "; a=\"", "# C:\\", "# \udcc5\udce4\udcd6\udcc3", "\ufeffETCD_PRE_VOTE=false",
    "\u00a0ETCD_MAX_WALS=8", "ETCD_MAX_WALS\u3000=9"]


@pytest.mark.parametrize("cases", [25, 400])
@pytest.mark.long_except("25")
def test_service_runs_with_what_was_checked(closing, deb, cases):
    root = booted(closing)
    install(root, deb)

    def check(content):
        root.file(CONF).write_bytes(content.encode(errors="surrogateescape"))
        return root.run("etcd-swift", "config", "check", "--config-file", CONF)

    def values(printed):
        return [line for line in printed.splitlines() if re.match(r"#?ETCD_", line)]

    # The start refuses what the check refuses.
    refused = check("client-cert-auth=true\n")
    assert refused.returncode == 1 and 'correct: ETCD_CLIENT_CERT_AUTH="true"' in refused.stdout
    assert root.run("systemctl", "start", "etcd-swift").returncode == 1
    root.run("systemctl", "stop", "etcd-swift", check=True)
    # The check has the rights and the sandbox of the service, although root runs it.
    root.run("sh", "-ec", "umask 077; echo p >/etc/secret; install -d -o etcd-swift /srv/data", check=True)
    for line, cause in [("ETCD_ROOT_PASSWORD_FILE=/etc/secret", "Permission denied"),
                        ("ETCD_DATA_DIR=/srv/data", "ReadWritePaths=")]:
        refused = check(line)
        assert refused.returncode == 1 and cause in refused.stdout, refused
    assert check("ETCD_AUDIT_LOG=/var/log/etcd-swift/audit").returncode == 0
    # The check reads the files of drop-ins, too.
    root.run("sh", "-ec", "cd /etc/systemd/system; mkdir etcd-swift.service.d; echo auto-tls=true >/etc/more; "
             "printf '[Service]\\nEnvironmentFile=-/etc/more' >etcd-swift.service.d/more.conf; systemctl daemon-reload",
             check=True)
    assert "/etc/more:1" in check("").stdout
    root.file("/etc/more").unlink()

    # This unit prints the settings that it gets from systemd's parser.
    unit = root.file("/lib/systemd/system/etcd-swift.service").read_text()
    root.file("/etc/systemd/system/printer.service").write_text(
        "[Service]\nType=oneshot\nStandardOutput=file:/run/printed\nExecStart=/usr/bin/etcd-swift config print\n"
        + "".join(re.findall(r"(?m)^Environment(?:File)?=(?!ETCD_SWIFT_).*\n", unit))
        + "[Unit]\nStartLimitIntervalSec=0\n")
    passed = 0
    for _ in range(cases):
        text = random.choice(["", "\ufeff"]) + "\n".join(random.choices(LINES, k=3)) + "\n"
        text = text.replace("\n", random.choice(["\n", "\r\n"]))
        checked = check(text)
        if checked.returncode != 0:
            continue
        shown = root.run("etcd-swift", "config", "print", "--config-file", CONF, check=True).stdout
        real = root.run("sh", "-ec", "rm -f /run/printed; systemctl start printer; cat /run/printed", check=True).stdout
        assert values(real) == values(shown), repr(text)
        # Without systemd's help, too, the file means the same, unless the check names a line that systemd drops.
        if f"{CONF}:" not in checked.stdout:
            root.run("cp", CONF, "/root/copy", check=True)
            own = root.run("etcd-swift", "config", "print", "--config-file", "/root/copy", check=True).stdout
            assert {line for line in values(own) if line[0] != "#"} <= set(values(real)), repr(text)
        passed += 1
    assert cases / 8 < passed < cases


def test_rpm(tmp_path_factory):
    rpm = build("rpm", tmp_path_factory)

    def ask(*words):
        return subprocess.run(["rpm", *words, rpm], check=True, text=True, capture_output=True,
                              env=dict(os.environ, LC_ALL="C")).stdout
    files = ask("-qp", "--qf", "[%{FILEMODES:perms} %{FILEUSERNAME} %{FILENAMES}\n]").splitlines()
    assert "-rwxr-xr-x root /usr/bin/etcd-swift" in files
    assert f"drwx------ etcd-swift {DATA}" in files
    assert f"-rw-r----- root {CONF}" in files
    assert CONF in ask("-qpc").splitlines()
    # The package may use only the features that rpm 4.11 of CentOS 7 knows.
    assert set(re.sub(r" <= .*", "", ask("-qp", "--requires")).split()) == {
        "/bin/sh", "shadow-utils", "systemd", "rpmlib(CompressedFileNames)", "rpmlib(FileDigests)",
        "rpmlib(PayloadFilesHavePrefix)"}
    scripts = ask("-qp", "--scripts")
    for part in ("preinstall", "postinstall", "preuninstall", "postuninstall"):
        assert f"{part} scriptlet" in scripts, part
    for script in re.split(r"(?m)^\w+ scriptlet .*$", scripts)[1:]:
        assert subprocess.run(["sh", "-n"], input=script, text=True).returncode == 0, script
    # rpm itself unpacks the package into a separate root directory.
    place = tmp_path_factory.mktemp("root")
    done = harness.run(["rpm", "--root", str(place), "--nodeps", "--noscripts", "--nosignature",
                        "-i", rpm])
    assert done.returncode == 0, done.stderr
    shown = subprocess.run([str(place / "usr/bin/etcd-swift"), "config", "check", "--config-file",
                            str(place / CONF.lstrip("/"))], text=True, capture_output=True)
    assert shown.returncode == 0, shown.stdout


@pytest.mark.long
def test_rpmlint(tmp_path_factory):
    done = harness.run(["rpmlint", "-c", str(harness.ROOT / "packaging/rpm/rpmlint.toml"),
                        build("rpm", tmp_path_factory)], seconds=120)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.long
def test_lifecycle_of_an_rpm(root, tmp_path_factory):
    """rpm itself manages the package, on a Debian system with systemd."""
    if root.leader is None and not root.boot():
        pytest.skip("systemd does not boot in systemd-nspawn here")
    shutil.copy(build("rpm", tmp_path_factory), root.file("/root/package.rpm"))
    service = debian_root.SystemdUnit(root, "etcd-swift")
    root.run("rpm", "--nodeps", "-i", "/root/package.rpm", check=True)
    assert root.run("stat", "-c", "%U %a", DATA).stdout == "etcd-swift 700\n"
    assert_closed(root, CONF)
    assert not service.is_active()
    root.run("systemctl", "enable", "--now", "etcd-swift", check=True)
    before = service.pid()
    root.file(CONF).write_text(root.file(CONF).read_text() + "AWS_SECRET_ACCESS_KEY=secret\n")
    opened = open_configuration(root)
    root.run("rpm", "--nodeps", "--force", "-U", "/root/package.rpm", check=True)
    assert_closed(root, *opened)
    harness.eventually(lambda: service.is_active() and service.pid() not in (0, before), 40,
                       "a restart by the upgrade")
    assert_recovered([Remote(root.leader)], {})
    assert "ProtectClock=yes" in root.run("systemctl", "show", "etcd-swift").stdout
    assert "rm -r /etc/etcd-swift" in root.run("rpm", "-e", "etcd-swift", check=True).stdout
    assert not service.is_active()
    assert root.file(DATA + "/member").is_dir()
    assert not root.file("/usr/lib/systemd/system/etcd-swift.service.d").exists()


def test_manual_page():
    page = harness.run([harness.OURS, "man"], check=True)
    shown = harness.run(["man", "--warnings", "-E", "UTF-8", "-l", "-"], data=page.stdout,
                        environment={"MANWIDTH": "80", "LC_ALL": "C.UTF-8"})
    assert shown.stderr == "" and "--initial-cluster" in shown.stdout, shown.stderr


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
@pytest.mark.long_except("bash")
def test_shell_reads_its_completion(shell):
    script = harness.run([harness.OURS, "completion", shell]).stdout
    assert "__complete" in script
    done = harness.run([shell, "-n"], data=script)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("line, offered", [
    ("etcd-swift ", ["config", "healthcheck", "snapshot", "recover", "completion", "man"]),
    ("etcd-swift snapshot ", ["save", "status", "restore"]),
    ("etcd-swift snapshot restore file --bump", ["--bump-revision"]),
    ("etcd-swift config ", ["check", "print"]),
    ("etcd-swift completion ", ["bash", "zsh", "fish"]),
    ("etcd-swift --initial-cluster-st", ["--initial-cluster-state"]),
    ("etcd-swift --initial-cluster-state ", ["new", "existing", "auto"]),
    ("etcd-swift -log-level=", ["debug", "info", "warn"]),
    ("etcd-swift healthcheck --end", ["--endpoints"]),
])
def test_bash_completes(line, offered):
    script = harness.run([harness.OURS, "completion", "bash"]).stdout
    words = re.split(r" |(=)", line)
    words = [w for w in words[:-1] if w] + [words[-1]]
    listed = " ".join(f"'{w}'" for w in words)
    done = harness.run(["bash", "-c", f"{script}\nCOMP_WORDS=({listed})\n"
                        f"etcd-swift() {{ '{harness.OURS}' \"$@\"; }}\n"
                        f"COMP_LINE='{line}' COMP_POINT={len(line)}\n"
                        f"COMP_CWORD={len(words) - 1}\n_etcd-swift\n"
                        'printf "%s\\n" "${COMPREPLY[@]}"'])
    assert done.stderr == ""
    assert set(offered) <= set(done.stdout.split()), done.stdout
