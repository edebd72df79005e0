"""The offline tools, compared with etcdutl 3.5. They print the same hashes and errors, every server starts on a data
directory that they restore, they report corruption, and they recover from a lost quorum."""

import fcntl
import hashlib
import json
import os
import re
import shutil

import pytest

import harness
import tls_certs
import tls_member
import v3_content
import v3_reference
from recovery import assert_recovered
from v3_client import Client, done
from v3_reference import ETCD34, ETCD35, ETCDCTL35, ETCDUTL35

US = harness.OURS

pytestmark = [
    pytest.mark.release("3.5"),
    pytest.mark.skipif(harness.TESTING_REFERENCE, reason="the reference has no subcommands"),
    pytest.mark.skipif(not (v3_reference.HAVE34 and v3_reference.HAVE35),
                       reason=f"{v3_reference.WHY34} and {v3_reference.WHY35}")]


@pytest.fixture(scope="module")
def etcdutl(tmp_path_factory):
    """Our program under the name of etcd's tool."""
    link = tmp_path_factory.mktemp("bin") / "etcdutl"
    link.symlink_to(US)
    return str(link)


def outcome(*words, cwd=None):
    """Returns the exit code, the output and the errors. Log messages may differ, and are left out."""
    result = harness.run([str(word) for word in words])
    logs = re.compile(r"info\t|\d{4}-\d\d-\d\dT\S+\tinfo\t")
    errors = [line for line in result.stderr.splitlines() if not logs.match(line)]
    return result.returncode, result.stdout, "\n".join(errors)


def on(member, action):
    with Client(member.client) as client:
        return action(client)


@pytest.fixture(scope="module")
def source():
    """A member of etcd 3.5 with data of every kind, a record of that data, and a snapshot file."""
    member = harness.single(ETCD35)
    try:
        on(member, v3_content.fill)
        member.image = os.path.join(member.directory, "image.db")
        harness.run([ETCDCTL35, "--endpoints", member.client, "snapshot", "save", member.image],
                    environment={"ETCDCTL_API": "3"}, check=True)
        member.visible_state = on(member, v3_content.visible_state)
        yield member
    finally:
        member.close()


@pytest.mark.parametrize("binary", [ETCD35, US], ids=["3.5", "ours"])
def test_status(binary, etcdutl, tmp_path, start):
    """Both tools print the same hash, revision and size for a snapshot of either server, with or without its trailing
    digest. etcdutl 3.5 counts records instead of keys."""
    member = start(binary=binary)
    on(member, v3_content.fill)
    image, plain = tmp_path / "image.db", tmp_path / "plain.db"
    harness.run([ETCDCTL35, "--endpoints", member.client, "snapshot", "save", str(image)],
                environment={"ETCDCTL_API": "3"}, check=True)
    plain.write_bytes(image.read_bytes()[:-32])
    for path in (image, plain):
        ours, theirs = (json.loads(outcome(program, "snapshot", "status", path, "-w", "json")[1])
                        for program in (etcdutl, ETCDUTL35))
        keys = on(member, lambda client: client.get(b"\0", range_end=b"\0").count)
        assert ours == {**theirs, "totalKey": keys, "version": ""}


def test_as_subcommands(source, etcdutl):
    """The tools also work as subcommands of our program."""
    words = ["snapshot", "status", source.image]
    assert outcome(US, *words) == outcome(etcdutl, *words)
    assert "snapshot restore <filename> --data-dir" in outcome(US, "snapshot", "restore", "-h")[1]


def restore(program, image, member, *more):
    member.data_dir = os.path.join(member.directory, "data")
    return outcome(
        program, "snapshot", "restore", image, "--data-dir", member.data_dir,
        "--name", member.name, "--initial-cluster", member.initial_cluster,
        "--initial-advertise-peer-urls", member.peer, *more)


