"""The measures of features.py that have steps of their own, such as a restart. feature_clients.py explains the term."""

import contextlib
import json
import socket
import subprocess
import time
from http.client import HTTPConnection

import feature_sites
from feature_clients import (Sample, calls, check, first_revision, generate, has, http, http_bytes, run_command,
                             started, stored, timed, timed_command, v2_put, v2_request, write)
from feature_sites import LIMIT_SECONDS, PASSWORD
from v3load import LONG_SECONDS, METHODS, Client, build
from v3_messages import as_json


def gateway_request(method, fields):
    """Returns the HTTP request for a call through the JSON gateway."""
    paths = {"Put": "kv/put", "Range": "kv/range", "Txn": "kv/txn", "Watch": "watch"}
    return "POST", f"/v3/{paths[method]}", json.dumps(as_json(build(METHODS[method].request, fields)))


def after(step, measure, *arguments):
    """Returns `measure` for a site on which `step` has run."""
    def prepared(site):
        site.once(step, *arguments)
        return measure(site)
    return prepared


def read_until(read, mark, count):
    """Reads a stream until it has contained `mark` this number of times."""
    tail, found = b"", 0
    while found < count:
        data = read(1 << 20)
        assert data, f"the stream ended after {found} of {count} events"
        data = tail + data
        found, tail = found + data.count(mark), data[len(data) - len(mark) + 1:]
    check(found == count, f"{found} of {count} events")


def gateway_replay(keys, events):
    def measure(site):
        watch = {**keys.range, "start_revision": site.once(first_revision, keys, events)}
        request = gateway_request("Watch", {"create_request": watch})
        with contextlib.closing(HTTPConnection(*site.leader.address, timeout=LIMIT_SECONDS)) as connection:
            with timed(site) as sample:
                connection.request(*request)
                read_until(connection.getresponse().read1, b'"kv":', events)
        return sample
    return measure


def command_replay(keys, events):
    def measure(site):
        line = f"etcdctl watch --prefix {keys.prefix} --rev={site.once(first_revision, keys, events)}"
        with timed_command(site) as sample, started(site, line, subprocess.PIPE) as process:
            # An event has three lines: its type, its key and its value.
            read_until(process.stdout.read1, b"\n", 3 * events)
            sample.seconds = time.monotonic() - process.begin
        return sample
    return measure


def mirror(keys):
    """Times `make-mirror` until a second cluster has the keys."""
    def measure(site):
        target, prefix = site.once(feature_sites.second_cluster), f"/mirror-{site.run}/"
        stored(site, keys)
        line = f"etcdctl make-mirror --prefix={keys.prefix} --dest-prefix={prefix} {target.client}"
        with Client(target.client) as client:
            client.get(prefix)
            with timed_command(site) as sample, started(site, line, subprocess.DEVNULL) as process:
                while client.prefix(prefix, count_only=True, serializable=True).count < keys.count:
                    assert process.poll() is None, f"exit code {process.returncode}"
                    time.sleep(0.005)
                sample.seconds = time.monotonic() - process.begin
            check((count := client.prefix(prefix, count_only=True).count) == keys.count, f"{count} keys")
        return sample
    return measure


def saved_snapshot(site):
    path = site.place / "snapshot.db"
    run_command(site, "etcdctl snapshot save {path}", path=path)
    return path


def restart(keys):
    """Stops the member, and times its start until it serves a linearizable read."""
    def measure(site):
        key = stored(site, keys).pairs(1)[0][0]
        # etcd would wait for their connections.
        site.client.close()
        site.stop_proxies()
        site.leader.terminate()
        feature_sites.settle()
        site.leader.start()
        begin = time.monotonic()
        feature_sites.wait_for_port(site.leader)
        while not serves(site, key):
            assert site.leader.alive() and time.monotonic() < begin + LIMIT_SECONDS, site.leader.log_tail()
            time.sleep(0.002)
        seconds = time.monotonic() - begin
        site.connect()
        check((count := site.count(keys)) == keys.count, f"{count} keys")
        return Sample(seconds=seconds)
    return measure


def serves(site, key):
    if site.scene.is_v2:
        with contextlib.suppress(OSError):
            return site.leader.get(key, "?quorum=true").status == 200
        return False
    with Client(site.leader.client) as client:
        return client.call("Range", key=key, timeout=5).ok


def old_revision(site, keys):
    """Overwrites the keys, and returns the revision before that."""
    revision = site.call("Status").header.revision
    write(site, keys)
    return revision


def past_range(keys):
    """Repeats a range of all keys, at a revision after which each was overwritten."""
    def measure(site):
        revision = site.once(old_revision, stored(site, keys))
        return calls("Range", {**keys.range, "revision": revision}, lambda response: len(response.kvs) == keys.count
                     and max(each.mod_revision for each in response.kvs) <= revision)(site)
    return measure


def compaction(site, keys):
    """Returns a request that compacts one old revision of each key."""
    write(site, keys)
    return {"revision": site.call("Status").header.revision, "physical": True}


def is_compacted(site, keys, response):
    return "compacted" in site.client.call("Range", key=keys.prefix, revision=response.header.revision - 1).message


def watch_creation(keys):
    """Times the creation of a watch for each key, on one connection."""
    return lambda site: generate(site, None, is_once=True, scenario="replay", events=0,
                                 watches=[{"key": key} for key, _ in keys.pairs()])


def leases(site, count):
    generate(site, "LeaseGrant", [{"TTL": LONG_SECONDS}] * count, clients=100, is_once=True)


def first_authentications(site):
    """Times the first authentication of new users, for which no program can have remembered the password."""
    requests = [{"name": f"user-{site.run}-{n}", "password": f"{PASSWORD} {n}"} for n in range(2)]
    for request in requests:
        site.call("UserAdd", request)
    return generate(site, "Authenticate", requests, is_once=True)


def v2_past_event(site):
    """Repeats a wait for an event that the history has."""
    index = site.leader.put("/waited", "value").json()["node"]["modifiedIndex"]
    return http(f"/v2/keys/waited?wait=true&waitIndex={index}", has(f'"modifiedIndex":{index},'))(site)


def v2_long_polls(keys, count, rounds=5):
    """Times a put until `count` waiting long polls have got its event."""
    def receive(connection, end):
        data = b""
        while not data.endswith(end):
            data += (part := connection.recv(1 << 16))
            check(part, data)
        return data

    def measure(site):
        key, value = stored(site, keys).pairs(1)[0]
        wait = http_bytes(*v2_request("GET", keys.prefix, "?wait=true&recursive=true"))
        put, samples = http_bytes(*v2_put(key, value)), []
        with contextlib.ExitStack() as stack:
            def connect():
                return stack.enter_context(socket.create_connection(site.leader.address, LIMIT_SECONDS))
            polls = [connect() for _ in range(count)]
            for _ in range(rounds):
                writer = connect()
                for poll in polls:
                    poll.sendall(wait)
                for poll in polls:
                    receive(poll, b"\r\n\r\n")
                with timed(site) as sample:
                    writer.sendall(put)
                    events = [receive(poll, b"\r\n0\r\n\r\n") for poll in polls]
                check(all(key.encode() in event for event in events), events[0])
                samples.append(sample)
        return sorted(samples, key=lambda sample: sample.seconds)[rounds // 2]
    return measure


def v2_delete_directory(keys):
    def measure(site):
        own = stored(site, keys)
        with timed(site) as sample:
            response = site.leader.delete(own.prefix, "?recursive=true")
        check(response.status == 200 and site.count(own) == 0, response.body)
        return sample
    return measure
