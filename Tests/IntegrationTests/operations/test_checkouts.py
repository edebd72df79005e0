"""`ctl import`, `diff` and `export --dir` in the work trees of real git."""

import shutil

import pytest

import harness
from transfer_tools import Place

pytestmark = [pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has neither command"),
              pytest.mark.usefixtures("saved")]

FILES = {"app.ini": b"port=80\nroute=a\n", "deep/er/key": b"1\n"}
SOURCE = ["clone/pay", "--prefix", "/p/"]
IMPORT = ["import", *SOURCE, "--prune", "--yes"]
EXPORT = ["export", "--prefix", "/p/", "--dir", "clone/pay"]


@pytest.fixture
def place(start, tmp_path, monkeypatch):
    """The repository `origin` has the directory `pay`, and the member has its keys."""
    (tmp_path / "gitconfig").write_text(
        "[user]\nname = test\nemail = test@example.org\n[protocol \"file\"]\nallow = always\n")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(tmp_path / "gitconfig"))
    monkeypatch.setenv("GIT_CONFIG_NOSYSTEM", "1")
    place = Place(start(), tmp_path)
    place.write("origin/pay", FILES)
    shell(place, "cd origin && git init -qb main && git add . && git commit -qm First")
    place.ctl("import", "origin/pay", "--prefix", "/p/", "--yes")
    return place


def shell(place, line):
    return place.run(["sh", "-ec", line]).stdout


def refused(place, *causes):
    """Expects that nothing changes, even by force, and returns the message."""
    revision = place.revision()
    message = place.ctl(*IMPORT, "--force", code=1).stderr.decode()
    assert all(cause in message for cause in causes), message
    assert place.ctl("diff", *SOURCE, code=2).stderr.decode() == message
    assert place.revision() == revision
    return message


def follow(place, message):
    """Runs the first git command that a message suggests."""
    shell(place, message[message.index("git -C "):].splitlines()[0].split(", or ")[0])


SUBMODULE = """git init -qb main inner; cd inner; echo 1 > nested; git add .; git commit -qm First; cd ..
    git init -qb main shared; cd shared; echo 1 > db; git submodule -q add ../inner; git add .; git commit -qm First
    cd ../origin; git submodule -q add ../shared 'pay/sha red'; git commit -qm Shared; cd ..; """
SUBMODULE_FILES = {"sha red/db": b"1\n", "sha red/inner/nested": b"1\n"}
CLONE = "git clone -q origin clone; cd clone; "
CONFLICT = CLONE + """git checkout -qb other; echo port=81 > pay/app.ini; git commit -qam Other
    git checkout -q main; echo port=82 > pay/app.ini; git commit -qam Main; """
INCOMPLETE = {
    "submodule": (SUBMODULE + CLONE, "submodule"),
    "nested submodule": (SUBMODULE + CLONE + "git submodule -q update --init", "submodule"),
    "outdated submodule": (SUBMODULE + CLONE + """git submodule -q update --init --recursive
        cd 'pay/sha red'; git rm -q db; git commit -qm Other""", "another commit"),
    "deleted submodule": (SUBMODULE + CLONE + "rmdir 'pay/sha red'", "submodule"),
    "submodule without updates": (SUBMODULE + CLONE + "git config 'submodule.pay/sha red.update' none", "submodule"),
    "hidden deletion": (CLONE + "git update-index --assume-unchanged pay/app.ini; rm pay/app.ini", "hides"),
    "sparse": (CLONE + "git sparse-checkout set pay/other", "sparse"),
    "sparse index": (CLONE + "git sparse-checkout set --sparse-index pay/other", "sparse"),
    "failed clone": (CLONE + "rm -r .git/index pay/deep", "never finished"),
}
UNFINISHED = {
    "merge": (CONFLICT + "! git merge other", "git -C clone/pay merge --abort"),
    "merge with added markers": (CONFLICT + "! git merge other; git add .", "merge --abort"),
    "rebase": (CONFLICT + "GIT_SEQUENCE_EDITOR='sed -i 1ibreak' git rebase -qi other", "rebase --abort"),
    "cherry-pick": (CONFLICT + "! git cherry-pick other", "cherry-pick --abort"),
    "stash": (CONFLICT + "echo x > pay/app.ini; git stash -q; git checkout -q other; ! git stash pop", "conflict"),
    "killed checkout": (CLONE + "touch .git/index.lock; rm -r pay/deep", "index.lock"),
    "link as a file": ("cd origin; ln -s app.ini pay/link; git add .; git commit -qm Link; cd ..; "
                       "git clone -q -c core.symlinks=false origin clone", "symbolic link"),
    "work tree without its repository": ("git -C origin worktree add -q ../clone; rm -rf origin", "not a git repo"),
    "corrupted index": (CLONE + "echo x > .git/index", "index file smaller than expected"),
}


