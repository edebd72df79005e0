"""The kinds of measurement that the rows of features.py are made of. Most functions return a *measure*: a function
that takes a Site, times operations on it, checks their results, and returns a Sample. A failed check raises."""

import contextlib
import dataclasses
import functools
import json
import os
import pathlib
import resource
import shlex
import shutil
import subprocess
import tempfile
import threading
import time
import urllib.parse

import v3load
from feature_inputs import KEYS_OF_TXN
from feature_sites import LIMIT_SECONDS, settle
from v3load import METHODS, build, harness

SECONDS = float(os.environ.get("BENCH_SECONDS", "0.3"))
# A timed load repeats this number of requests at most.
REQUESTS = 2000


@dataclasses.dataclass
class Sample:
    count: float = 1
    seconds: float = 0
    clients: int = 1
    # The CPU time of the client, and the time of the leader's fsyncs, as shares of the wall time.
    client_share: float = 0
    disk_share: float = 0
    # Whether the client is a command of the program, and so a part of what is measured.
    is_command: bool = False

    @property
    def rate(self):
        return self.count / self.seconds


@contextlib.contextmanager
def timed(site, **fields):
    """Yields a Sample. Unless the block sets them, its seconds are those of the block, and its client is Python."""
    sample, fsyncs = Sample(**fields), site.fsync_seconds()
    settle()
    cpu, begin = time.process_time(), time.monotonic()
    yield sample
    wall = time.monotonic() - begin
    sample.seconds = sample.seconds or wall
    sample.client_share = sample.client_share or (time.process_time() - cpu) / wall
    sample.disk_share = (site.fsync_seconds() - fsyncs) / wall


def children_cpu():
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def check(is_plausible, output):
    assert is_plausible, f"unexpected result: {str(output[:300] if isinstance(output, bytes) else output)[:300]}"


def requests_for(request, keys):
    """Returns `request` alone, or if it is a function, its results for keys and their values."""
    if not callable(request):
        return [request]
    return [request(*pair) for pair in keys.pairs(None if keys.is_fresh else REQUESTS)]


# Keys

@functools.lru_cache(maxsize=1)
def transactions(keys):
    """Returns the encoded transactions that write the keys."""
    pairs, encoded = keys.pairs(), []
    size = KEYS_OF_TXN if len(pairs[0][1]) < 500 else 1
    for first in range(0, len(pairs), size):
        txn = build(METHODS["Txn"].request)
        for key, value in pairs[first:first + size]:
            put = txn.success.add().request_put
            put.key, put.value, put.lease = key.encode(), value.encode(), keys.lease
        encoded.append(txn.SerializeToString())
    return encoded


def write(site, keys):
    """Writes keys with the quick client: v3 keys by one transaction after the other, v2 keys on 100 connections."""
    if site.scene.is_v2:
        sample = wrk(site, [v2_put(*pair) for pair in keys.pairs()], min(100, keys.count), is_once=True)
    else:
        if keys.lease and site.call("LeaseTimeToLive", {"ID": keys.lease}).TTL < 0:
            site.call("LeaseGrant", {"ID": keys.lease, "TTL": v3load.LONG_SECONDS})
        sample = generate(site, "Txn", transactions(keys), is_once=True)
    check((count := site.count(keys)) == keys.count, f"{count} of {keys.count} keys")
    return dataclasses.replace(sample, count=1, clients=1)


def stored(site, keys):
    """Returns the keys of this measurement, after they have been written."""
    if keys:
        keys = keys.of_run(site.run)
        site.once(write, keys)
    return keys


def load(keys):
    """Times the writing of fresh keys."""
    return lambda site: write(site, keys.of_run(site.run))


# gRPC

