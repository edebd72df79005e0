"""What the tests of the console share. Their fixtures are in operations/conftest.py."""

import base64
import json


def b64(text):
    return base64.b64encode(text if isinstance(text, bytes) else text.encode()).decode()


def put(member, key, value):
    answer = member.gateway("kv/put", key=b64(key), value=b64(value))
    assert answer.status == 200, answer
    return int(answer.json()["header"]["revision"])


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
