"""Faults of etcdctl's and the gRPC proxy's connections that need more than a cell of the table."""

import concurrent.futures
import contextlib
import itertools
import select
import socket
import socketserver
import threading
import time

import pytest

from fault_tools import (CHEAP_PASSWORDS, PATIENCE, Command, Nginx, Observer, Proxy, cluster_of,
                         needs_firewall, needs_nginx, partition)
import harness
from harness import OURS, REFERENCE, eventually, free_port
from tls_certs import CA
from tls_member import SecureMember, tls_flags
from v3_client import Answer, Client, done


def healthy(proxy):
    response = proxy.request("GET", "/health", timeout=PATIENCE)
    assert (response.status == 200) == (response.json()["health"] == "true"), response
    return response.status == 200


@pytest.mark.parametrize("fault", ["SIGSTOP", pytest.param("partition", marks=needs_firewall)])
@pytest.mark.long_except("partition")
def test_health_of_the_proxy(closing, fault):
    """/health is 200 while the proxy serves all its clients, and an error while it can serve none."""
    cluster = closing(cluster_of(3)).start()
    members = [*cluster.followers(), cluster.leader()]
    proxy = closing(Proxy(OURS, [member.client for member in members])).start()
    # Enough connections for every event loop.
    clients = [closing(Client(proxy.client)) for _ in range(max(8, harness.threads or 0))]

    def all_served():
        return all(client.call("Put", key="k", timeout=3).ok for client in clients)

    def hit(member):
        """Returns the function that ends the fault."""
        if fault == "partition":
            return closing(partition(member, cluster)).close
        member.pause()
        return member.resume

    eventually(all_served, PATIENCE, "puts of all clients")
    heal = hit(members[0])
    eventually(lambda: all_served() and healthy(proxy), PATIENCE, "service by two members")
    hit(members[1])
    eventually(lambda: not healthy(proxy), PATIENCE, "a failed check without a quorum")
    heal()
    eventually(lambda: all_served() and healthy(proxy), PATIENCE, "service by two other members")


@pytest.mark.parametrize("stop", ["terminate", "kill"])
def test_put_waits_for_the_only_member(start, closing, stop):
    member = start()
    proxy = closing(Proxy(OURS, [member.client])).start()
    client = closing(Client(proxy.client))
    client.put("before")
    getattr(member, stop)()
    # Afterwards the proxy knows that its connections are closed, and has not sent the put.
    assert not client.call("Range", key="before", timeout=1).ok
    with concurrent.futures.ThreadPoolExecutor() as threads:
        put = threads.submit(client.call, "Put", key="during", timeout=PATIENCE)
        assert not concurrent.futures.wait([put], timeout=1).done, put.result()
        member.start()
        done(put.result())
    assert client.get("during").kvs[0].version == 1


def test_watch_outlasts_a_long_restart(start, closing):
    """A watch of etcdctl requires a leader. An unreachable member is no reason to end it."""
    member = start()
    proxy = closing(Proxy(OURS, [member.client])).start()
    closing(Client(member.client)).put("k", "before")
    watches = [closing(Command(OURS, [each.client], "watch", "k", "--rev=1"))
               for each in (member, proxy)]

    def printed(*values):
        assert all(watch.code is None for watch in watches), watches
        return all(watch.lines()[2::3] == list(values) for watch in watches)
    eventually(lambda: printed("before"), PATIENCE, "the first event")
    member.terminate()
    # The length of the outage is the fault: the proxy used to end the watch after five seconds.
    time.sleep(8)
    member.start().wait_ready()
    closing(Client(member.client)).put("k", "after")
    eventually(lambda: printed("before", "after"), PATIENCE, "the second event")


@pytest.mark.parametrize("limit", ["member", pytest.param("nginx", marks=needs_nginx),
                                   pytest.param("strict nginx", marks=needs_nginx)])
@pytest.mark.long_except("member")
def test_more_streams_than_the_limit(start, closing, limit):
    """150 watches of distinct keys and 150 keep-alives, each on a stream of its own, delay no put."""
    member = start(flags=["--max-concurrent-streams=100"] if limit == "member" else [])
    behind = member if limit == "member" else closing(Nginx(member, limit != "nginx")).start()
    proxy = closing(Proxy(OURS, [behind.client])).start()
    client = closing(Client(proxy.client))
    keys = [f"key{number}" for number in range(150)]
    watches = [closing(client.watch(key)) for key in keys]
    for lease in range(1, len(keys) + 1):
        client.grant(600, lease)
        keep_alive = closing(client.stream("LeaseKeepAlive", {"ID": lease})).next()
        assert not isinstance(keep_alive, Answer) and (keep_alive.ID, keep_alive.TTL) == (lease, 600), keep_alive
    # All at once, so that the puts alone exceed the limit, on each connection to the proxy.
    for writer in (client, closing(Client(proxy.client))):
        with concurrent.futures.ThreadPoolExecutor(len(keys)) as threads:
            list(threads.map(writer.put, keys))
    for key, watch in zip(keys, watches):
        events = []
        while len(events) < 2:
            events += watch.next().events
        assert [(event.kv.key.decode(), event.kv.version) for event in events] == [(key, 1), (key, 2)]