@pytest.mark.parametrize("target", [ETCD34, ETCD35, US], ids=["3.4", "3.5", "ours"])
def test_restore(target, source, etcdutl, closing):
    """Every server has the same keys, history and leases on a data directory that our tool has restored."""
    member = closing(harness.Member("restored", target))
    assert restore(etcdutl, source.image, member) == (0, "", "")
    assert outcome(US, "check", "--data-dir", member.data_dir)[0] == 0
    member.start().wait_ready()
    assert on(member, v3_content.visible_state) == source.visible_state
    assert_recovered([member], v3_content.values(source.visible_state))
    on(member, lambda client: client.put("after", "1"))
    # etcd 3.5.1 can lose a write when it is killed, also in a directory that its own tool restored.
    member.terminate() if target == ETCD35 else member.kill()
    assert_recovered([member.start()], v3_content.values(source.visible_state) | {"after": "1"})


def test_restore_equals_that_of_etcdutl(source, etcdutl, closing):
    """Both tools make the same WAL from one snapshot, byte for byte, and the same keys. Our tool
    also stores the v2 keys."""
    ours, theirs = (closing(harness.Member(source.name, peer=source.peer)) for _ in range(2))
    assert restore(etcdutl, source.image, ours)[0] == 0
    assert restore(ETCDUTL35, source.image, theirs)[0] == 0

    def files(member):
        return {os.path.relpath(os.path.join(folder, name), member.data_dir)
                for folder, _, names in os.walk(member.data_dir) for name in names}
    assert files(ours) == files(theirs)
    (log,) = (name for name in files(ours) if name.endswith(".wal"))
    first, second = (open(os.path.join(member.data_dir, log), "rb").read(100_000)
                     for member in (ours, theirs))
    assert first == second
    first, second = (outcome(etcdutl, "hashkv", os.path.join(member.data_dir, "member/snap/db"))
                     for member in (ours, theirs))
    assert first == second and first[0] == 0


def test_restore_three_members(source, etcdutl, closing):
    """Three members of etcd and etcd-swift, each restored from the same snapshot, start as one cluster."""
    members = [closing(harness.Member(f"m{number}", binary))
               for number, binary in enumerate([US, ETCD35, US])]
    together = ",".join(f"{member.name}={member.peer}" for member in members)
    for member in members:
        member.initial_cluster = together
        assert restore(etcdutl, source.image, member, "--initial-cluster-token", "new")[0] == 0
    for member in members:
        member.start()
    for member in members:
        member.wait_ready()
    on(members[0], lambda client: client.put("after", "1"))
    for member in members:
        assert on(member, lambda client: client.value("after")) == b"1"
    states = [on(member, v3_content.visible_state) for member in members]
    assert states[0] == states[1] == states[2]
    assert states[0]["revision"] == source.visible_state["revision"] + 1
    assert_recovered(members, v3_content.values(source.visible_state) | {"after": "1"})


def test_bump_revision(source, etcdutl, closing):
    """No client can read below the raised revision, and both servers compute the same hash."""
    hashes = []
    for target in (ETCD35, US):
        member = closing(harness.Member("restored", target))
        assert restore(etcdutl, source.image, member, "--bump-revision", 1_000_000_000,
                       "--mark-compacted") == (0, "", "")
        member.start().wait_ready()
        with Client(member.client) as client:
            raised = source.visible_state["revision"] + 1_000_000_000
            assert client.get("empty").header.revision == raised
            assert client.call("Range", key="empty", revision=raised - 1).code == "OUT_OF_RANGE"
            with client.watch("k/1", start_revision=source.visible_state["revision"]) as stream:
                answer = stream.next()
                assert answer.canceled and answer.compact_revision == raised
            assert client.get(b"\0", range_end=b"\0").count == source.visible_state["count"]
            client.put("after", "1")
            answer = harness.eventually(
                lambda c=client: done(c.call("HashKV", revision=raised + 1)), 20, "a hash")
            hashes.append((answer.hash, answer.compact_revision))
        member.kill()
        member.start().wait_ready()
        assert on(member, lambda c: c.get("after").header.revision) == raised + 1
        assert_recovered([member], v3_content.values(source.visible_state) | {"after": "1"})
    assert hashes[0] == hashes[1]


