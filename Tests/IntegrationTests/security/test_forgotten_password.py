"""The manual's steps reset a forgotten root password, keep the data, and leave no second way in."""

import os

import pytest

import examples
import harness
from recovery import assert_recovered

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd reads no KEY=VALUE file")


@pytest.mark.parametrize("api", ["v3", "v2"])
@pytest.mark.long_except("v3")
def test_reset(closing, tmp_path, api):
    member = closing(harness.Member("infra0", flags=["--bcrypt-cost=4"]))
    flags = [*member.standard_flags(), "--client-cert-allowed-hostname", "app.example"]
    settings = "\n".join(f"ETCD_{flag[2:].upper().replace('-', '_')}={value}"
                         for flag, value in zip(flags[::2], flags[1::2]))
    file = tmp_path / "etcd-swift.conf"
    file.write_text(settings)
    places = {"2479": harness.free_port(), "/etc/etcd-swift": tmp_path, "systemctl": "true",
              "chgrp etcd-swift": f"chgrp {os.getgid()}"}

    def restart():
        member.kill()
        member.start(command=[f"--config-file={file}", *member.flags])
        harness.eventually(lambda: "ready to serve client requests" in member.current_log(), 40, "the startup")

    def ctl(line):
        return harness.run([harness.OURS, "ctl", "--endpoints", member.client, *line.split()])
    restart()
    if api == "v2":
        member.request("PUT", "/v2/auth/users/root", json_body={"user": "root", "password": "forgotten"})
        assert member.request("PUT", "/v2/auth/enable").status == 200
        examples.run("reset-prepare", places)
        file.write_text(file.read_text().replace("# end of reset", 'ETCD_ENABLE_V2="true"\n# end of reset'))
        restart()
        examples.run("reset-v2-password", places)
        examples.run("reset-finish", places)
        restart()
        assert ctl(f"--user root:third-secret snapshot save {tmp_path}/backup").returncode == 0
        assert file.read_text().strip() == settings
        return
    for line in ("put key value", "user add root:forgotten", "user grant-role root root", "auth enable"):
        assert ctl(line).returncode == 0, line

    examples.run("reset-prepare", places)
    restart()
    examples.run("reset-password", places, member.client, environment={"ETCDCTL_USER": "root:guess"},
                 answer="new\nnew\n")
    examples.run("reset-finish", places)
    restart()

    assert_recovered([member], {"key": "value"}, user=("root", "new"))
    assert "authentication failed" in ctl("--user root:forgotten get key").stderr
    assert [*tmp_path.iterdir()] == [file] and file.read_text().strip() == settings
