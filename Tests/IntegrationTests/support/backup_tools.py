"""What the tests of backups and of the archive share: flags, restores, and an S3 store with faults."""

import datetime
import http.server
import re
import threading
import urllib.parse
from pathlib import Path

import examples
import harness
import skips
from harness import eventually
from recovery import assert_recovered
from v3_client import Client

US = harness.OURS
BUCKET = "backups"
# With these variables, the backups of a stopped member are not too old for a check.
ANY_AGE = {"ETCD_BACKUP_INTERVAL": "876000h"}


def content(member, revision=0):
    """Returns all keys with their values and revisions, at the given revision or the current one."""
    with Client(member.client) as client:
        answer = client.get(b"\0", range_end=b"\0", revision=revision)
        return {(item.key, item.value, item.mod_revision) for item in answer.kvs}


def assert_restored(members, expected):
    """Asserts that the members have recovered with this content, including its revisions."""
    assert_recovered(members, {key: value for key, value, _ in expected})
    for member in members:
        assert content(member) == expected


def metric(member, name):
    page = member.request("GET", "/metrics").body.decode()
    return float(re.search(rf"(?m)^etcd_swift_backup_{name} (\S+)$", page)[1])


def listed(url, *flags, environment=None):
    done = harness.run([US, "snapshot", "list", url, *flags], environment=environment)
    return [line.split(", ") for line in done.stdout.splitlines()], done


def restored(closing, url, *flags, environment=None):
    """Restores a backup, and returns the running member."""
    member = closing(harness.Member("restored"))
    done = harness.run(
        [US, "snapshot", "restore", url, "--data-dir", member.data_dir, "--name", member.name,
         "--initial-cluster", member.initial_cluster,
         "--initial-advertise-peer-urls", member.peer, *flags], environment=environment)
    assert done.returncode == 0, done.stderr
    return member.start().wait_ready()


def backing_up(url, retention="2"):
    return ["--backup-url", url, "--backup-interval", "1s", "--backup-retention", retention]


def put(member, count, value="value"):
    with Client(member.client) as client:
        for number in range(count):
            client.put(f"key{number}", value)


def await_backups(count, *members):
    """Waits until these members have saved the given number of further backups."""
    def saved():
        return sum(member.log().count('"saved backup"') for member in members)
    before = saved()
    eventually(lambda: saved() >= before + count, 40, f"{count} more backups")


def rejection(url, tmp_path, *flags):
    done = harness.run([US, "snapshot", "restore", url, "--data-dir", str(tmp_path / "new"), *flags])
    assert done.returncode != 0 and not (tmp_path / "new").exists(), done
    return done.stderr


def new_key(path):
    """Creates a secret key, and returns its public key."""
    skips.require_programs("age-keygen")
    return examples.run("backup-create-key", {"backup.key": path}).split()[-1]


def configuration(member):
    """Writes the member's flags as its configuration file, and returns the environment that names it."""
    words, path = member.standard_flags() + member.flags, Path(member.directory, "conf")
    path.write_text("".join(f'ETCD_{flag[2:].upper().replace("-", "_")}="{value}"\n'
                            for flag, value in zip(words[::2], words[1::2])))
    return {"ETCD_CONFIG_FILE": str(path)}


def restore(member, *words):
    return harness.run([US, "snapshot", "restore", *words], environment=configuration(member))


def archiving(url):
    return ["--backup-url", url, "--backup-archive-interval", "1s"]


def await_archive(member):
    eventually(lambda: metric(member, "archive_lag_seconds") == 0, 40, "an archive without lag")


def now():
    return datetime.datetime.now(datetime.timezone.utc).isoformat()


def exact_moment(member, *flags):
    """Returns a time that selects the current state. The next entry must have an exact time, which it lacks if a busy
    machine has just stalled the member."""
    def attempt():
        moment = now()
        with Client(member.client) as client:
            client.grant(600)
        await_archive(member)
        return "catching up" not in restore(member, "--dry-run", "--at", moment, *flags).stderr and moment
    return eventually(attempt, 40, "an entry with an exact time")


class Store(http.server.ThreadingHTTPServer):
    """An S3 store with one bucket, and the fault that `fault` names."""

    daemon_threads = True

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def response(self, body):
            name = urllib.parse.urlsplit(self.path).path.partition("/bucket")[2].lstrip("/")
            return self.server.respond(self.command, name, body, self.headers["Range"])

        def handle_request(self):
            status, body = self.response(self.rfile.read(int(self.headers.get("Content-Length", 0))))
            self.send_response(status)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_PUT = do_DELETE = handle_request

        def log_message(self, *_):
            pass

    def __init__(self):
        super().__init__(("127.0.0.1", harness.free_port()), self.Handler)
        self.files, self.fault, self.released = {}, None, threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def backups(self):
        return {name for name in list(self.files) if name.endswith(".db")}

    def respond(self, method, name, body, part):
        if method == "PUT":
            if self.fault == "full" and len(self.backups()) >= 4:
                return 507, b"<Error><Code>XMinioStorageFull</Code></Error>"
            self.files[name] = body[:-512] if self.fault == "truncates files" else body
        elif method == "DELETE":
            if self.fault == "truncates files":
                return 403, b""
            self.files.pop(name, None)
        elif name:
            first, last = map(int, re.findall(r"\d+", part))
            return (206, self.files[name][first:last + 1]) if name in self.files else (404, b"")
        else:
            items = [f"<Contents><Key>{key}</Key><Size>{len(data)}</Size></Contents>"
                     for key, data in sorted(self.files.items())]
            text = items[0] if self.fault == "truncates lists" else "".join(items) + "</ListBucketResult>"
            return 200, f"<ListBucketResult>{text}".encode()
        return 200, b""

    def close(self):
        self.released.set()
        self.shutdown()
        self.server_close()