@pytest.mark.long_except("submodule")
@pytest.mark.parametrize("kind", INCOMPLETE)
def test_incomplete_checkout(place, kind):
    steps, cause = INCOMPLETE[kind]
    wanted = FILES | (SUBMODULE_FILES if "submodule" in kind else {})
    for key, value in wanted.items():
        place.put("/p/" + key, value)
    shell(place, steps)
    message = refused(place, cause)
    assert place.ctl(*EXPORT, code=1).stderr.decode() == message
    follow(place, message)
    place.write("clone/pay", {"new": b"1"})
    place.ctl(*IMPORT)
    assert place.keys("/p/") == wanted | {"new": b"1"}


@pytest.mark.long_except("merge")
@pytest.mark.parametrize("kind", UNFINISHED)
def test_unfinished_checkout(place, kind):
    shell(place, UNFINISHED[kind][0])
    refused(place, UNFINISHED[kind][1])


@pytest.mark.long
def test_gap_elsewhere_in_the_repository(place):
    shell(place, SUBMODULE + CLONE + "git sparse-checkout set pay/deep")
    place.ctl("diff", "clone/pay/deep", "--prefix", "/p/deep/")


@pytest.mark.long
@pytest.mark.parametrize("hook, command", [
    ("post-merge", "merge --no-edit other"), ("post-rewrite", "rebase other"), ("post-commit", "cherry-pick other")])
def test_import_in_a_hook(place, hook, command):
    shell(place, CLONE + """git checkout -qb other; echo 1 > pay/a; git add .; git commit -qm A
        git checkout -q main; echo 1 > pay/b; git add .; git commit -qm B""")
    place.write("clone/.git/hooks", {hook: f"#!/bin/sh\ncd ..; {' '.join(place.command(*IMPORT))}".encode()})
    shell(place, f"cd clone; chmod +x .git/hooks/{hook}; git {command}")
    assert place.keys("/p/") == FILES | {"a": b"1\n", "b": b"1\n"}


@pytest.mark.long
def test_work_tree_of_a_bare_repository(place, monkeypatch):
    shell(place, "git clone -q --bare origin bare; mkdir clone; echo '*.env' > clone/.gitignore")
    monkeypatch.setenv("GIT_DIR", "bare")
    monkeypatch.setenv("GIT_WORK_TREE", "clone")
    shell(place, "git checkout -qf main; echo secret > clone/pay/local.env")
    place.ctl(*IMPORT)
    assert place.keys("/p/") == FILES


@pytest.mark.long
def test_name_in_another_case(place):
    shell(place, CLONE + "git config core.ignorecase true; mv pay/app.ini pay/App.ini")
    place.ctl(*IMPORT)
    assert place.keys("/p/") == FILES


@pytest.mark.long
def test_ignored_file_in_the_way_of_an_export(place):
    shell(place, CLONE + "echo build/ > .gitignore; mkdir pay/build; touch pay/build/out")
    place.put("/p/build", "1")
    assert b'"build/out"' in place.ctl(*EXPORT, code=1).stderr
    assert place.files("clone/pay") == FILES | {"build/out": b""}