def test_restore_refusals(source, etcdutl, tmp_path):
    """Both tools reject an impossible restore with the same message, and leave existing files unchanged."""
    image = open(source.image, "rb").read()
    files = {"plain": image[:-32], "digest": image[:-1] + bytes([image[-1] ^ 1]),
             "content": bytes([image[0]]) + bytes([image[1] ^ 1]) + image[2:]}
    for name, content in files.items():
        (tmp_path / name).write_bytes(content)
    (tmp_path / "used").mkdir()
    (tmp_path / "used/file").write_text("mine")
    (tmp_path / "wal").mkdir()
    cases = [
        ["plain"], ["digest"], ["content"], ["missing"], [],
        [source.image, "--data-dir", tmp_path / "used"],
        [source.image, "--wal-dir", tmp_path / "wal"],
        [source.image, "--name", "other"],
        [source.image, "--initial-advertise-peer-urls", "http://localhost:1"],
        [source.image, "--initial-advertise-peer-urls", "nonsense"],
        [source.image, "--initial-cluster", "default"],
        [source.image, "--initial-cluster", "a=http://localhost:2380,default=http://localhost:2380"],
        [source.image, "second"],
        [source.image, "--skip-hash-check=perhaps"],
    ]
    for number, case in enumerate(cases):
        words = [tmp_path / case[0] if case and case[0] in (*files, "missing") else
                 case[0]] + case[1:] if case else []
        answers = []
        for program in (etcdutl, ETCDUTL35):
            target = tmp_path / f"data{number}"
            shutil.rmtree(target, ignore_errors=True)
            code, out, errors = outcome(
                program, "snapshot", "restore", "--data-dir", target, *words)
            # Only the first line is compared, because our usage lists flags of later releases.
            answers.append((code, errors.splitlines()[0]))
            if program == etcdutl:
                assert code != 0 and not target.exists(), words
        assert answers[0] == answers[1], words
    assert os.listdir(tmp_path / "used") == ["file"]
    code, _, errors = outcome(etcdutl, "snapshot", "restore", source.image, "--data-dir",
                              tmp_path / "x", "--bump-revision", 5)
    assert (code, errors) == (128, "Error: --mark-compacted required if --bump-revision > 0")


@pytest.mark.parametrize("binary", [ETCD35, US], ids=["3.5", "ours"])
@pytest.mark.long_except("ours")
def test_hashkv_and_defrag(binary, etcdutl, start):
    """The file has the hash that the member reported. Defragmentation shrinks the file, and keeps the hash."""
    member = start(binary=binary)
    with Client(member.client) as client:
        v3_content.fill(client)
        v3_content.bulk(client, 3000, value="v" * 1000)
        client.delete("bulk/", range_end=b"bulk0")
        revision = client.put("last").header.revision
        # 3.5.1 has no hash at the compact revision itself.
        done(client.call("Compact", revision=revision - 1, physical=True))
        hashed = client.hash_kv(revision)
    member.terminate()
    path = os.path.join(member.data_dir, "member/snap/db")
    code, text, _ = outcome(etcdutl, "hashkv", path, "-w", "json")
    assert code == 0
    assert json.loads(text) == {"hash": hashed.hash, "hashRevision": revision,
                                "compactRevision": hashed.compact_revision}
    size = json.loads(outcome(etcdutl, "snapshot", "status", path, "-w", "json")[1])["totalSize"]
    assert outcome(etcdutl, "defrag", "--data-dir", member.data_dir) == (0, "", "")
    after = json.loads(outcome(etcdutl, "snapshot", "status", path, "-w", "json")[1])["totalSize"]
    assert after < size / 2
    assert outcome(etcdutl, "hashkv", path, "-w", "json")[1] == text
    member.start().wait_ready()
    assert on(member, lambda client: client.hash_kv(revision)).hash == hashed.hash
    assert_recovered([member], {"last": "", "bulk/0": None})


def segments(member):
    log = os.path.join(member.data_dir, "member/wal")
    return [os.path.join(log, name) for name in sorted(os.listdir(log)) if name.endswith(".wal")]


