"""The image: its contents, and other people's compose files and `docker run` lines, unchanged apart from
the image's name. All containers run with the system calls of an old Docker on CentOS 7 and with the
capabilities that engines leave to root."""

import concurrent.futures
import json
import os
import pathlib
import re
import shutil
import ssl

import pytest

import compose
import compose_files
import debian_mirror
import documents
import harness
import image_engine
from package_tools import checksum
from recovery import assert_recovered
import tls_certs
import tutorial
import v3_reference

# A second process would wait for the same build, and unpack the image again.
pytestmark = [pytest.mark.xdist_group("test_image.py"),
              pytest.mark.skipif(harness.TESTING_REFERENCE, reason="the image holds our program only")]

# How the tutorials call an image of etcd. Addresses are those of the three machines.
STYLES = {
    "path": """docker run -d --restart always -p 2380:2380 -p 2379:2379 -p 4001:4001 \\
      -v {volume}:/var/lib/etcd --name {name} IMAGE /usr/local/bin/etcd \\
      --name {name} -data-dir /var/lib/etcd \\
      -initial-advertise-peer-urls http://{host}:2380 -listen-peer-urls http://{host}:2380 \\
      -listen-client-urls http://{host}:2379,http://{host}:4001 \\
      -advertise-client-urls http://{host}:2379,http://{host}:4001 \\
      -initial-cluster-token etcd-cluster-1 -initial-cluster "{cluster}" \\
      -initial-cluster-state {state}""",
    "flags": """docker run -d -p 2580:2380 -p 2579:2379 -v {volume}:/data --name {name} IMAGE \\
      -name {name} -data-dir=/data/member.etcd \\
      -advertise-client-urls http://{host}:2379 -listen-client-urls http://{host}:2379 \\
      -initial-advertise-peer-urls http://{host}:2380 -listen-peer-urls http://{host}:2380 \\
      -initial-cluster-token etcd-cluster-1 -initial-cluster {cluster} \\
      -initial-cluster-state {state}""",
    "word": """docker run -d -p 2379:2379 -p 2380:2380 --name {name} IMAGE etcd --name {name} \\
      --listen-client-urls http://{host}:2379 --advertise-client-urls http://{host}:2379 \\
      --listen-peer-urls http://{host}:2380 --initial-advertise-peer-urls http://{host}:2380 \\
      --initial-cluster {cluster} --initial-cluster-state {state} \\
      --initial-cluster-token etcd-cluster-1""",
    "2.3": """docker run -d --name {name} IMAGE /etcd -name {name} \\
      -listen-client-urls http://{host}:2379 -advertise-client-urls http://{host}:2379 \\
      -listen-peer-urls http://{host}:2380 -initial-advertise-peer-urls http://{host}:2380 \\
      -initial-cluster {cluster} -initial-cluster-state {state} \\
      -initial-cluster-token etcd-cluster-1""",
    "variables": """docker run -d -p 2379:2379 -e ETCD_NAME={name} \\
      -e ETCD_LISTEN_CLIENT_URLS=http://{host}:2379 \\
      -e ETCD_ADVERTISE_CLIENT_URLS=http://{host}:2379 \\
      -e ETCD_LISTEN_PEER_URLS=http://{host}:2380 \\
      -e ETCD_INITIAL_ADVERTISE_PEER_URLS=http://{host}:2380 \\
      -e ETCD_INITIAL_CLUSTER={cluster} -e ETCD_INITIAL_CLUSTER_TOKEN=etcd-cluster-1 \\
      -e ETCD_INITIAL_CLUSTER_STATE={state} \\
      -v {volume}:/somewhere -e ETCD_DATA_DIR=/somewhere/data --name {name} IMAGE""",
}


@pytest.fixture
def network(closing):
    return closing(image_engine.Network())


@pytest.fixture
def docker(image, network, closing):
    """docker(line) starts a container."""
    return lambda line: closing(image_engine.Container(image, network, line))


def user(container):
    return int(re.search(r"^Uid:\t(\d+)", container.status(), re.M)[1])


def test_program_of_the_image_is_the_tested_one(image):
    assert checksum(image.root / "usr/local/bin/etcd-swift") == checksum(harness.OURS)


