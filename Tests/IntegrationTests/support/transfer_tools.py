"""What the tests of `ctl export`, `diff` and `import` share. Outputs are bytes, because values are."""

import os
import re
import shlex
import subprocess

import harness
from v3_client import Client


class Place:
    """A member, and the directory in which commands run. Keys are those of the v2 API if `flags` has `--v2`."""

    def __init__(self, member, directory, flags=()):
        self.member, self.directory, self.flags = member, directory, list(flags)

    def command(self, *words):
        return [harness.OURS, "ctl", "--endpoints", self.member.client, *map(str, words)]

    def run(self, words, code=0, data=b"", cwd=""):
        result = subprocess.run(words, input=data, capture_output=True, cwd=self.directory / cwd,
                                timeout=120 * harness.SLOWNESS)
        assert result.returncode == code, result
        return result

    def ctl(self, *words, **more):
        is_transfer = words[0] in ("export", "diff", "import")
        return self.run(self.command(*words, *(self.flags if is_transfer else [])), **more)

    def asking(self, closing, *words):
        """Starts a command, and returns when it waits for the answer."""
        process = closing(subprocess.Popen(self.command(*words, *self.flags), cwd=self.directory, stdin=subprocess.PIPE,
                                           stdout=subprocess.DEVNULL, stderr=subprocess.PIPE))
        shown = b""
        while not shown.endswith(b"[y/N] "):
            assert (byte := os.read(process.stderr.fileno(), 1)), shown
            shown += byte
        return process

    def git(self, *words, **more):
        settings = ["user.name=test", "user.email=test@example.org", "core.autocrlf=false"]
        return self.run(["git", *(word for each in settings for word in ("-c", each)), *words], **more).stdout

    def undo(self, imported, *flags, code=0):
        """Runs the undo that an import has printed."""
        words = shlex.split(re.search(r" ctl (undo .*)", imported.stderr.decode())[1])
        return self.run([harness.OURS, "ctl", *words, "--yes", *flags], code=code)

    def put(self, key, value, expires=False):
        if self.flags:
            assert self.member.put(key, value, **({"ttl": "600"} if expires else {})).status in (200, 201)
            return
        with Client(self.member.client) as client:
            client.put(key, value, lease=client.grant(600).ID if expires else 0)

    def delete(self, key):
        if self.flags:
            assert self.member.delete(key).status == 200
        else:
            self.ctl("del", key)

    def keys(self, prefix):
        """Returns the values below a prefix by the rest of their keys. It needs none of the commands under test."""
        if not self.flags:
            with Client(self.member.client) as client:
                return {each.key.decode()[len(prefix):]: each.value for each in client.prefix(prefix).kvs}
        found, nodes = {}, [self.member.get(prefix, "?recursive=true").json().get("node", {"dir": True})]
        for node in nodes:
            nodes += node.get("nodes", [])
            if not node.get("dir"):
                found[node["key"][len(prefix):]] = node["value"].encode()
        return found

    def revision(self):
        with Client(self.member.client) as client:
            return client.get("none").header.revision

    def write(self, name, files):
        for path, content in files.items():
            file = self.directory / name / path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(content)

    def files(self, name):
        top = self.directory / name
        return {os.path.relpath(path, top): path.read_bytes() for path in top.rglob("*")
                if path.is_file() and ".git" not in path.parts}