@pytest.mark.long
def test_committed_conflict(place):
    shell(place, CONFLICT + "! git merge other; git commit -qam Merge")
    assert b"conflict" in place.ctl(*IMPORT, code=1).stderr
    assert place.keys("/p/") == FILES
    place.ctl(*IMPORT, "--force")
    assert place.keys("/p/")["app.ini"].startswith(b"<<<<<<< HEAD")


@pytest.mark.long
@pytest.mark.parametrize("how", ["git clone", "GIT_LFS_SKIP_SMUDGE=1 git -c filter.lfs.process='git-lfs filter-process'"
                                 " clone"], ids=["without git-lfs", "skipped"])
def test_lfs_pointer(place, how):
    place.run(["git-lfs", "version"])
    shell(place, f"""cd origin; git lfs install --local; git lfs track '*.bin'; echo large > pay/a.bin
        git add .; git commit -qm Large; cd ..; {how} -q "file://$PWD/origin" clone""")
    follow(place, refused(place, '"a.bin"', "Git LFS"))
    place.ctl(*IMPORT)
    assert place.keys("/p/") == FILES | {"a.bin": b"large\n"}


@pytest.mark.long
def test_filter_that_has_not_run(place):
    """As with git-crypt. The filter leaves digits as they are."""
    setup = "git config filter.rot.clean 'tr a-z n-za-m'; git config filter.rot.smudge 'tr a-z n-za-m'"
    shell(place, f"""cd origin; {setup}; echo '*.secret filter=rot' > .gitattributes; echo plain > pay/a.secret
        echo 1 > pay/b.secret; git add .; git commit -qm Secret; cd ..; {CLONE}""")
    refused(place, '"a.secret"', "filter rot")
    shell(place, f"cd clone; {setup}")
    assert "b.secret" not in refused(place, '"a.secret"', "filter rot")
    shell(place, "cd clone; rm pay/a.secret; git checkout -q .")
    place.ctl(*IMPORT)
    assert place.keys("/p/") == FILES | {"a.secret": b"plain\n", "b.secret": b"1\n"}


@pytest.mark.long
@pytest.mark.parametrize("setting", [
    "git config core.autocrlf true", "echo '* eol=crlf' > .git/info/attributes",
    "echo '*.ini working-tree-encoding=UTF-16LE' > .git/info/attributes"], ids=["autocrlf", "eol", "encoding"])
def test_converted_checkout(place, setting):
    shell(place, CLONE + f"{setting}; rm -r pay; git checkout -q .")
    assert b'"/p/app.ini": git converts' in place.ctl(*IMPORT, code=1).stderr
    assert b"git converts" in place.ctl("diff", *SOURCE, code=1).stderr
    if "autocrlf" in setting:
        shell(place, "echo '* -text' > clone/.gitattributes; touch clone/pay/app.ini")
        assert b'"/p/app.ini": git converts' in place.ctl(*IMPORT, code=1).stderr
    assert place.keys("/p/") == FILES
    # Once the keys have the converted form, that form is known to be wanted.
    place.ctl(*IMPORT, "--force")
    place.write("clone/pay", {"app.ini": place.files("clone/pay")["app.ini"].replace(b"8", b"9")})
    place.ctl(*IMPORT)
    assert place.keys("/p/") == place.files("clone/pay") != FILES