def test_base_consists_of_the_pinned_packages(image, docker):
    listed = harness.run(
        ["dpkg-query", f"--admindir={image.root}/var/lib/dpkg", "-W", "-f", "${Package}=${Version}\n"])
    assert sorted(listed.stdout.split()) == sorted(debian_mirror.PINS.read_text().splitlines()[1:])
    assert harness.run(["find", image.root, "-type", "f", "-perm", "/6000"], check=True).stdout == ""
    assert ssl.create_default_context(cafile=image.root / "etc/ssl/certs/ca-certificates.crt").get_ca_certs()
    container = docker("docker run --user 1001 IMAGE bash -eo pipefail -c "
                       "'getent passwd 0 | awk 1 | grep root >/tmp/a; tar -C /tmp -cz a | tar -xzO'")
    assert container.engine.wait(60) == 0 and container.log().startswith("root:"), container.log()


def test_three_members(docker, network, tmp_path):
    """Uses both ways of the tutorial: two members bootstrap statically, and the third member is added later."""
    hosts = {f"infra{n}": f"127.0.0.{n + 1}" for n in range(3)}

    def start(style, number, members, state):
        name = f"infra{number}"
        cluster = ",".join(f"infra{n}=http://127.0.0.{n + 1}:2380" for n in range(members))
        volume = tmp_path / name
        volume.mkdir(exist_ok=True)
        return docker(STYLES[style].format(
            name=name, host=hosts[name], cluster=cluster, volume=volume, state=state))

    containers = [start("path", 0, 2, "new"), start("flags", 1, 2, "new")]
    for container in containers:
        container.wait_healthy()
    harness.eventually(lambda: '"id"' in network.run(
        "curl", "-s", "http://127.0.0.1:2379/v2/members", "-XPOST", "-H",
        "Content-Type: application/json", "-d",
        '{"peerURLs":["http://127.0.0.3:2380"]}').stdout, 20, "a member add")
    containers.append(start("variables", 2, 3, "existing"))
    containers[2].wait_healthy()
    members = [network.member(name, host) for name, host in hosts.items()]
    assert_recovered(members, {})
    assert containers[0].run("etcdctl", "put", "kept", "1").stdout == "OK\n"
    network.run("curl", "-s", "http://127.0.0.1:2379/v2/keys/message", "-XPUT", "-d", "value=x")
    for host in hosts.values():
        answer = network.run("curl", "-s", f"http://{host}:2379/v2/keys/message?quorum=true")
        assert '"value":"x"' in answer.stdout
    for number, container in enumerate(containers):
        assert user(container) == 0
        assert re.search(r"^NSpid:.*\t1$", container.status(), re.M), "the program is process 1"
        assert [*(tmp_path / f"infra{number}").rglob("wal")], "the data is in the volume"
    # The image includes etcdctl, for both APIs.
    health = containers[0].run("env", "ETCDCTL_API=3", "etcdctl", "endpoint", "health")
    assert health.returncode == 0, health
    assert "infra2" in containers[0].run(
        "env", "ETCDCTL_API=2", "/etcdctl", "member", "list").stdout
    # An engine sends SIGTERM to process 1, and expects a clean exit.
    assert containers[1].stop() == 0
    assert "closed etcd server" in containers[1].log()
    # A container that is started again finds its data.
    start("flags", 1, 2, "new").wait_healthy()
    assert_recovered(members, {"kept": "1"})
    assert '"value":"x"' in network.run(
        "curl", "-s", "http://127.0.0.2:2379/v2/keys/message").stdout


def test_example_of_the_manual(docker, tmp_path):
    volume = tmp_path / "volume"
    volume.mkdir()
    container = docker(documents.NAMED["docker"].commands.strip().replace("etcd-data", str(volume)))
    container.wait_healthy()
    check = documents.NAMED["docker-check"].commands.replace("docker exec etcd ", "")
    documents.assert_shows("docker-check", container.run("sh", "-ec", "exec 2>&1\n" + check).stdout)
    assert_recovered([container.member()], {"message": "Hello world"})


def test_chinese_tutorial(image, docker, network, tmp_path):
    start, copy = tutorial.NAMED["docker"].split("\ndocker cp etcd:")
    volume = tmp_path / "volume"
    volume.mkdir()
    container = docker(start.replace("/srv/etcd", str(volume)))
    container.wait_healthy()
    # On the host, the programs belong below /usr/local.
    copy = f"cp {image.root}{copy.replace(' /usr/local/bin', f' {tmp_path}')}"
    assert harness.run(["sh", "-ec", copy]).returncode == 0
    assert network.run(str(tmp_path / "etcdctl"), "put", "message", "hello").stdout == "OK\n"
    assert_recovered([container.member()], {"message": "hello"})


