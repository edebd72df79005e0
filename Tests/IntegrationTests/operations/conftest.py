"""The fixtures that the tests of backups share, and those of the console."""

import contextlib
import shutil
import subprocess
import sys

import pytest

import harness
import rawhttp
import skips
from harness import eventually
from headless import Browser, Page

# moto reads hundreds of modules at its start and for its first request, which a busy machine makes very slow.
STORE_SECONDS = 100


@pytest.fixture
def s3(closing, tmp_path):
    """Provides the address of an S3 store, with the environment variables for its clients."""
    skips.require_modules("moto", "flask", "flask_cors")
    port = harness.free_port()
    with open(tmp_path / "moto", "w") as log:
        store = closing(subprocess.Popen([sys.executable, "-m", "moto.server", "-p", str(port)],
                                         stdout=log, stderr=log, preexec_fn=harness._die_with_parent))
    address = f"http://127.0.0.1:{port}"

    def answers():
        assert store.poll() is None, (tmp_path / "moto").read_text()
        return rawhttp.request(("127.0.0.1", port), "GET", "/", timeout=STORE_SECONDS).status == 200
    eventually(answers, STORE_SECONDS, "the S3 store", 0.2)
    return address, {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret",
                     "AWS_ENDPOINT_URL": address}


@pytest.fixture
def url(tmp_path):
    return f"file://{tmp_path}/backups"


@pytest.fixture(scope="module")
def browser():
    if not shutil.which("chromium"):
        pytest.skip("needs Debian's package chromium")
    with contextlib.closing(Browser()) as browser:
        yield browser


@pytest.fixture(scope="module")
def member():
    """Yields a member with a console that may write."""
    with contextlib.closing(harness.single(flags=["--console", "read-write"])) as member:
        yield member


@pytest.fixture
def visit(browser):
    """visit(member, place) opens the console. In the end no page may have had a problem, or have sent
    a request to another server. List it after `start`, so that pages close before their member stops."""
    pages = []

    def begin(member, place="", **settings):
        page = Page(browser, f"{member.client}/console/{place}", **settings)
        pages.append((member, page))
        return page
    yield begin
    for member, page in pages:
        page.close()
        assert page.problems == []
        assert [url for url in page.requests if not url.startswith(member.client + "/")] == []
