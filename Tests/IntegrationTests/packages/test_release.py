"""scripts/release.sh: every file of a release is checked, unpacked and started, and no release is made
while Debian has an update."""

import json
import os
import pathlib
import re
import shutil
import subprocess
import tarfile
import tempfile

import pytest
from packageurl import PackageURL

import debian_mirror
import harness
from package_tools import LAYOUTS, TOOLS, checksum, output, require_tools

pytestmark = pytest.mark.skipif(not harness.IS_PORTABLE, reason="needs the portable program")

SIGNER = "release@example.org"


def shown(key):
    """Returns a value of --version."""
    return re.search(rf"(?m)^{key}: (.*)$", output(harness.OURS, "--version"))[1]


def libraries():
    """Returns the name, the version and the package URL of each library that the program lists."""
    return re.findall(r"(?m)^Library: (\S+) (\S+) (\S+)$", output(harness.OURS, "--version", "--verbose"))


def debian_libraries():
    return {name: version for name, version, url in libraries() if url.startswith("pkg:deb/")}


def make_release(directory, versions, **variables):
    """Runs the command for `directory`/release, while Debian has `versions` beside the image's base."""
    require_tools(*(tool for tools in TOOLS.values() for tool in tools))
    # The program under test may have newer Swift packages than the recorded ones.
    tested = directory / "tested.txt"
    tested.write_text("".join(url.replace("pkg:swift/", "https://").replace("@", " ") + "\n"
                              for *_, url in libraries() if url.startswith("pkg:swift/")))
    # Git may reach no repository, so the search for newer releases stays on this machine.
    environment = debian_mirror.announcing(versions, directory) | {
        "ETCD_SWIFT_BINARY": harness.OURS, "PACKAGE_FAST": "1", "TESTED_VERSIONS": str(tested),
        "GIT_ALLOW_PROTOCOL": "none"} | variables
    return harness.run([harness.ROOT / "scripts/release.sh", directory / "release"], seconds=600,
                       environment=environment)


@pytest.fixture(scope="module")
def keyring():
    # A short path, because it contains a socket.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
        try:
            output("gpg", "--homedir", home, "--batch", "--passphrase", "", "--quick-generate-key", SIGNER,
                   "rsa2048", "sign")
            yield home
        finally:
            harness.run(["gpgconf", "--homedir", home, "--kill", "all"])


@pytest.fixture(scope="module")
def release(tmp_path_factory, keyring):
    directory = tmp_path_factory.mktemp("release")
    done = make_release(directory, debian_libraries(), RELEASE_KEY=SIGNER, GNUPGHOME=keyring)
    assert done.returncode == 0, done.stderr
    assert done.stderr.endswith("could not be checked for newer releases.\n"), done.stderr
    yield pathlib.Path(done.stdout.strip())
    shutil.rmtree(directory)


def only(directory, pattern):
    [path] = directory.glob(pattern)
    return path


@pytest.mark.long
def test_checksums_and_signatures(release, keyring, tmp_path):
    sums = {name: value for value, name in map(str.split, (release / "SHA256SUMS").read_text().splitlines())}
    assert sums == {file.name: checksum(file) for file in release.iterdir() if file.stem != "SHA256SUMS"}
    output("gpg", "--homedir", keyring, "--verify", release / "SHA256SUMS.asc", release / "SHA256SUMS")
    (tmp_path / "key").write_text(output("gpg", "--homedir", keyring, "--armor", "--export"))
    output("rpmkeys", "--dbpath", tmp_path, "--import", tmp_path / "key")
    assert "signatures OK" in output("rpmkeys", "--dbpath", tmp_path, "--checksig", only(release, "*.rpm"))