@pytest.mark.parametrize("binary", [ETCD34, ETCD35, US], ids=["3.4", "3.5", "ours"])
@pytest.mark.long_except("ours")
def test_check(binary, start):
    """`check` accepts the intact data directories of every server without changing them, and reports corruption."""
    member = start(binary=binary, flags=["--snapshot-count", "50"])
    with Client(member.client) as client:
        v3_content.fill(client)
    code, _, errors = outcome(US, "check", "--data-dir", member.data_dir)
    assert code == 1 and "in use by another process" in errors
    member.kill()

    def digest():
        every = hashlib.sha256()
        for folder, _, names in sorted(os.walk(member.data_dir)):
            for name in sorted(names):
                with open(os.path.join(folder, name), "rb") as file:
                    every.update(name.encode() + file.read())
        return every.hexdigest()
    before = digest()
    code, text, errors = outcome(US, "check", "--data-dir", member.data_dir)
    assert (code, errors) == (0, ""), text
    assert text.endswith(" has no problems\n")
    found = json.loads(outcome(US, "check", "--data-dir", member.data_dir, "-w", "json")[1])
    assert found["sound"] and found["snapshot"]["index"] > 0
    assert found["log"]["lastIndex"] >= found["database"]["appliedIndex"] > 0
    assert digest() == before

    segment = segments(member)[0]
    with open(segment, "r+b") as file:
        file.seek(20_000)
        byte = file.read(1)
        file.seek(20_000)
        file.write(bytes([byte[0] ^ 0xFF]))
    code, text, _ = outcome(US, "check", "--data-dir", member.data_dir)
    place = re.search(rf"corrupted: {re.escape(segment)} at byte (\d+), entry \d+: ", text)
    assert code == 1 and place and int(place.group(1)) <= 20_000, text
    found = json.loads(outcome(US, "check", "--data-dir", member.data_dir, "-w", "json")[1])
    assert found["findings"][0]["file"] == segment
    assert found["findings"][0]["offset"] == int(place.group(1))
    # The startup fails at the byte that `check` has reported.
    member.binary = US
    member.start()
    assert member.wait_exit() == 1
    assert f"{segment} is corrupted at byte {place.group(1)}" in member.log_tail()


@pytest.mark.parametrize("binary", [US, ETCD35], ids=["ours", "3.5"])
@pytest.mark.long_except("ours")
def test_lost_quorum(binary, etcdutl):
    """Two of three members are lost for good. After one command, the survivor serves all its data,
    and new members can join it."""
    with harness.Cluster(3, [binary] * 3) as cluster:
        on(cluster.members[0], v3_content.fill)
        before = on(cluster.members[0], v3_content.visible_state)
        survivor, *lost = cluster.members
        harness.eventually(lambda: on(survivor, v3_content.visible_state) == before, 20, "the data")
        code, _, errors = outcome(US, "recover", "--data-dir", survivor.data_dir)
        assert code == 1 and "in use by another process" in errors
        for member in lost:
            member.kill()
        survivor.kill()
        code, text, errors = outcome(US, "recover", "--data-dir", survivor.data_dir)
        assert code == 0, errors
        assert text.count("removed member") == 2
        assert "is the only member of its cluster" in text
        for member in lost:
            shutil.rmtree(member.data_dir)
        # The survivor starts with its previous settings.
        survivor.start().wait_ready()
        assert on(survivor, v3_content.visible_state) == before
        assert_recovered([survivor], v3_content.values(before))
        on(survivor, lambda client: client.put("alone", "1"))
        added = cluster.add("new", binary, through=survivor)
        on(added, lambda client: client.put("together", "1"))
        assert_recovered([survivor, added], v3_content.values(before) | {"alone": "1", "together": "1"})
        assert outcome(etcdutl, "check", "--data-dir", "/no/such")[0] == 1


