"""The build with only Docker, as far as it can be checked without an engine. test_image.py runs the image that
scripts/image.sh makes from the same files and settings."""

import re
import shutil

import pytest
import yaml

import documents
import harness
import tutorial

IMAGE = harness.ROOT / "packaging/image"
DOCKERFILE = (IMAGE / "Dockerfile").read_text()
ARGUMENTS = re.findall(r"(?m)^ARG (\w+)", DOCKERFILE)


def is_in_context(path):
    """Applies .dockerignore: the last pattern that matches the path or one of its directories decides."""
    included = True
    for exception, pattern in re.findall(r"(?m)^(!?)([^#\n]+)$", (harness.ROOT / ".dockerignore").read_text()):
        expression = re.escape(pattern).replace(r"\*\*/", "(.+/)?").replace(r"\*", "[^/]*")
        if re.fullmatch(f"{expression}(/.*)?", path):
            included = bool(exception)
    return included


def copied_by(instructions):
    return re.findall(r"(?m)^COPY (?!--)(\S+)", instructions)


def test_context_has_what_is_copied_and_no_local_files():
    for path in copied_by(DOCKERFILE):
        assert (harness.ROOT / path).exists() and is_in_context(path), path
    for path in (".build/debug", ".run/member", ".git/config", "Package.resolved", "backup.key",
                 "packaging/image/backup.key", "packaging/image/.env", "packaging/image/compose.yaml"):
        assert not is_in_context(path), path


@pytest.mark.skipif(not (harness.ROOT / ".git").exists(), reason="needs a Git repository")
def test_checkout_for_windows_has_the_committed_bytes(tmp_path):
    """Git for Windows sets core.autocrlf, and a script with CRLF does not start."""
    def git(*words):
        done = harness.run(["git", "-C", tmp_path, *words])
        assert done.returncode == 0, done.stderr
        return done.stdout
    git("clone", "--quiet", "--shared", "--config", "core.autocrlf=true", harness.ROOT, ".")
    committed = {path: line.split()[1]
                 for line, path in (entry.split("\t") for entry in git("ls-files", "--stage", "-z").split("\0")[:-1])}
    assert "scripts/build.sh" in committed
    written = git("hash-object", "--no-filters", "--", *committed).split()
    assert [path for path, digest in zip(committed, written, strict=True) if digest != committed[path]] == []


def test_no_document_repeats_the_compilation():
    for source in copied_by(DOCKERFILE[:DOCKERFILE.index("scripts/build.sh")]):
        for path in (harness.ROOT / source, *(harness.ROOT / source).rglob("*.md")):
            assert path.suffix != ".md" or not is_in_context(str(path.relative_to(harness.ROOT))), path


def test_no_instruction_needs_buildkit():
    assert not re.findall(r"(?m)^(?:RUN|COPY|FROM) --(?!from=).*|<<|^# *syntax", DOCKERFILE)


def test_empty_argument_is_the_default():
    """docker-compose 1.x passes an unset variable as an empty argument."""
    assert re.findall(r'(?m)^ARG (\w+)=""$', DOCKERFILE) == ARGUMENTS


def test_compose_builds_once_and_pulls_nothing():
    path = harness.ROOT / re.search(r"(?m)^COMPOSE_FILE=(.*)", (harness.ROOT / ".env").read_text())[1]
    assert path.parent == harness.ROOT, "the directory names the volumes, which two clones must not share"
    building, plain = (yaml.safe_load(file.read_text()) for file in (path, IMAGE / "compose.yaml"))
    build = building["services"]["infra0"].pop("build")
    assert (path.parent / build["context"] / build["dockerfile"]).samefile(IMAGE / "Dockerfile")
    assert build["args"] == ARGUMENTS
    assert building == {"volumes": plain["volumes"], "services": {
        name: {"extends": {"file": "packaging/image/compose.yaml", "service": name}, "pull_policy": "never"}
        for name in plain["services"]}}


def test_ports_are_published_for_this_machine_only():
    services = yaml.safe_load((IMAGE / "compose.yaml").read_text())["services"]
    published = [port for service in services.values() for port in service["ports"]]
    for page in [harness.ROOT / "README.md", *(harness.ROOT / "packaging").rglob("*.md")]:
        for block in documents.blocks(page):
            for command in re.findall(r"(?:docker|podman) .*", block.commands.replace("\\\n", " ")):
                published += re.findall(r" (?:-p|-P|--publish\S*?)[ =](\S+)", command)
    assert len(published) > len(services)
    assert [port for port in published if not port.startswith("127.0.0.1:")] == []


def test_steps_for_swarm_publish_nothing(tmp_path):
    """Swarm ignores the address of a port. All else must reach it unchanged."""
    (tmp_path / "packaging").symlink_to(IMAGE.parent)
    deployed = yaml.safe_load(harness.run(
        ["sh", "-ec", f'cd {tmp_path}; docker() {{ cat "$4"; }}\n{documents.NAMED["docker-swarm"].commands}'],
        check=True).stdout)
    expected = yaml.safe_load((IMAGE / "compose.yaml").read_text())
    for service in expected["services"].values():
        del service["ports"]
    assert deployed == expected


def test_documents_agree_with_the_dockerfile():
    for name in ("docker-build", "docker-mirrors", "docker-packages"):
        assert tutorial.NAMED[name] == documents.NAMED[name].commands
    assert documents.NAMED["docker-compose"].commands in (harness.ROOT / "README.md").read_text()
    compose_file = re.search(r"(?m)^COMPOSE_FILE=(.*)", (harness.ROOT / ".env").read_text())[1]
    for page in ("README.md", "packaging/README.zh.md", "packaging/manual/containers.md"):
        assert f"podman-compose -f {compose_file}" in (harness.ROOT / page).read_text(), "it ignores .env"
    mirrors = tutorial.NAMED["docker-mirrors"]
    assert re.findall(r"--build-arg (\w+)", mirrors) == ARGUMENTS
    assert re.search(r"swift:[\w.-]+", DOCKERFILE)[0] in mirrors
    target = re.search(r"--target (\w+)", tutorial.NAMED["docker-packages"])[1]
    assert f" AS {target}\n" in DOCKERFILE


@pytest.mark.skipif(not shutil.which("jq"), reason="needs jq")
@pytest.mark.parametrize("line, error", [
    ("USER 1000", "no pattern for: USER 1000"),
    ("COPY config /etc", "no pattern for: COPY"),
    ("ENV A=1 B=2", "no pattern for: ENV"),
    ("ENV PATH=$PATH:/opt", "no pattern for: ENV"),
    ("CMD etcd", "no pattern for: CMD"),
    ("LABEL org.opencontainers.image.version=1.2.2", "has the version 1.2.2, the program is 1.2.3"),
])
def test_release_makes_no_image_that_differs_from_the_dockerfile(line, error, tmp_path):
    for folder in ("scripts", "packaging/debian", "packaging/image"):
        shutil.copytree(harness.ROOT / folder, tmp_path / folder)
    (tmp_path / "packaging/image/Dockerfile").write_text(f"{DOCKERFILE}{line}\n")
    done = harness.run([tmp_path / "scripts/image.sh", tmp_path, "1.2.3", tmp_path / "image.tar"])
    assert done.returncode == 1 and error in done.stderr, done


def test_packaging_on_another_system_points_to_docker(tmp_path):
    (tmp_path / "dirname").symlink_to(shutil.which("dirname"))
    done = harness.run([harness.ROOT / "scripts/package.sh", "rpm"], environment={"PATH": str(tmp_path)})
    assert done.returncode == 1 and "Docker" in done.stderr and "install.md#get-a-package" in done.stderr, done
