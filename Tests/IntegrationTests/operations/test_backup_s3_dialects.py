"""What AWS's SDKs and older stores expect of an S3 client. Each test names an endpoint on loopback in a way that
needs none of the features under test, and a proxy that refuses connections stands before all other hosts."""

import urllib.parse

import pytest

import harness
from backup_tools import Store, archiving, await_archive, listed, put
from harness import eventually

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups")
NOWHERE = "http://127.0.0.1:1"
ACCESS = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "HTTPS_PROXY": NOWHERE, "NO_PROXY": "",
          "no_proxy": ""}
NAMES = [f"etcd-20200101T000000Z-1-a-1-{index}-2.db" for index in range(1, 6)]


class Dialect(Store):
    """A store whose function `intercept` may respond in its place, with a status, a body and headers."""

    class Handler(Store.Handler):
        added = {}

        def response(self, body):
            if reply := self.server.intercept(self):
                *reply, self.added = reply
                return reply
            self.added = {}
            return super().response(body)

        def end_headers(self):
            for name, value in self.added.items():
                self.send_header(name, value)
            super().end_headers()

    def __init__(self, intercept=lambda _: None):
        super().__init__()
        self.intercept, self.files = intercept, dict.fromkeys(NAMES, b"x")
        self.url = f"http://127.0.0.1:{self.server_address[1]}"

    def names(self, url="s3://bucket"):
        rows, result = listed(url, environment=ACCESS | {"AWS_ENDPOINT_URL": self.url})
        return [row[0] for row in rows], result.stderr


def error(code, more=""):
    return f"<Error><Code>{code}</Code>{more}</Error>".encode()


@pytest.mark.parametrize("reply", [
    (301, error("PermanentRedirect"), {"x-amz-bucket-region": "eu-west-1"}),
    (400, error("AuthorizationHeaderMalformed", "<Region>eu-west-1</Region>"), {})], ids=["301", "400"])
def test_region_of_the_bucket(closing, reply):
    store = closing(Dialect(lambda request: "/eu-west-1/" not in request.headers["Authorization"] and reply))
    assert store.names()[0] == NAMES
    # This endpoint does not serve that region.
    store.intercept = lambda _: reply
    assert "the bucket is in the region eu-west-1" in store.names()[1]


def test_endless_redirections(closing):
    regions = iter(range(100))
    store = closing(Dialect(lambda _: (301, b"", {"x-amz-bucket-region": f"r{next(regions)}"})))
    assert "status 301" in store.names()[1] and next(regions) <= 3


@pytest.mark.parametrize("status, code, is_retried", [
    (400, "RequestTimeout", True), (408, "", True), (409, "OperationAborted", True), (400, "InvalidArgument", False)])
def test_retries(closing, status, code, is_retried):
    replies = [(status, error(code), {})]
    assert closing(Dialect(lambda _: replies and replies.pop())).names()[0] == (NAMES if is_retried else [])


def paging_by_marker(store, has_next_marker, repeats_marker):
    """Lists two keys at a time, and ignores the parameters of the second version of the request."""
    def intercept(request):
        query = dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(request.path).query))
        if "prefix" not in query:
            return None
        marker = query.get("marker", "")
        keys = [key for key in sorted(store.files.copy())
                if key.startswith(query["prefix"]) and (key > marker or repeats_marker and key == marker)]
        text = "".join(f"<Contents><Key>{key}</Key><Size>{len(store.files[key])}</Size></Contents>" for key in keys[:2])
        if keys[2:]:
            text += "<IsTruncated>true</IsTruncated>" + f"<NextMarker>{keys[1]}</NextMarker>" * has_next_marker
        return 200, f"<ListBucketResult>{text}</ListBucketResult>".encode(), {}
    return intercept


@pytest.mark.parametrize("has_next_marker, repeats_marker", [(True, False), (False, False), (True, True)])
def test_paging_by_marker(closing, has_next_marker, repeats_marker):
    store = closing(Dialect())
    store.files = {f"etcd/{name}": b"x" for name in NAMES}
    store.intercept = paging_by_marker(store, has_next_marker, repeats_marker)
    assert store.names("s3://bucket/etcd")[0] == NAMES


@pytest.mark.long
def test_archive_in_a_store_that_pages_by_marker(start, closing):
    store = closing(Dialect())
    store.files, store.intercept = {}, paging_by_marker(store, True, False)
    environment = ACCESS | {"AWS_ENDPOINT_URL": store.url}
    member = start(flags=[*archiving("s3://bucket/etcd"), "--backup-interval=87600h"], environment=environment)
    eventually(lambda: "saved backup" in member.log(), 30, "a backup")
    for _ in range(3):
        put(member, 1)
        await_archive(member)
    assert (result := listed("s3://bucket/etcd", "--check", environment=environment)[1]).returncode == 0, result


def test_services_of_a_profile(closing, tmp_path):
    right, wrong = closing(Dialect()), closing(Dialect())
    wrong.files = {}

    def run(sections):
        (tmp_path / "config").write_text(f"[profile own]\nendpoint_url = {wrong.url}\nservices = stores\n{sections}")
        return listed("s3://bucket", environment=ACCESS | {"AWS_PROFILE": "own",
                                                           "AWS_CONFIG_FILE": str(tmp_path / "config")})
    rows, result = run(f"[services stores]\ns3 =\n  endpoint_url = {right.url}\nsts =\n  endpoint_url = {wrong.url}\n")
    assert [row[0] for row in rows] == NAMES, result
    assert "[services stores], which is missing" in run("")[1].stderr