def test_recovered_elsewhere(closing):
    """The surviving member can move to another address during the recovery."""
    with harness.Cluster(3, [US] * 3) as cluster:
        on(cluster.members[0], lambda client: client.put("key", "value"))
        survivor = cluster.members[0]
        for member in cluster.members:
            member.kill()
        moved = f"http://127.0.0.1:{harness.free_port()}"
        code, text, errors = outcome(US, "recover", "--data-dir", survivor.data_dir,
                                     "--initial-advertise-peer-urls", moved)
        assert code == 0, errors
        assert f"has peer URLs {moved}" in text
        survivor.peer = moved
        assert_recovered([survivor.start()], {"key": "value"})


def save(member, path, *flags, endpoint=None, environment=None):
    words = [US, "snapshot", "save", str(path), "--endpoints", endpoint or member.client, *flags]
    clean = {name: "" for name in os.environ if name.startswith("ETCDCTL_")}
    result = harness.run(words, environment={**clean, **(environment or {})})
    return result.returncode, result.stdout, result.stderr


@pytest.mark.parametrize("binary", [ETCD34, ETCD35, US], ids=["3.4", "3.5", "ours"])
@pytest.mark.long_except("ours")
def test_save(binary, start, tmp_path, etcdutl):
    """Our tool saves the same snapshot of every server as etcdctl does, and that snapshot can be restored."""
    member = start(binary=binary)
    on(member, v3_content.fill)
    visible_state = on(member, v3_content.visible_state)
    image, theirs = tmp_path / "ours.db", tmp_path / "theirs.db"
    assert save(member, image)[:2] == (0, f"Snapshot saved at {image}\n")
    harness.run([ETCDCTL35, "--endpoints", member.client, "snapshot", "save", str(theirs)],
                environment={"ETCDCTL_API": "3"}, check=True)
    assert sorted(os.listdir(tmp_path)) == ["ours.db", "theirs.db"]
    # Compares only hash, revision and keys, because the first backup can free pages before the second one.
    assert (outcome(ETCDUTL35, "snapshot", "status", image)[1].split(",")[:3]
            == outcome(ETCDUTL35, "snapshot", "status", theirs)[1].split(",")[:3])
    assert image.stat().st_mode & 0o777 == 0o600
    restored = harness.Member("restored", US)
    try:
        assert restore(ETCDUTL35, image, restored)[0] == 0
        restored.start().wait_ready()
        assert on(restored, v3_content.visible_state) == visible_state
        assert_recovered([restored], v3_content.values(visible_state))
    finally:
        restored.close()


def test_save_with_credentials(start, tmp_path):
    """Credentials come from flags or variables. A rejected attempt says why, and leaves no file."""
    member = start()
    with Client(member.client) as client:
        for user in ("root", "other"):
            done(client.call("UserAdd", name=user, password=f"{user}-word"))
        done(client.call("RoleAdd", name="root"))
        done(client.call("UserGrantRole", user="root", role="root"))
        done(client.call("AuthEnable"))
    image = tmp_path / "image.db"
    for flags, environment in [
            (["--user", "root:root-word"], {}), (["--user", "root", "--password=root-word"], {}),
            ([], {"ETCDCTL_USER": "root:root-word"}),
            (["--user=root"], {"ETCDCTL_PASSWORD": "root-word"})]:
        assert save(member, image, *flags, environment=environment)[0] == 0
        image.unlink()
    for flags, words in [([], "user name is empty"), (["--user", "root:wrong"], "authentication failed"),
                         (["--user", "other:other-word"], "permission denied")]:
        code, _, errors = save(member, image, *flags)
        assert code == 5 and words in errors
        assert os.listdir(tmp_path) == []