# Options, and the user that the engine gives the container, who owns its volume.
HARDENED = {
    "no-override": ("--cap-drop dac_override", 0),
    "no-capabilities": ("--cap-drop ALL --security-opt no-new-privileges --read-only", 0),
    "arbitrary-user": (
        "--user 1000650000 --cap-drop ALL --security-opt no-new-privileges --read-only "
        "--ulimit nproc=40 --ulimit data=240000000", 1000650000),
}


def test_hardened(docker, network, tmp_path):
    containers = {}
    for number, (name, (options, owner)) in enumerate(HARDENED.items(), 1):
        volume = tmp_path / name
        volume.mkdir(0o700)
        os.chown(volume, owner, 0)
        line = STYLES["word" if owner else "2.3"].replace(
            "docker run", f"docker run -v {volume}:/bitnami/etcd {options}")
        host = f"127.0.0.{number}"
        containers[host] = docker(line.format(
            name=name, host=host, cluster=f"{name}=http://{host}:2380", state="new"))
    for (host, container), (name, (_, owner)) in zip(containers.items(), HARDENED.items()):
        container.wait_healthy()
        assert_recovered([network.member(name, host)], {})
        assert user(container) == owner, container.log()
        put = network.run("curl", "-s", f"http://{host}:2379/v2/keys/a", "-XPUT", "-d", "value=x")
        assert '"value":"x"' in put.stdout
        health = container.run("etcdctl", f"--endpoints={host}:2379", "endpoint", "health")
        assert health.returncode == 0, health
        assert container.stop() == 0


def test_mtls_with_a_certificate_only_for_servers(docker, tmp_path):
    ca = tls_certs.CA(tmp_path, "ca")
    ca.leaf("server", san="IP:127.0.0.1", usage="serverAuth")
    ca.leaf("client")
    url = "https://127.0.0.1:2379"
    container = docker(
        f"docker run -v {tmp_path}:/tls -e ETCD_ROOT_PASSWORD=secret IMAGE --data-dir /data --bcrypt-cost 4 "
        f"--listen-client-urls {url} --advertise-client-urls {url} --trusted-ca-file /tls/ca.pem "
        "--cert-file /tls/server.pem --key-file /tls/server.key "
        "--client-cert-file /tls/client.pem --client-key-file /tls/client.key")
    # The check passes only after the member has enabled authentication.
    container.wait_healthy()
    for name, code in (("client", 0), ("server", 1)):
        for more in ([], ["--endpoints", url, "--cacert=/tls/ca.pem"]):
            done = container.run("healthcheck", "--cert", f"/tls/{name}.pem", f"--key=/tls/{name}.key", *more)
            assert done.returncode == code, done


def test_other_commands(docker):
    def end(line):
        container = docker(f"docker run --rm {line}")
        return container.engine.wait(20), container.log()

    code, text = end("IMAGE --version")
    assert code == 0 and text.startswith("etcd Version: 3.7")
    assert end("IMAGE etcdctl version")[0] == 0
    assert end("IMAGE sh -c 'exit 7'")[0] == 7
    code, text = end("IMAGE --no-such-flag")
    assert code == 2 and "no-such-flag" in text
    code, text = end("--read-only IMAGE")
    assert code == 1 and "mount a volume" in text
    docker("docker run IMAGE etcd gateway start --listen-addr=0.0.0.0:23790").wait_healthy()
    # An empty password must not leave the database open.
    code, text = end("-e ETCD_ROOT_PASSWORD= IMAGE")
    assert code == 1 and "ALLOW_NONE_AUTHENTICATION" in text


@pytest.fixture(scope="module")
def data_of_etcd(tmp_path_factory):
    """The directory `member` of an etcd with the key `old`. The file `peer` beside it has its peer URL."""
    place = tmp_path_factory.mktemp("etcd") / "member"
    old = harness.single(binary=v3_reference.ETCD35)
    place.with_name("peer").write_text(old.peer)
    try:
        assert harness.run([harness.OURS, "ctl", f"--endpoints={old.client}", "put", "old", "1"]).stdout == "OK\n"
        old.terminate()
        shutil.copytree(f"{old.data_dir}/member", place, ignore=shutil.ignore_patterns("*.tmp"))
    finally:
        old.close()
    # The rest of the segment is preallocated.
    [segment] = place.glob("wal/*.wal")
    os.truncate(segment, 1 << 20)
    return place


