"""Backups under the published rules of cloud providers. One server on loopback acts as the proxy, the store and the
sources of role credentials. It forwards nothing, and no name is resolved."""

import base64
import datetime
import hashlib
import json
import ssl

import pytest

import harness
from backup_tools import Store, await_backups, backing_up, listed, metric
from harness import eventually

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups")
HOST = "store.invalid"


class Cloud(Store):
    """A store that wants the virtual-hosted style and checksums, and refuses deletions."""

    class Handler(Store.Handler):
        def do_CONNECT(self):
            self.send_response(200)
            self.end_headers()
            self.request = self.server.tls.wrap_socket(self.request, server_side=True)
            self.setup()

        def response(self, body):
            if self.headers["Host"].startswith("127."):
                return self.role()
            if self.headers["Host"] != f"bucket.{HOST}":
                return 403, b"<Error><Code>SecondLevelDomainForbidden</Code></Error>"
            if self.command == "DELETE":
                return 403, b"<Error><Code>AccessDenied</Code></Error>"
            checksum = base64.b64encode(hashlib.md5(body).digest()).decode()
            if self.command == "PUT" and self.headers["Content-MD5"] != checksum:
                return 400, b"<Error><Code>InvalidRequest</Code></Error>"
            self.server.sessions.add(self.headers["x-amz-security-token"])
            self.path = "/bucket" + self.path
            return super().response(body)

        def role(self):
            if (self.command, self.path) == ("PUT", "/latest/api/token"):
                return 200, b"proof"
            if "proof" not in (self.headers["X-aws-ec2-metadata-token"], self.headers["Authorization"]):
                return 401, b""
            end = (datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=2)).isoformat()
            keys = {"AccessKeyId": "id", "SecretAccessKey": "secret", "Token": end, "Expiration": end}
            return 200, json.dumps(keys).encode() if self.path.endswith("/role") else b"role"

    def __init__(self, certificate, key):
        harness.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                     "-subj", "/CN=store", "-addext", f"subjectAltName=DNS:{HOST},DNS:*.{HOST}",
                     "-out", certificate, "-keyout", key], check=True)
        self.tls, self.sessions = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), set()
        self.tls.load_cert_chain(certificate, key)
        super().__init__()


def test_cloud(start, closing, tmp_path):
    """The member uses the role of its instance. The tool uses the role of a container, from a configuration file."""
    cloud = closing(Cloud(tmp_path / "certificate", tmp_path / "key"))
    address = f"http://127.0.0.1:{cloud.server_address[1]}"
    network = {"HTTPS_PROXY": address, "NO_PROXY": "", "no_proxy": "", "AWS_EC2_METADATA_SERVICE_ENDPOINT": address}
    store = {"AWS_CA_BUNDLE": str(tmp_path / "certificate"), "ETCD_BACKUP_S3_ENDPOINT": f"https://{HOST}"}
    member = start(flags=[*backing_up("s3://bucket"), "--backup-s3-instance-metadata"], environment=network | store)
    eventually(lambda: "cannot delete an old backup" in member.log(), 30, "a refused deletion")
    await_backups(1, member)
    assert metric(member, "failures_total") == 0 and len(cloud.sessions) > 1
    member.kill()

    def check(settings):
        (tmp_path / "conf").write_text("".join(f"{name}={value}\n" for name, value in (store | settings).items()))
        return listed("s3://bucket", "--check", "--config-file", tmp_path / "conf", environment=network)
    assert "no credentials" in check({})[1].stderr
    role = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{address}/role", "AWS_CONTAINER_AUTHORIZATION_TOKEN": "proof"}
    assert {row[-1] for row in check(role)[0]} == {"ok"}
    assert "SecondLevelDomainForbidden" in check(role | {"ETCD_BACKUP_S3_ADDRESSING_STYLE": "path"})[1].stderr