def test_save_over_tls(closing, tmp_path):
    """The tool takes the same certificate flags as etcdctl."""
    ca, other_ca = tls_certs.CA(tmp_path, "ca"), tls_certs.CA(tmp_path, "stranger")
    server = ca.leaf("server", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
    pair, wrong = ca.leaf("client", cn="client"), other_ca.leaf("wrong", cn="client")
    member = closing(tls_member.SecureMember(
        "secure", client_flags=tls_member.tls_flags(ca, server)))
    member.start().wait_ready()
    image = tmp_path / "image.db"
    bare = member.secure.removeprefix("https://")
    trust = ["--cacert", ca.cert]
    for endpoint in (member.secure, bare):
        assert save(member, image, *trust, "--cert", pair.cert, "--key", pair.key,
                    endpoint=endpoint)[0] == 0
        image.unlink()
    for flags in (trust, [*trust, "--cert", wrong.cert, "--key", wrong.key],
                  ["--cert", pair.cert, "--key", pair.key]):
        code, _, errors = save(member, image, *flags, "--command-timeout=1s", endpoint=member.secure)
        assert code == 5 and errors.count("Error: ") == 1, errors
        assert not image.exists() and not os.path.exists(f"{image}.part")
    code, _, errors = save(member, image, "--cert", pair.cert, endpoint=member.secure)
    assert (code, "KeyFile and CertFile must both be present" in errors) == (128, True)


def test_own_commands_reject_stray_arguments(tmp_path):
    """`recover peers` must not make the member the only one of its cluster."""
    place = ["--data-dir", str(tmp_path)]
    for reason, *words in [
            ('unexpected argument "peers"', "recover", *place, "peers"),
            ("--if-removed=false", "recover", *place, "--from", "peers", "--if-removed", "false"),
            ('unexpected argument "other"', "check", *place, "other"),
            ("--compare=true", "diagnose", *place, "--compare", "true"),
            ("--check=true", "snapshot", "list", tmp_path.as_uri(), "--check", "true")]:
        code, _, errors = outcome(US, *words)
        assert code == 1 and reason in errors, errors


def test_save_refusals(tmp_path):
    """The tool fails without an endpoint, with too many endpoints, and if it cannot create the file."""
    image = tmp_path / "image.db"
    port = harness.free_port()
    code, _, errors = save(None, image, "--command-timeout=1s", endpoint=f"127.0.0.1:{port}")
    assert code == 5 and str(port) in errors
    code, _, errors = save(None, image, endpoint="a:1,b:2")
    assert (code, errors) == (
        5, "Error: snapshot must be requested to one selected node, not multiple [a:1 b:2]\n")
    code, _, errors = save(None, tmp_path / "no/such/place", endpoint=f"127.0.0.1:{port}")
    assert code == 5 and "no such file or directory" in errors
    assert outcome(US, "snapshot", "save") == (
        128, "", "Error: snapshot save expects one argument <filename>")
    assert os.listdir(tmp_path) == []


@pytest.mark.skipif(os.geteuid() != 0, reason="only root gives files to others")
def test_ownership(source, etcdutl, closing, tmp_path):
    """Files that root creates in another user's data directory belong to that user."""
    service_user = 12345
    member = closing(harness.Member("restored"))
    data = os.path.join(member.directory, "data")
    log = tmp_path / "log"
    os.mkdir(data)
    os.chown(data, service_user, service_user)
    flags = ["--data-dir", data, "--wal-dir", log]

    def owners():
        return {os.lstat(os.path.join(folder, name)).st_uid
                for place in (data, log) for folder, folders, names in os.walk(place)
                for name in (*folders, *names)}
    member.data_dir = data
    assert restore(etcdutl, source.image, member, "--wal-dir", log)[0] == 0
    assert owners() == {service_user} and os.stat(log).st_uid == service_user
    assert outcome(etcdutl, "defrag", "--data-dir", data)[0] == 0
    assert owners() == {service_user}
    assert outcome(US, "recover", *flags)[0] == 0
    assert owners() == {service_user}


def test_readers_share_the_file_lock(source, etcdutl, tmp_path):
    """Any number of tools may read one file at once. A running member locks them out."""
    image = tmp_path / "image.db"
    shutil.copy(source.image, image)
    image.chmod(0o400)
    with open(image, "rb") as other:
        fcntl.flock(other, fcntl.LOCK_SH)
        assert outcome(etcdutl, "snapshot", "status", image)[0] == 0
        fcntl.flock(other, fcntl.LOCK_EX)
        code, _, errors = outcome(etcdutl, "--timeout", "100ms", "snapshot", "status", image)
        assert code == 2 and "in use by another process" in errors