class Breaker(socketserver.ThreadingTCPServer):
    """Relays connections to a member, and closes each in place of a response that contains `mark`."""

    daemon_threads = True

    def __init__(self, member, mark):
        super().__init__(("127.0.0.1", free_port()), None)
        self.member, self.mark = member, mark
        self.client = f"http://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, client, _):
        with contextlib.suppress(OSError), socket.create_connection(self.member.address) as member:
            while True:
                source = select.select([client, member], [], [])[0][0]
                data = source.recv(65536)
                if not data or (source is member and self.mark in data):
                    return
                (client if source is member else member).sendall(data)

    def close(self):
        self.shutdown()
        self.server_close()


@pytest.mark.parametrize("route", ["direct", "proxy"])
def test_write_with_a_lost_response_is_not_retried(start, closing, route):
    """The member applies a put and a txn, but the connection breaks before their responses arrive."""
    member = start()
    observer = closing(Observer(member))
    for key in ("put", "txn"):
        observer.call("Put", key=key, value="marked")
    endpoints = [closing(Breaker(member, b"marked")).client]
    if route == "proxy":
        endpoints = [closing(Proxy(OURS, endpoints)).start().client]
    for key, words, data in (("put", ["put", "put", "marked", "--prev-kv"], ""),
                             ("txn", ["txn"], "\nget txn\nput txn marked\n\n\n")):
        command = closing(Command(OURS, endpoints, *words, data=data))
        assert command.wait() > 0 and "Error" in command.errors(), command
        assert observer.call("Range", key=key).kvs[0].version == 2


def test_certificate_while_users_are_added(tmp_path, closing):
    """Each new user raises the auth revision, and the member rejects the writes that are in flight
    with "revision of auth store is old". They have not been applied, so etcdctl retries them."""
    ca = CA(tmp_path, "ca")
    server = ca.leaf("server", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
    user = ca.leaf("app")
    member = closing(SecureMember("infra0", client_flags=tls_flags(ca, server),
                                  flags=CHEAP_PASSWORDS))
    observer = closing(Observer(member.start().wait_ready()))
    observer.enable_users("app")
    stopping, numbers = threading.Event(), itertools.count()

    def add_users():
        while not stopping.wait(0.005):
            observer.attempt("UserAdd", name=f"user{next(numbers)}", options={"no_password": True})

    with concurrent.futures.ThreadPoolExecutor() as threads:
        adding = [threads.submit(add_users) for _ in range(2)]
        try:
            for number in range(40):
                put = closing(Command(OURS, [member.secure], f"--cacert={ca.cert}",
                                      f"--cert={user.cert}", f"--key={user.key}",
                                      "put", f"key/{number}", "v"))
                assert put.wait() == 0, put
        finally:
            stopping.set()
    for thread in adding:
        thread.result()
    assert len(observer.call("UserList").users) > 10
    assert [kv.version for kv in observer.keys("key/")] == [1] * 40


def test_keep_alives_through_the_proxy_of_etcd(start, closing, reference):
    """etcd's proxy cancels a keep-alive whose request stream has ended. On a busy machine, it may count a request only
    after the response. It then responds after its own next keep-alive, a third of the TTL later."""
    member = start()
    proxy = closing(Proxy(REFERENCE, [member.client])).start()
    lease = closing(Client(member.client)).grant(30).ID
    for words in (["lease", "keep-alive", "--once", "--command-timeout=25s", f"{lease:x}"], ["lock", "name", "true"]):
        command = closing(Command(OURS, [proxy.client], *words))
        assert command.wait() == 0, command


def test_keep_alive_does_not_wait_for_a_stopped_leader(closing):
    """The follower forwards the keep-alive to the new leader, instead of letting it time out."""
    cluster = closing(cluster_of(3)).start()
    client = closing(Client(cluster.followers()[0].client))
    lease = client.grant(600).ID
    leader = cluster.leader()
    leader.pause()
    try:
        with client.stream("LeaseKeepAlive", {"ID": lease}) as keep_alives:
            response = keep_alives.next(PATIENCE)
            assert not isinstance(response, Answer) and response.TTL == 600, response
    finally:
        leader.resume()


def test_long_response_ends_only_its_own_watch(start, closing):
    member = start()
    proxy = closing(Proxy(OURS, [member.client]))
    proxy.command.append("--max-recv-bytes=100000")
    proxy.start()
    writer = closing(Client(member.client))
    writer.put("short", "first")
    bystander = closing(Command(OURS, [proxy.client], "watch", "short", "--rev=1"))
    eventually(lambda: "first" in bystander.lines(), PATIENCE, "the first event")
    writer.put("long", "x" * 200_000)
    offender = closing(Command(OURS, [proxy.client], "watch", "long", "--rev=1"))
    assert offender.wait() != 0 and "larger than max" in offender.errors(), offender
    writer.put("short", "second")
    eventually(lambda: bystander.lines()[2::3] == ["first", "second"], PATIENCE, "the second event")