def try_service(image, service, data_of_etcd, volumes):
    """Runs a service on the data that the original image has left, and again in a new container."""
    line = "docker run " + service.line.replace("-v V", f"-v {volumes}")
    for name in ("mysql", "logs", "backups", "data", "etcd", "bitnami"):
        (volumes / name).mkdir(0o755, parents=True)
    (volumes / "settings").write_text(service.settings)
    data = volumes / (service.data or "unused")
    shutil.copytree(data_of_etcd, data / "member")
    if "--wal-dir" in line:
        (data / "member/wal").rename(volumes / "etcd-wal")
    harness.run(["chown", "-R", f"{service.owner}:0", data], check=True)
    harness.run(["chmod", "-R", "a+rX", volumes], check=True)

    def owners():
        return {path: (path.stat().st_uid, path.stat().st_mode) for path in [volumes, *volumes.rglob("*")]}

    before, network = owners(), image_engine.Network()
    peer = data_of_etcd.with_name("peer").read_text() if service.data else service.peer
    # Clients in other containers do not connect to 127.0.0.1.
    client = "http://127.0.0.2:2379"
    credentials = ["--user", ":".join(service.user)] if service.user else []

    try:
        for key, expected in [("new", ["old"]), ("newer", ["new", "old"])] if service.data else [("new", [])]:
            container = image_engine.Container(image, network, line, {"etcd": "127.0.0.1"})
            try:
                harness.eventually(lambda: container.pid() and network.run(
                    "curl", "-sf", "http://127.0.0.2:2379/health").returncode == 0, 60, "the start", 0.2)
                if key == "new":
                    container.wait_healthy()
                assert_recovered([container.member(name=service.name, client=client, peer=peer)],
                                 dict.fromkeys(expected, "1"), only="", user=service.user)
                put = network.run(harness.OURS, "ctl", "--endpoints", client, *credentials, "put", key, "1")
                assert put.returncode == 0, put.stderr
                if "file:///" in line:
                    harness.eventually(lambda: [*volumes.glob("backups/*.db")], 60, "a backup")
                assert container.stop() == 0
                log = container.log() + "".join(file.read_text() for file in volumes.glob("logs/*"))
            finally:
                container.close()
            assert ("is not on a volume" in log) == (service.data is None), log
    finally:
        network.close()
    after = owners()
    assert {path: before[path] for path in before if after.get(path, before[path]) != before[path]} == {}
    # The original image can continue.
    assert {owner for path, (owner, _) in after.items() if path.is_relative_to(data)} == {service.owner}


def test_third_party_compose_files(image, data_of_etcd, tmp_path):
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        results = {name: pool.submit(try_service, image, service, data_of_etcd, tmp_path / str(number))
                   for number, (name, service) in enumerate(compose_files.SERVICES.items())}
    failures = [f"{name}: {result.exception()!r}" for name, result in results.items() if result.exception()]
    assert not failures, "\n".join(failures)


def test_data_in_several_places(docker, data_of_etcd, tmp_path):
    for place in ("etcd", "bitnami/etcd/data"):
        shutil.copytree(data_of_etcd, tmp_path / place / "member")
    container = docker(f"docker run -v {tmp_path}/etcd:/default.etcd -v {tmp_path}/bitnami:/bitnami IMAGE")
    assert container.engine.wait(60) == 1
    assert "/default.etcd, /bitnami/etcd/data" in container.log()


def test_image_has_no_health_check(image):
    """Swarm publishes the name of a task only when it is healthy, and etcd's image has no check either."""
    assert image.health is None