def generate(site, method, requests=(), clients=1, via=None, is_once=False, scenario="calls", **options):
    """Runs the load generator for SECONDS, or until it has sent each request once. Ten clients share a connection."""
    connections = -(-clients // 10)
    if site.token:
        options["token"] = site.token
    if is_once and requests:
        options["limit"] = len(requests)
    server, cpu = site.server(via), children_cpu()
    with contextlib.ExitStack() as stack:
        generator = stack.enter_context(v3load.Generator(
            scenario, [server], site.pair, method, requests, connections=connections, streams=clients // connections,
            paused=1, **options))
        cpu += v3load.cpu_seconds(generator.process)
        with timed(site, clients=clients) as sample:
            generator.resume()
            if not is_once:
                time.sleep(SECONDS)
                generator.stop()
            generator.process.wait()
    assert generator.count and not generator.errors, f"{generator.errors:.0f} errors, {generator.count:.0f} successes"
    sample.count, sample.seconds = generator.count, generator.seconds
    sample.client_share = (children_cpu() - cpu) / generator.seconds
    return sample


def calls(method, request, expect, keys=None, clients=1, via=None, **options):
    """Repeats a gRPC call. `request` has its fields, or returns them for a key and its value; each fresh key gets one
    call. The load generator only counts errors, so `expect` first checks the response to one call."""
    @functools.lru_cache(maxsize=1)
    def encoded(keys):
        return [v3load.encoded(method, fields) for fields in requests_for(request, keys)]

    def probe(site, data):
        response = site.call(method, data, via)
        check(expect(response), response.ListFields()[:1] if response.ByteSize() > 10_000 else response)

    def measure(site):
        requests, is_once = encoded(stored(site, keys)), bool(keys and keys.is_fresh)
        site.once(probe, requests[0])
        return generate(site, method, requests[1:] if is_once else requests, clients, via, is_once, **options)
    return measure


def one_call(method, request, expect, keys):
    """Times one long gRPC call that changes the member. `request(site, keys)` prepares it, and returns its fields."""
    def measure(site):
        own = stored(site, keys)
        fields = request(site, own)
        with timed(site) as sample:
            response = site.call(method, fields)
        check(expect(site, own, response), response)
        return sample
    return measure


def first_revision(site, keys, events):
    """Returns the revision at which the last `events` writes of the keys begin, a multiple of KEYS_OF_TXN."""
    return site.call("Range", {"key": stored(site, keys).pairs(keys.count - events + 1)[-1][0]}).kvs[0].create_revision


def replay(keys, events, via=None):
    """Times a new watch until it has got the last `events` writes of the keys."""
    def measure(site):
        watch = {**keys.range, "start_revision": site.once(first_revision, keys, events)}
        site.call("Range", {"key": keys.prefix}, via)
        return generate(site, None, via=via, is_once=True, scenario="replay", watches=[watch], events=events)
    return measure


# HTTP

def v2_request(method, key, query="", **form):
    """Returns the method, the target and the body of a request."""
    return method, f"/v2/keys{urllib.parse.quote(key)}{query}", urllib.parse.urlencode(form)


def v2_put(key, value):
    return v2_request("PUT", key, value=value, ttl=v3load.LONG_SECONDS)


def content_type(target):
    return "application/json" if target.startswith("/v3/") else "application/x-www-form-urlencoded"


def http_bytes(method, target, body):
    fields = f"Content-Type: {content_type(target)}\r\nContent-Length: {len(body)}\r\n" if body else ""
    return f"{method} {target} HTTP/1.1\r\nHost: 127.0.0.1\r\n{fields}\r\n{body}".encode()


def wrk(site, requests, clients=1, via=None, is_once=False, least_bytes=1):
    """Runs wrk for SECONDS, or until it has sent each request once."""
    url = site.server(via).client
    with tempfile.NamedTemporaryFile(dir=v3load.MEMORY) as file:
        for request in requests:
            data = http_bytes(*request)
            file.write(b"%d\n%b" % (len(data), data))
        file.flush()
        with timed(site, clients=clients) as sample:
            output = harness.run(
                ["wrk", "-t1", f"-c{clients}", f"-d{LIMIT_SECONDS + int(SECONDS)}", f"--timeout={LIMIT_SECONDS}",
                 "-s", pathlib.Path(__file__).with_name("feature_load.lua"), url, "--", file.name,
                 str(0 if is_once else SECONDS), str(least_bytes)], LIMIT_SECONDS + SECONDS, check=True).stdout
    check("Requests/sec" not in output, output)
    sample.count, errors, sample.seconds, cpu = map(float, output.split()[-4:])
    assert not errors, f"{errors:.0f} of {sample.count:.0f} responses are errors or too short"
    sample.client_share = cpu / sample.seconds
    return sample


def has(text, count=1):
    """Returns a check that an output contains `text` this number of times."""
    return lambda output: output.count(text.encode()) == count


def http(request, expect, keys=None, clients=1, via=None):
    """Repeats an HTTP request: a path, or a method, a target and a body, or a function as for `calls`. `expect` checks
    the body of one response. All others must have a status of 2xx, and at least a third of its size."""
    listed = functools.lru_cache(maxsize=1)(
        lambda keys: requests_for(("GET", request, "") if isinstance(request, str) else request, keys))

    def probe(site, method, target, body):
        response = site.server(via).request(
            method, target, headers=[("Content-Type", content_type(target))], body=body.encode() or None)
        check(response.status // 100 == 2 and expect(response.body), response.body)
        return len(response.body)

    def measure(site):
        requests, is_once = listed(stored(site, keys)), bool(keys and keys.is_fresh)
        size = site.once(probe, *requests[0])
        return wrk(site, requests[1:] if is_once else requests, clients, via, is_once, size // 3)
    return measure


# Commands

@contextlib.contextmanager
def started(site, line, output, **names):
    """Yields the process of a command, with the time of its start as `begin`, and kills it at the end. The line may
    contain {output}, a path that does not exist yet, and the `names`."""
    tool, *words = (word.format(output=site.place / "output/new", **names) for word in shlex.split(line))
    if tool != "etcdutl":
        # The commands of the v2 API lack this flag.
        limit = [f"--command-timeout={LIMIT_SECONDS}s"] * (not site.scene.is_v2 or "--v2" in words)
        position = 0 if tool == "etcdctl" else 1
        words[position:position] = [f"--endpoints={site.leader.client}", *limit]
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
    if site.scene.is_v2 and "--v2" not in words:
        environment["ETCDCTL_API"] = "2"
    shutil.rmtree(site.place / "output", ignore_errors=True)
    (site.place / "output").mkdir()
    with tempfile.TemporaryFile(dir=v3load.MEMORY) as errors:
        # A timer, because a wait with a timeout polls.
        path, killer = site.tool(tool), threading.Timer(LIMIT_SECONDS, lambda: process.kill())
        killer.start()
        try:
            begin = time.monotonic()
            with subprocess.Popen([path, *words], stdin=subprocess.DEVNULL, stdout=output, stderr=errors,
                                  env=environment | {"TMPDIR": str(site.place)}, cwd=site.place) as process:
                process.begin = begin
                try:
                    yield process
                finally:
                    process.kill()
        except AssertionError as error:
            errors.seek(0)
            raise AssertionError(f"{error} {errors.read()[-300:].decode(errors='replace')}") from None
        finally:
            killer.cancel()


def run_command(site, line, exit_code=0, **names):
    """Returns the seconds from the start of a command to its exit, and its output."""
    with open(os.memfd_create("output"), "w+b") as output, started(site, line, output, **names) as process:
        code = process.wait()
        seconds = time.monotonic() - process.begin
        assert code == exit_code, f"exit code {code}"
        output.seek(0)
        return seconds, output.read()


@contextlib.contextmanager
def timed_command(site):
    cpu = children_cpu()
    with timed(site, is_command=True) as sample:
        yield sample
    sample.client_share = (children_cpu() - cpu) / sample.seconds


def command(line, expect, keys=None, files=None, **steps):
    """Repeats a command. The line may contain {prefix}, and the first {key} and {value} of the keys. Each of `steps`
    runs once for a site, and gives another name its text. `expect` checks each output. `files` is the least size of
    what the command writes to {output}."""
    def measure(site):
        own = stored(site, keys)
        names = dict(zip(("key", "value"), own.pairs(1)[0]), prefix=own.prefix) if keys else {}
        names |= {name: site.once(step) for name, step in steps.items()}
        with timed_command(site) as sample:
            sample.count = 0
            while sample.seconds < SECONDS:
                seconds, output = run_command(site, line, **names)
                sample.count, sample.seconds = sample.count + 1, sample.seconds + seconds
                check(expect(output), output)
                size = sum(path.stat().st_size for path in (site.place / "output").rglob("*") if path.suffix != ".wal")
                check(size >= (files or 0), f"files of {size} bytes")
        return sample
    return measure


def importer(keys, flags=""):
    """Times `import` of fresh keys."""
    def measure(site):
        own, path = keys.of_run(site.run), site.place / "export.json"
        path.write_text(json.dumps({"revision": 1, "keys": [
            {"key": key, "value": value} for key, value in sorted(own.pairs())]}, ensure_ascii=False))
        with timed_command(site) as sample:
            sample.seconds, output = run_command(site, f"etcdctl import --yes {flags} {{path}}", path=path)
        check(site.count(own) == own.count, output)
        return sample
    return measure