def test_files_that_do_not_belong(place, monkeypatch):
    shell(place, CLONE + """printf '*.env\\nbuild/\\n' > .gitignore; echo mine.txt > .git/info/exclude
        cd pay; echo 1 | tee kept.env kept.orig; git add -f kept.env kept.orig; mkdir build; ln -s / build/link""")
    strays = dict.fromkeys(["local.env", "build/out", "mine.txt", "app.ini.orig", "deep/key.rej", "app.ini.bak",
                            "app_BACKUP_4711.ini", "app_REMOTE_4711.ini", "app.ini.OLD",
                            "app.ini:Zone.Identifier"], b"secret")
    wanted = FILES | {"kept.env": b"1\n", "kept.orig": b"1\n", ":(new) *": b"a\r\n"}
    wanted |= dict.fromkeys(["API_BASE_1", "game.save", "db.bak/url"], b"1")
    place.write("clone/pay", strays | wanted)
    # Git could never have had the files of these keys.
    by_hand = dict.fromkeys(["local.env", "absent.env", "build/other"], b"by hand")
    for key, value in (by_hand | {"surplus": b"1"}).items():
        place.put("/p/" + key, value)
    # A hook has these variables.
    monkeypatch.setenv("GIT_DIR", ".")
    assert b"app.ini.OLD" in place.ctl(*IMPORT).stderr
    assert place.keys("/p/") == wanted | by_hand
    assert place.ctl("diff", *SOURCE).stdout == b""
    assert b'"local.env"' in place.ctl(*EXPORT, code=1).stderr
    place.ctl("del", "/p/local.env")
    assert b"git add --force" in place.ctl(*EXPORT).stderr
    assert place.files("clone/pay") == strays | wanted | {"absent.env": b"by hand", "build/other": b"by hand"}
    place.ctl("del", "/p/absent.env")
    place.ctl(*EXPORT)
    assert "absent.env" not in place.files("clone/pay")


@pytest.mark.long
@pytest.mark.parametrize("kind", ["no repository", "ignored directory", "no git"])
def test_directory_outside_of_git(place, monkeypatch, kind):
    shell(place, CLONE + {"no repository": "rm -rf .git", "no git": "",
                          "ignored directory": "git rm -rq --cached pay; echo /pay > .git/info/exclude"}[kind])
    others = {"local.env": b"1", "a.orig": b"<<<<<<< a\n=======\n>>>>>>> b\n"}
    place.write("clone/pay", others | {".gitignore": b"*.env\n"})
    if kind == "no git":
        (place.directory / "bin").mkdir()
        (place.directory / "bin/sh").symlink_to(shutil.which("sh"))
        monkeypatch.setenv("PATH", str(place.directory / "bin"))
    assert (b"git is not installed" in place.ctl(*IMPORT).stderr) == (kind == "no git")
    assert place.keys("/p/") == FILES | others


@pytest.mark.long
def test_all_files_are_ignored(place):
    shell(place, CLONE + "git rm -rq --cached pay; echo 'pay/*' > .gitignore")
    refused(place, "git ignores all")


@pytest.mark.long
def test_export_overwrites_what_git_has(place):
    """A clone has no marks, and the history is gone."""
    shell(place, CLONE)
    for key in FILES:
        place.put("/p/" + key, "newer")
    place.ctl("compaction", place.revision())
    place.write("clone/pay", {"app.ini": b"edit"})
    shell(place, "cd clone; git update-index --assume-unchanged pay/app.ini")
    message = place.ctl(*EXPORT, code=1).stderr
    assert b'"app.ini"' in message and b"deep" not in message
    shell(place, "cd clone; git update-index --no-assume-unchanged pay/app.ini; git commit -qam Edit")
    place.ctl(*EXPORT)
    assert place.files("clone/pay") == dict.fromkeys(FILES, b"newer")


@pytest.mark.long_except("sha256")
@pytest.mark.parametrize("hashes", ["sha1", "sha256"])
def test_git_takes_the_patch(place, hashes):
    place.write("clone/pay", FILES | {"binary": b"\0\1", "gone": b""})
    shell(place, f"cd clone; git init -q --object-format={hashes}; git add .; git commit -qm First")
    wanted = FILES | {"binary": b"\0\2", "empty": b"", "new": b"\0", "git~2": b"1"}
    names = ["git~1", "d/GIT~1/x", "git~1. ", "git~1:x", "a\\git~1", "a\\.git\\b"]
    for key, value in (wanted | dict.fromkeys(names, b"1")).items():
        place.put("/p/" + key, value)
    patch = place.ctl("diff", *SOURCE, code=1).stdout
    assert patch.count(b"cannot be a file") == len(names)
    place.git("apply", "-R", data=patch, cwd="clone")
    assert place.files("clone/pay") == wanted