# For each file with the program: the command that unpacks it, the program, and its documents.
FILES = {
    "*.deb": LAYOUTS["deb"], "*.rpm": LAYOUTS["rpm"],
    "etcd-swift-*.tar.gz": LAYOUTS["tarball"], "etcd-v*.tar.gz": LAYOUTS["tarball"],
    "*.oci.tar": ('tar xf "$0" && umoci raw unpack --rootless --image .:latest root',
                  "root/usr/local/bin/etcd", "root/usr/share/doc/etcd-swift")}


@pytest.mark.parametrize("pattern", FILES)
@pytest.mark.long
def test_file_starts_and_has_the_notices(release, pattern, start, tmp_path):
    unpack, program, documents = FILES[pattern]
    subprocess.run(["sh", "-c", unpack, only(release, pattern)], cwd=tmp_path, check=True)
    assert checksum(tmp_path / program) == checksum(harness.OURS)
    assert start(binary=str(tmp_path / program)).put("/key", "value").status == 201
    notices = (tmp_path / documents / "NOTICE").read_text()
    for text in ("The SwiftNIO Project", "The SwiftCrypto Project", "Tatsuhiro Tsujikawa", "Fedor Indutny"):
        assert text in notices
    assert checksum(tmp_path / documents / "sbom.cdx.json") == checksum(only(release, "*.cdx.json"))


@pytest.mark.parametrize("tool", ["etcdctl", "etcdutl"])
@pytest.mark.long
def test_tool_is_extracted_alone(release, tool, tmp_path):
    name = f"etcd-v{shown('etcd Version')}-{shown('Go OS/Arch').replace('/', '-')}"
    output("tar", "-xf", release / f"{name}.tar.gz", "-C", tmp_path, f"{name}/{tool}")
    output("tar", "-xf", only(release, "*.oci.tar"), "-C", tmp_path)
    layer = json.loads((tmp_path / "manifest.json").read_text())[0]["Layers"][-1]
    output("tar", "-xf", tmp_path / layer, "-C", tmp_path, f"usr/local/bin/{tool}")
    for folder in (name, "usr/local/bin"):
        assert output(tmp_path / folder / tool, "version").startswith(f"{tool} version: ")


@pytest.mark.parametrize("form", ["oci-archive:{}:{}", "docker-archive:{}:etcd-swift:{}"])
@pytest.mark.long
def test_image_is_read_in_both_forms(release, form):
    version = shown("etcd-swift Version")
    image = json.loads(output("skopeo", "inspect", form.format(only(release, "*.oci.tar"), version)))
    assert f"{image['Os']}/{image['Architecture']}" == shown("Go OS/Arch")
    assert image["Labels"]["org.opencontainers.image.version"] == version


@pytest.mark.long
def test_symbols_and_chart(release):
    build_id = re.search(r"Build ID: (\w+)", output("readelf", "-n", harness.OURS))[1]
    assert ".debug_line" in output("readelf", "-SW", release / f"{build_id}.debug")
    with tarfile.open(only(release, "*.tgz")) as chart:
        assert "etcd-swift/Chart.yaml" in chart.getnames()
        assert all(entry.isfile() or entry.isdir() for entry in chart)


@pytest.mark.long
def test_bill_of_materials(release):
    # The import takes seconds, which each process of each run would spend.
    from cyclonedx.schema import SchemaVersion
    from cyclonedx.validation.json import JsonStrictValidator
    text = only(release, "*.cdx.json").read_text()
    assert JsonStrictValidator(SchemaVersion.V1_5).validate_str(text) is None
    bill = json.loads(text)
    assert bill["metadata"]["component"]["hashes"][0]["content"] == checksum(harness.OURS)
    assert [(each["name"], each["version"], each["purl"]) for each in bill["components"]] == libraries()
    for each in bill["components"]:
        assert each["version"] in PackageURL.from_string(each["purl"]).version


