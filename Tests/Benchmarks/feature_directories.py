"""The measures of features.py for a directory with one file for each key. feature_clients.py explains the term.

Each measure times a *client*: one of our commands, or a plain client that does the same work. A client returns its
seconds, and what else there is to check. The plain ones run in this process, so they need no time to start or connect.
A *tree* maps the paths of files to their bytes."""

import os
import pathlib
import random
import re
import subprocess
import tempfile
import time

import v3load
from feature_clients import SECONDS, check, run_command, stored, timed_command
from feature_inputs import KEYS_OF_TXN, SCALE, SEED, SERVICES, ZONES
from feature_sites import LIMIT_SECONDS
from v3load import METHODS, build

# The upper limit keeps the document below the limit of a request.
YAML_BYTES = min(max(int(1_000_000 * SCALE), 1000), 1_400_000)
CHANGED_LINES = 40


def yaml_document(draw):
    """Returns YAML of about YAML_BYTES. As in real configuration, most of its lines occur many times."""
    text = "routes:\n"
    while len(text) < YAML_BYTES:
        text += (f"  - name: {draw.choice(SERVICES)}-{draw.getrandbits(32):08x}\n    zone: {draw.choice(ZONES)}\n"
                 f"    upstream:\n      port: {8080 + draw.getrandbits(2)}\n      weight: {draw.getrandbits(7)}\n"
                 "    retries: 3\n    enabled: true\n")
    return text


# Trees

def tree_of(keys):
    return {key.removeprefix(keys.prefix): value.encode() for key, value in keys.pairs()}


def read_keys(site, keys):
    return {kv.key.decode().removeprefix(keys.prefix): kv.value for kv in site.call("Range", keys.range).kvs}


def read_files(directory):
    tree = {}
    for folder, _, names in os.walk(directory):
        for name in names:
            with open(path := f"{folder}/{name}", "rb", buffering=0) as file:
                tree[path.removeprefix(f"{directory}/")] = file.read()
    return tree


def write_files(directory, tree):
    for folder in {path.rpartition("/")[0] for path in tree}:
        os.makedirs(f"{directory}/{folder}", exist_ok=True)
    for path, value in tree.items():
        with open(f"{directory}/{path}", "wb", buffering=0) as file:
            file.write(value)


def check_tree(found, expected):
    wrong = sorted(path for path in found.keys() | expected.keys() if found.get(path) != expected.get(path))
    check(not wrong, f"{len(wrong)} of {len(expected)} paths differ: {wrong[:3]}")


def edits(keys):
    """Returns the new content of 1 % of the files, and the changed lines of their patch."""
    draw, tree, edited, patch = random.Random(SEED), tree_of(keys), {}, []
    for path in draw.sample(sorted(tree), max(keys.count // 100, 1)):
        lines = tree[path].splitlines(keepends=True)
        for index in draw.sample(range(len(lines)), min(CHANGED_LINES, len(lines))):
            old = lines[index].rstrip(b"\n")
            new = old + b" # edited"
            lines[index] = lines[index].replace(old, new)
            patch += [b"-" + old, b"+" + new]
        edited[path] = b"".join(lines)
    return edited, patch


def source(site, keys, is_edited):
    """Returns a new directory with the files of the keys."""
    directory = tempfile.mkdtemp(dir=site.place)
    write_files(directory, tree_of(keys) | (edits(keys)[0] if is_edited else {}))
    return directory


# Clients

def ctl_export(site, keys, directory):
    return run_command(site, "etcdctl export --prefix {prefix} --dir {path}", prefix=keys.prefix, path=directory)[0]


def plain_export(site, keys, directory):
    begin = time.monotonic()
    write_files(directory, read_keys(site, keys))
    return time.monotonic() - begin


def ctl_import(site, keys, directory):
    seconds, output = run_command(
        site, "etcdctl import {path} --prefix {prefix} --yes", prefix=keys.prefix, path=directory)
    check(re.search(rb"\b%d imported" % keys.count, output), output[-300:])
    return seconds


def plain_import(site, keys, directory):
    begin, pairs = time.monotonic(), sorted(read_files(directory).items())
    for first in range(0, len(pairs), KEYS_OF_TXN):
        txn = build(METHODS["Txn"].request)
        for path, value in pairs[first:first + KEYS_OF_TXN]:
            put = txn.success.add().request_put
            put.key, put.value = (keys.prefix + path).encode(), value
        site.call("Txn", txn.SerializeToString())
    return time.monotonic() - begin


def ctl_diff(site, keys, directory):
    return run_command(site, "etcdctl diff {path} --prefix {prefix}", exit_code=1, prefix=keys.prefix, path=directory)


def plain_diff(site, keys, directory):
    """Gives git only the values that differ, because writing all keys to files would take most of the time."""
    with tempfile.TemporaryDirectory(dir=v3load.MEMORY) as place:
        begin, old, new = time.monotonic(), read_keys(site, keys), read_files(directory)
        for side, tree, other in ("a", old, new), ("b", new, old):
            write_files(f"{place}/{side}", {path: value for path, value in tree.items() if other.get(path) != value})
        git = subprocess.run(
            ["git", "diff", "--no-index", "--no-prefix", "a", "b"], cwd=place, capture_output=True,
            env={"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}, timeout=LIMIT_SECONDS)
        seconds = time.monotonic() - begin
    check(git.returncode == 1, git.stderr)
    return seconds, git.stdout


# Measures

def repeated(site, step, is_once=False):
    """Repeats `step`, which returns its seconds, for SECONDS. The CPU time of a plain client is not counted."""
    with timed_command(site) as sample:
        sample.seconds = step()
        while not is_once and sample.seconds < SECONDS:
            sample.count, sample.seconds = sample.count + 1, sample.seconds + step()
    return sample


def exports(keys, client):
    """Times exports into a directory that does not exist yet."""
    def measure(site):
        expected = tree_of(stored(site, keys))
        # Checking and deleting the files must not slow down the next export, so they come last.
        with tempfile.TemporaryDirectory(dir=site.place) as place:
            directories = []

            def step():
                directories.append(pathlib.Path(place, str(len(directories))))
                return client(site, keys, directories[-1])
            sample = repeated(site, step)
            for directory in directories:
                check_tree(read_files(directory), expected)
        return sample
    return measure


def imports(keys, client):
    """Times one import of fresh keys."""
    def measure(site):
        # Both clients write to the same member in one turn.
        own, directory = keys.of_run(f"{site.run}-{client.__name__}"), site.once(source, keys, False)
        sample = repeated(site, lambda: client(site, own, directory), is_once=True)
        check_tree(read_keys(site, own), tree_of(own))
        return sample
    return measure


def diffs(keys, client):
    """Times the patch from the keys to their edited files."""
    def measure(site):
        edited, lines = edits(stored(site, keys))
        directory = site.once(source, keys, True)

        def step():
            seconds, patch = client(site, keys, directory)
            # Inside a git repository, our paths begin at its top.
            paths = [path.decode().split(f"{os.path.basename(directory)}/", 1)[-1]
                     for path in re.findall(rb"^diff --git a/(.+) b/\1$", patch, re.M)]
            check(sorted(paths) == sorted(edited), f"{len(paths)} of {len(edited)} files in a patch")
            found = re.findall(rb"^(?!--- a/|\+\+\+ b/)[-+].*", patch, re.M)
            check(sorted(found) == sorted(lines), f"{len(found)} changed lines are not the {len(lines)} edited ones")
            return seconds
        return repeated(site, step)
    return measure