def test_compose(image, closing, tmp_path):
    """Runs the unchanged compose file, first on Swarm. Its comment says where clients find the members."""
    path = harness.ROOT / "packaging/image/compose.yaml"
    machine = closing(compose.Compose(path, {"etcd-swift": image}, tmp_path))
    urls = [f"http://127.0.0.1:{port}" for port in (2379, 22379, 32379)]
    assert sorted(machine.published) == [2379, 22379, 32379]
    machine.up(as_stack=True)
    for container in machine.containers.values():
        container.wait_healthy()
        assert user(container) == 2379
        assert '"auto-compaction-mode":"quota"' in container.log()
    assert_recovered(machine.members(), {})
    assert machine.containers["infra0"].run("etcdctl", "put", "kept", "1").stdout == "OK\n"
    put = machine.machine.run("curl", "-s", f"{urls[0]}/v2/keys/message", "-XPUT", "-d", "value=x")
    assert '"value":"x"' in put.stdout, put
    for url in urls:
        read = machine.machine.run("curl", "-s", f"{url}/v2/keys/message?quorum=true")
        assert '"value":"x"' in read.stdout, read
    # Each port leads to another member.
    names = {json.loads(machine.machine.run("curl", "-s", f"{url}/v2/stats/self").stdout)["name"]
             for url in urls}
    assert names == set(machine.services)
    # `down` deletes the containers, but not the volumes. The new containers have other addresses.
    assert machine.down() == dict.fromkeys(machine.services, 0)
    for name in machine.services:
        assert [found for found in (tmp_path / name).rglob("wal")], f"no data in volume {name}"
    # The same settings bring back a member that has lost its volume.
    shutil.rmtree(tmp_path / "infra2")
    # Backups are off until their setting is uncommented.
    assert not list((tmp_path / "backups").iterdir())
    for service in machine.services.values():
        service["environment"].update(re.findall(r"# (ETCD_BACKUP_URL): (.*)", path.read_text()))
    machine.up()
    for name in machine.services:
        machine.wait_healthy(name)
    assert_recovered(machine.members(), {"kept": "1"})
    for url in urls:
        harness.eventually(lambda: '"value":"x"' in machine.machine.run(
            "curl", "-s", f"{url}/v2/keys/message?quorum=true").stdout, 60, f"the key at {url}", 0.3)
    put = machine.machine.run(
        "env", "ETCDCTL_API=3", "etcdctl", f"--endpoints={urls[1]}", "put", "again", "1")
    assert put.stdout == "OK\n", put
    harness.eventually(lambda: list((tmp_path / "backups").glob("*.db")), 60, "a backup", 0.3)
    # Outside Swarm, the check asks the member.
    alarm = {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": 1}
    machine.machine.run("curl", "-s", f"{urls[0]}/v3/maintenance/alarm", "-d", json.dumps(alarm))
    assert not machine.is_healthy("infra0")


@pytest.mark.long
def test_compose_for_bitnami(image, closing, tmp_path):
    """Runs a compose file for bitnami/etcd with our image on Swarm. Authentication is enabled from the bootstrap on."""
    names = ("etcd1", "etcd2", "etcd3")
    cluster = ",".join(f"{name}=http://{name}:2380" for name in names)
    path = tmp_path / "docker-compose.yml"
    path.write_text(json.dumps({"volumes": dict.fromkeys(names), "services": {name: {
        "image": "etcd-swift", "volumes": [f"{name}:/bitnami/etcd"],
        "user": "1001" if name == "etcd2" else "", "environment": [
            "ETCD_ROOT_PASSWORD=s3cret", f"ETCD_NAME={name}",
            "ETCD_LISTEN_PEER_URLS=http://0.0.0.0:2380",
            f"ETCD_INITIAL_ADVERTISE_PEER_URLS=http://{name}:2380",
            f"ETCD_ADVERTISE_CLIENT_URLS=http://{name}:2379",
            f"ETCD_INITIAL_CLUSTER={cluster}", "ETCD_INITIAL_CLUSTER_STATE=new"]}
        for name in names}}))
    machine = closing(compose.Compose(path, {"etcd-swift": image}, tmp_path))
    machine.up(as_stack=True)
    for container in machine.containers.values():
        container.wait_healthy()
        refused = container.run("etcdctl", "put", "a", "1")
        assert "user name is empty" in refused.stderr, refused
        put = container.run("etcdctl", "--user=root:s3cret", "put", "a", "1")
        assert put.stdout == "OK\n", put
        assert "s3cret" not in container.log()
        for file in ("cmdline", "environ"):
            assert b"s3cret" not in pathlib.Path(f"/proc/{container.pid()}/{file}").read_bytes()
    assert_recovered(machine.members(), {"a": "1"}, user=("root", "s3cret"))
    for name in names:
        assert (tmp_path / name / "data/member/wal").is_dir(), f"no data in volume {name}"


@pytest.mark.long
def test_command_that_setup_prints(docker, tmp_path):
    """A user without root installs the files. The tests' engine takes a bind mount as `-v`."""
    directory = tmp_path / "member"
    directory.mkdir()
    os.chown(directory, 1234, 1234)
    harness.run([harness.OURS, "setup", "init", tmp_path / "prod", "a=127.0.0.2"], check=True)
    printed = harness.run([harness.OURS, "setup", "install", tmp_path / "prod/a.tar", "--to", directory], check=True)
    line = re.sub(r"--mount 'type=bind,src=(\S+),dst=(\S+)'", r"-v \1:\2", printed.stdout.splitlines()[-1])
    container = docker(line)
    container.wait_healthy()
    assert user(container) == 1234 and (directory / "data/member").exists()