def test_program_lists_its_libraries():
    verbose = output(harness.OURS, "version", "--verbose")
    assert verbose == output(harness.OURS, "--version", "--verbose")
    assert verbose.startswith(output(harness.OURS, "--version") + "Library: ")
    versions = {name: version for name, version, _ in libraries()}
    assert versions.keys() >= {
        "boringssl", "libc6-dev", "libcrypt-dev", "libjemalloc-dev", "libnghttp2-dev", "libyaml-dev", "llhttp",
        "swift", "swift-foundation", "swift-nio", "swift-nio-ssl", "zlib1g-dev"}
    assert "libsystemd-dev" not in versions
    # The allocator can tell its version itself.
    report = harness.run([harness.OURS, "--version"], environment={"MALLOC_CONF": "stats_print:true"}).stderr
    assert versions["libjemalloc-dev"].startswith(re.search(r'Version: "([\d.]+)', report)[1])


def refusal(directory, versions, **variables):
    done = make_release(directory, versions, **variables)
    assert done.returncode == 1 and not [*directory.glob("release*")], done
    return done.stderr


def test_update_of_a_library_prevents_a_release(tmp_path):
    linked = debian_libraries()
    old = linked["zlib1g-dev"]
    text = refusal(tmp_path, linked | {"zlib1g-dev": f"{old}+deb12u9", "libyaml-dev": "0.1"})
    assert f"zlib1g-dev {old} -> {old}+deb12u9" in text and "libyaml-dev" not in text


def test_untested_swift_package_prevents_a_release(tmp_path):
    (tmp_path / "older.txt").write_text("https://github.com/apple/swift-nio 2.0.0\n")
    text = refusal(tmp_path, debian_libraries(), TESTED_VERSIONS=str(tmp_path / "older.txt"))
    assert "apple/swift-nio 2." in text and "scripts/versions.sh use" in text


def test_update_of_the_base_prevents_a_release(tmp_path):
    assert re.search(r"bash \S+ -> 99", refusal(tmp_path, debian_libraries() | {"bash": "99"}))


def test_failed_check_for_updates_prevents_a_release(tmp_path):
    assert "do not have these packages: libc6-dev" in refusal(tmp_path, {})
    sources = tmp_path / "absent.list"
    sources.write_text(debian_mirror.source(tmp_path / "absent"))
    assert "update failed" in refusal(tmp_path, {}, DEBIAN_SOURCES=str(sources))


@pytest.mark.long
def test_no_other_version_replaces_a_pinned_one(tmp_path):
    (tmp_path / "pins").write_text("bash=99\n")
    assert "debian_archive.py pin" in refusal(tmp_path, debian_libraries(), IMAGE_PINS=str(tmp_path / "pins"))


def test_release_is_not_overwritten(tmp_path):
    (tmp_path / "release").mkdir()
    done = make_release(tmp_path, debian_libraries())
    assert done.returncode == 1 and "exists already" in done.stderr


def test_root_directory_with_nothing_but_the_program(closing, tmp_path):
    """There is no /proc, /dev or /etc."""
    if os.geteuid() != 0:
        pytest.skip("needs root")
    shutil.copy(harness.OURS, tmp_path / "etcd")
    for tool in ("etcdctl", "etcdutl"):
        os.link(tmp_path / "etcd", tmp_path / tool)
    member = closing(harness.Member("alone", "/etcd"))
    member.wrapper = inside = ["chroot", str(tmp_path)]
    member.data_dir = "/data"
    member.start().wait_ready()
    client = [*inside, "/etcdctl", "--endpoints", member.client, "--dial-timeout=60s", "--command-timeout=60s"]
    assert output(*client, "put", "key", "a value") == "OK\n"
    assert member.request("GET", "/metrics").status == 200
    output(*client, "snapshot", "save", "/backup.db")
    assert member.terminate() == 0
    member.data_dir = "/restored"
    output(*inside, "/etcdutl", "snapshot", "restore", "/backup.db", "--data-dir", member.data_dir,
           "--name", member.name, "--initial-cluster", member.initial_cluster,
           "--initial-advertise-peer-urls", member.peer)
    member.start().wait_ready()
    assert output(*client, "get", "key") == "key\na value\n"
