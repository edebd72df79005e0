"""The Chinese tutorial as a reader follows it, from unpacking the tarball to restoring a backup: all blocks in
order, in two terminals, with the output that it shows. Its other ways to start a member are in test_image.py and
test_runbooks.py."""

import os
import shutil

import pytest

import harness
import image_engine
import package_tools
import tutorial
from recovery import assert_recovered
from remote import Remote
from terminal import Terminal, plain

pytestmark = pytest.mark.skipif(
    harness.TESTING_REFERENCE, reason="packages are made of our program only")

# The commands that cause each error of the tutorial's table.
MISTAKES = {
    "context deadline exceeded": "etcdctl --command-timeout 1s --endpoints 127.0.0.1:5555 get message",
    "bind: address already in use": "etcd --data-dir other",
    "requested lease not found": "etcdctl put --lease 123 message hello",
    "required revision has been compacted": "etcdctl compact 5; etcdctl get message --rev 4",
    "request is too large": "head -c 1600000 /dev/zero | tr '\\0' x | etcdctl put large",
    "database space exceeded": """
        etcd --data-dir small --quota-backend-bytes 2000000 --listen-peer-urls http://127.0.0.5:2380 \\
            --listen-client-urls http://127.0.0.5:2379 --advertise-client-urls http://127.0.0.5:2379 >/dev/null 2>&1 &
        for n in 1 2 3 4; do
            head -c 1000000 /dev/zero | tr '\\0' x | etcdctl --endpoints 127.0.0.5:2379 put key$n
        done""",
    "not empty or could not be read": "etcdutl snapshot restore backup.db --data-dir restored",
    "Key not found": "curl http://127.0.0.1:2379/v2/keys/config",
}
# The list of instances follows changes.
FOLLOWING = """
python3 -c "
import discover, time
service = discover.Service('/services/web/')
print('loaded', flush=True)
while service.weights.get('10.0.0.12:8080') != 7:
    time.sleep(0.1)
print('followed')
" >following &
until grep -q loaded following; do sleep 0.1; done
etcdctl put --ignore-lease /services/web/10.0.0.12:8080 '{"weight": 7}'
wait $!
cat following
"""


@pytest.mark.long
def test_chinese_tutorial(closing, tmp_path, tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    shutil.copy(package_tools.build("tarball", tmp_path_factory), tmp_path)
    (tmp_path / ".curlrc").write_text("silent\n")
    network = closing(image_engine.Network())
    first, second = [closing(Terminal(network, tmp_path, f"terminal{n}")) for n in (1, 2)]
    shown = ""
    blocks = [block for block in tutorial.BLOCKS if not block.mark.startswith(("docker", "systemd"))]
    for number, (mark, kind, text) in enumerate(blocks):
        if kind == "text" and mark == "terminal 2":
            harness.eventually(lambda: plain(second.new()) == plain(text), 20, f"in terminal 2: {text}")
            second.seen = second.output.stat().st_size
        elif kind == "text":
            assert plain(shown) == plain(text), f"{shown}\n{first.output.read_text()}"
        elif mark.endswith(": terminal 2"):
            second.enter(tutorial.PATH + text)
        elif kind == "sh":
            shown = first.run(text)
            if number + 1 == len(blocks) or blocks[number + 1].kind != "text":
                assert shown == "", "the tutorial does not show it"
        else:
            (tmp_path / mark).write_text(text)
    # These checks follow the blocks, because they raise the revisions that the tutorial shows.
    writes, pid = {"/config/db/host": "10.0.0.7", "/config/db/port": "3306"}, network.holder.pid
    assert_recovered([Remote(pid), network.member("infra1", "127.0.0.2")], writes,
                     down=[network.member("infra2", "127.0.0.3")])
    assert_recovered([Remote(pid, client="http://127.0.0.4:2379")], writes)
    assert "followed" in first.run(FOLLOWING)
    assert tutorial.ERRORS == list(MISTAKES)
    for error, commands in MISTAKES.items():
        assert error in first.run(commands)
