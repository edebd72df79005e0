"""An applied write never gets an error that means "not applied" (troubleshooting.md#is-it-safe-to-retry)."""

import concurrent.futures
import http.server
import threading

import pytest

import harness
import little_memory
import rawhttp
from corruption import encoded
from v3_client import Client, done
from v3_proxy import Proxy

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd reports such errors")
UNKNOWN = "the write may have been applied"
ALL = {"key": "k/", "range_end": "k0"}


def assert_unknown(answer):
    assert answer.code == "UNKNOWN" and UNKNOWN in answer.message, answer
    assert "larger than max" not in answer.message


def test_response_exceeds_the_memory_of_the_proxy(start, closing):
    member = start()
    proxy = little_memory.limited(closing(Proxy(harness.OURS, [member.client])), 64).start()
    direct, client = closing(Client(member.client)), closing(Client(proxy.client))
    for number in range(30):
        direct.put(f"k/{number}", bytes(1_000_000))
    assert "larger than max" in client.call("Range", ALL).message
    assert "larger than max" in client.call("Txn", success=[{"request_range": ALL}]).message
    assert_unknown(client.call("Txn", success=[{"request_put": {"key": "new"}}, {"request_range": ALL}]))
    assert direct.get("new").count == 1
    assert_unknown(client.call("DeleteRange", ALL, prev_kv=True))
    assert done(direct.call("Range", ALL)).count == 0


def test_response_exceeds_the_memory_of_the_member(closing):
    member = little_memory.limited(closing(harness.Member("small")), 64).start().wait_ready()
    client = closing(Client(member.client))
    # A list of keys is copied: 20 times 3 MB.
    for number in range(30):
        client.put(f"k/{number:0100000}")
    lists = [{"request_range": ALL | {"keys_only": True}}] * 20
    assert "larger than max" in client.call("Txn", success=lists).message
    assert_unknown(client.call("Txn", success=[{"request_put": {"key": "new"}}, *lists]))
    as_json = {"request_range": {"key": encoded("k/"), "range_end": encoded("k0"), "keys_only": True}}
    answer = member.gateway("kv/txn", success=[{"request_put": {"key": encoded("new")}}, *[as_json] * 20])
    assert answer.status == 500 and UNKNOWN in answer.json()["message"]
    assert client.get("new").kvs[0].version == 2


def test_response_exceeds_the_limit_of_etcdctl(start):
    member = start()

    def ctl(*words):
        return harness.run([harness.OURS, "ctl", "--endpoints", member.client, *words])
    ctl("put", "a", "x" * 5000)
    assert "larger than max" in ctl("--max-recv-bytes=1000", "get", "a").stderr
    refused = ctl("--max-request-bytes=1000", "put", "a", "y" * 5000)
    assert "larger than max" in refused.stderr and UNKNOWN not in refused.stderr
    lost = ctl("--max-recv-bytes=1000", "put", "a", "new", "--prev-kv")
    assert lost.returncode and UNKNOWN in lost.stderr and "larger than max" not in lost.stderr
    assert ctl("get", "a").stdout == "a\nnew\n"


def test_writes_that_fill_the_quota_together(start, closing):
    client = closing(Client(start(flags=["--quota-backend-bytes=1000000"]).client))
    with concurrent.futures.ThreadPoolExecutor(32) as threads:
        answers = list(threads.map(lambda number: client.call("Put", key=f"k/{number}", value=bytes(50_000)),
                                   range(400)))
    stored = {pair.key.decode() for pair in done(client.call("Range", ALL, keys_only=True)).kvs}
    assert stored == {f"k/{number}" for number, answer in enumerate(answers) if answer.ok}
    harness.eventually(lambda: "space exceeded" in client.call("Put", key="a", value=bytes(50_000)).message, 30,
                       "the alarm")


class LossyEndpoint(http.server.ThreadingHTTPServer):
    """Forwards requests to a member, and closes the connection instead of responding as often as `losses` says."""

    def __init__(self, member, losses):
        class Handler(http.server.BaseHTTPRequestHandler):
            def forward(self):
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                answer = rawhttp.request(member.address, self.command, self.path, body=body,
                                         headers=[("Content-Type", "application/x-www-form-urlencoded")])
                if self.command != "GET" and losses:
                    losses.pop()
                    return
                self.send_response_only(answer.status)
                self.send_header("Content-Length", str(len(answer.body)))
                self.end_headers()
                self.wfile.write(answer.body)
            do_GET = do_PUT = do_POST = do_DELETE = forward

        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()


@pytest.fixture
def lossy(closing):
    """Returns a member, its two advertised endpoints, and the list of responses to lose."""
    member, losses = closing(harness.Member("one")), []
    endpoints = ",".join(closing(LossyEndpoint(member, losses)).url for _ in range(2))
    member.start(["--advertise-client-urls", endpoints]).wait_ready().put("/a", "1")
    return member, endpoints, losses


def test_v2_proxy_loses_a_response(lossy, closing):
    member, _, losses = lossy
    proxy = closing(harness.Member("proxy"))
    proxy.start(command=["--proxy=on", "--data-dir", proxy.data_dir, "--listen-client-urls", proxy.client,
                         "--initial-cluster", member.initial_cluster])
    harness.eventually(lambda: proxy.get("/a").status == 200, 30, "the proxy")
    for write in (lambda: proxy.put("/a", "2", prevValue="1"), lambda: proxy.delete("/a"),
                  lambda: proxy.request("POST", "/v2/keys/queue", form={"value": "1"})):
        losses.append(1)
        answer = write()
        assert answer.status == 502 and UNKNOWN in answer.json()["message"], answer
    assert member.get("/a").status == 404 and len(member.get("/queue").json()["node"]["nodes"]) == 1
    losses.append(1)
    assert proxy.put("/a", "3").status == 200
    assert proxy.put("/a", "4", prevValue="1").status == 412


def test_v2_etcdctl_loses_a_response(lossy):
    member, endpoints, losses = lossy

    def ctl(*words):
        losses.append(1)
        return harness.run([harness.OURS, "ctl", "--no-sync", "--endpoints", endpoints, *words],
                           environment={"ETCDCTL_API": "2"})
    for words in (["set", "--swap-with-value=1", "/a", "2"], ["mk", "--in-order", "/queue", "1"], ["setdir", "/d"],
                  ["rm", "/a"]):
        ended = ctl(*words)
        assert ended.returncode and UNKNOWN in ended.stderr, ended
    assert member.get("/a").status == 404 and len(member.get("/queue").json()["node"]["nodes"]) == 1
    assert ctl("set", "/a", "3").stdout == "3\n"
