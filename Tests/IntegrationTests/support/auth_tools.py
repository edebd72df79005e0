"""Users, passwords and keys for tokens, as the tests of authentication need them."""

import base64
import os
import subprocess

from v3_client import Client, done

# The hashes are cheap, because these tests authenticate often.
CHEAP = ["--bcrypt-cost", "4"]


def basic(name, password):
    text = base64.b64encode(f"{name}:{password}".encode()).decode()
    return [("Authorization", f"Basic {text}")]


def enable_v3(client):
    for name in ("root", "u"):
        assert client.call("UserAdd", name=name, password="p").ok
    for name in ("root", "r"):
        assert client.call("RoleAdd", name=name).ok
    assert client.call("UserGrantRole", user="root", role="root").ok
    assert client.call("UserGrantRole", user="u", role="r").ok
    assert client.call("RoleGrantPermission", name="r",
                       perm={"permType": "READWRITE", "key": "k"}).ok
    assert client.call("AuthEnable").ok


def make_keys(directory, method):
    """Returns the paths of a private and a public key. The HS methods have only a secret."""
    secret, public = os.path.join(directory, "key.pem"), os.path.join(directory, "key.pub")
    if method.startswith("HS"):
        with open(secret, "w") as file:
            file.write("a secret of some length that is not guessed")
        return secret, ""
    kinds = {"RS": ["genrsa", "-out", secret, "2048"], "PS": ["genrsa", "-out", secret, "2048"],
             "ES256": ["ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", secret],
             "ES384": ["ecparam", "-name", "secp384r1", "-genkey", "-noout", "-out", secret],
             "Ed": ["genpkey", "-algorithm", "ed25519", "-out", secret]}
    words = kinds.get(method) or kinds[method[:2]]
    subprocess.run(["openssl", *words], check=True, capture_output=True)
    subprocess.run(["openssl", "pkey", "-in", secret, "-pubout", "-out", public], check=True,
                   capture_output=True)
    return secret, public


def jwt(method, secret, public):
    keys = f",priv-key={secret}" if secret else ""
    return ["--auth-token", f"jwt,sign-method={method}{keys}"
            + (f",pub-key={public}" if public else "") + ",ttl=10m"]


def enable_auth(member):
    with Client(member.client) as client:
        done(client.call("UserAdd", name="root", password="secret"))
        done(client.call("UserGrantRole", user="root", role="root"))
        done(client.call("AuthEnable"))
