"""What the tests of the console share. A test file imports the fixtures that it uses, and `browser`."""

import base64
import contextlib
import json
import shutil

import pytest

import harness
from headless import Browser, Page


def b64(text):
    return base64.b64encode(text if isinstance(text, bytes) else text.encode()).decode()


def put(member, key, value):
    answer = member.gateway("kv/put", key=b64(key), value=b64(value))
    assert answer.status == 200, answer
    return int(answer.json()["header"]["revision"])


@pytest.fixture(scope="module")
def browser():
    if not shutil.which("chromium"):
        pytest.skip("needs Debian's package chromium")
    with contextlib.closing(Browser()) as browser:
        yield browser


@pytest.fixture(scope="module")
def member():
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


def log_in(page, name, password):
    page.wait("document.querySelector('.login')")
    page.evaluate(f"""{{
        const [name, password] = document.querySelectorAll('.login input');
        name.value = {json.dumps(name)};
        password.value = {json.dumps(password)};
        document.querySelector('.login button').click();
    }}""")


def enable_users(member):
    """Enables authentication, with the user root and the password `r`."""
    for path, fields in [("user/add", {"name": "root", "password": "r"}),
                         ("user/grant", {"user": "root", "role": "root"}), ("enable", {})]:
        assert member.gateway("auth/" + path, **fields).status == 200


def replace_text(page, old, new):
    """Types `new` over the first `old` in the editor."""
    page.wait("document.querySelector('dialog[open] textarea').checkVisibility()")
    page.evaluate(f"""{{
        const field = document.querySelector('textarea'), old = {json.dumps(old)};
        field.focus();
        field.setSelectionRange(field.value.indexOf(old), field.value.indexOf(old) + old.length);
    }}""")
    page.call("Input.insertText", text=new)


def save(page):
    """Confirms the diff that the editor shows first, and saves the value."""
    page.evaluate("document.querySelector('dialog .primary').click()")
    page.click("Save")
