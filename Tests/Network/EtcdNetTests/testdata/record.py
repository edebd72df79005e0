"""Makes certificates.json: certificates of every kind and whether a real etcd accepts each.

Usage: record.py ETCD   (3.5.16 made the file; needs openssl)

Certificates that only a newer Go rejects are recorded as etcd 3.5.33 treats them, which is built for
Go 1.25: GODEBUG has its defaults."""

import json
import pathlib
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[2] / "IntegrationTests/support"))
sys.dont_write_bytecode = True

import harness
from certificate_cases import Table, unusual_cas
from certificate_verdicts import Shown, pem

ENVIRONMENT = {"GODEBUG": "rsa1024min=1,x509negativeserial=0,x509usepolicies=1,tls10server=0,"
                          "tls3des=0,tlsrsakex=0"}


def starts(binary, certificate, directory):
    """Whether a member starts with this certificate in its bundle."""
    (directory / "odd").write_text(pem([certificate]))
    member = harness.Member("odd", binary, environment=ENVIRONMENT, flags=[
        f"--peer-cert-file={directory}/own", f"--peer-key-file={directory}/own",
        f"--peer-trusted-ca-file={directory}/odd"])
    member.peer = member.peer.replace("http:", "https:")
    member.initial_cluster = f"odd={member.peer}"
    try:
        member.start().wait_ready()
        return True
    except AssertionError:
        return False
    finally:
        member.close()


def main(binary):
    made = Table()
    names = {id(key): name for name, key in made.keys.items()}
    table = {
        "release": subprocess.run([binary, "--version"], capture_output=True, text=True).stdout,
        "environment": ENVIRONMENT,
        "keys": {name: key.pem.decode() for name, key in made.keys.items()},
        "bundle": [each.text for each in made.bundle],
        "cases": {title: {"chain": [each.text for each in chain], "key": names[id(chain[0].key)],
                          "host": host} for title, (chain, host) in made.cases.items()},
    }
    with tempfile.TemporaryDirectory() as directory:
        directory = pathlib.Path(directory)
        shown = Shown(table, binary, directory, ENVIRONMENT)
        for title, verdicts in shown.verdicts().items():
            table["cases"][title].update(verdicts)
        for (title, side), reason in shown.reasons().items():
            if side == "client":
                table["cases"][title]["reason"] = reason
        shown.close()
        table["authorities"] = {
            title: {"certificate": each.text, "accepted": starts(binary, each.text, directory)}
            for title, each in unusual_cas(made).items()}
    (HERE / "certificates.json").write_text(json.dumps(table, indent=1) + "\n")


main(sys.argv[1])
