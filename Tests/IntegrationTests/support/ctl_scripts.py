"""Command lines of etcdctl for the v3 API. Tests run them with one program on two servers, or with two
programs."""

import re
import subprocess

import harness
from v3_client import Client
from v3_ctl import read_lines, stop

# REV2 is the revision of the first write, which it would have on a new server.
KV = """
put a 1 | put a 2 --prev-kv | put b/1 1 | put b/2 2 | put b/3 3 | put -- -dash x
put empty ""
get a | get none | get b/ --prefix | get b/ b/3 | get b/2 --from-key | get "" --prefix
get "" --from-key --limit 2 | get b/ --prefix --keys-only | get b/ --prefix --limit 1
get b/ --prefix --print-value-only | get b/ --prefix --order DESCEND
get b/ --prefix --sort-by VALUE --order DESCEND | get b/ --prefix --sort-by CREATE
get b/ --prefix --sort-by MODIFY --order ASCEND | get b/ --prefix --sort-by VERSION --limit 1
get b/ --prefix --sort-by NONSENSE | get a --consistency s | get a --consistency x
get a --rev REV2 | get a --rev REV1 | get a --rev 99999 | get | get a b c | get a b --prefix
put a --ignore-value | put none --ignore-value | put a 5 --ignore-lease | put a
put a 5 --lease 77 | put a x --lease xyz | put a | put "" x | del b/1 | del b/1
del b/2 --prev-kv | del b/ --prefix
del "" --prefix | del "" --from-key --prev-kv | del | del none | del a b --prefix
put h/1 "two words" --hex | get h/ --prefix --hex | put c/1 1 | put c/1 2
compaction REV3 | compaction REV3 | compaction 99999 | compaction | compaction x
compaction REV4 --physical | get c/1 --rev REV2 | get a --write-out protobuf
"""
KV35 = "get c/ --prefix --count-only | get none --count-only"

LEASES = """
lease list | lease grant 600 | lease grant 1000 | lease grant | lease grant x | lease grant 0
lease list | lease timetolive LEASE0 | lease timetolive LEASE0 --keys | lease timetolive 123
lease timetolive xyz | put l/1 1 --lease LEASE0 | put l/2 2 --lease LEASE0 | get l/1
lease timetolive LEASE0 --keys | lease keep-alive --once LEASE0 | lease keep-alive --once 123
lease keep-alive xyz | lease revoke LEASE0 | lease revoke LEASE0 | lease revoke | get l/ --prefix
lease list
"""

AUTH = """
user list | role list | user add alice:pw | user add alice:pw | user add
user add bob --no-password
user add carol:x --interactive=false | user get alice | user get nobody
user get alice --detail | user list | user passwd alice --interactive=false | role add reader
role add reader | role list
role add | role grant-permission reader read k | role grant-permission reader write k k2
role grant-permission reader readwrite p --prefix | role grant-permission reader read f --from-key
role grant-permission reader nonsense k | role grant-permission nobody read k | role get reader
role grant-permission reader read "" --prefix | role get nobody | role get root
role revoke-permission reader k | role revoke-permission reader k | role get reader
role revoke-permission reader k k2 | role revoke-permission reader p --prefix
user grant-role alice reader | user grant-role alice nobody | user grant-role nobody reader
user get alice | user get alice --detail | user revoke-role alice reader
user revoke-role alice reader | user delete bob | user delete bob | user delete carol
role delete reader | role delete reader | user delete alice | user list | role list
auth enable | auth disable | auth status | auth
"""

STATE = """
member list | endpoint health | endpoint status | endpoint hashkv | alarm list | alarm disarm
defrag | version | endpoint health --user a:b | member add late | member add late --peer-urls x
member remove 123 | member remove xyz | member remove | member update 123 --peer-urls=http://a:1
member promote 123 | member update | move-leader 123 | move-leader | move-leader xyz | alarm
snapshot save | snapshot status nothing.db | put a 1 | endpoint hashkv | member | endpoint
nonsense
--command-timeout=1ns get a | --debug get | get a --write-out nonsense
"""


def commands(text):
    """Lines of commands separated by bars, as lists of words; quotes only for empty words and
    words with spaces."""
    found = []
    for part in re.split(r"\n| \| ", text.strip()):
        words = re.findall(r'"[^"]*"|\S+', part)
        found.append([word.strip('"') for word in words])
    return found

def at(last, words):
    """Replaces the placeholders REV1, REV2 and so on in the arguments. REV1 is the revision `last`."""
    return [re.sub(r"^REV(\d)$", lambda number: str(last - 1 + int(number[1])), word)
            for word in words]


TXNS = [
    'value("t/k") = "1"\n\nput t/ok yes\nget t/ok\n\nput t/no no\n\n',
    'version("t/k") > "0"\ncreate("t/k") > "1"\nmod("t/k") != "1"\n\nget t/k\ndel t/k\n\n\n',
    'lease("t/k") = "0"\n\ndel t --prefix\n\nget t/ --prefix\n\n',
    '\nput t/k 2\n\n\n', 'nonsense\n\n\n\n', 'value("t/k") < "5"\n\nput t/k\n\n\n',
    'ver("t/k") = "x"\n\n\n\n', '\nput t/d 1\nput t/d 2\n\n\n', '\nget t/k --rev 99999\n\n\n',
]

WATCHES = [
    (["watch", "w/k", "--rev", "REV2"], 6),
    (["watch", "w/", "--prefix", "--rev", "REV2", "--prev-kv"], 8),
    (["watch", "w/a", "w/z", "--rev", "REV3"], 6),
    (["watch", "w/k", "--rev", "REV2", "--", "sh", "-c",
      "echo $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE $ETCD_WATCH_REVISION"], 6),
]


def watch(side, tool):
    """Watches past revisions, so that the output does not depend on when the watch is created."""
    outputs = []
    with Client(side.members[0].client) as client:
        last = client.get("none").header.revision
    for words in (["put", "w/k", "1"], ["put", "w/k", "2"], ["put", "w/l", "x"],
                  ["del", "w/k"], ["put", "w/k", "3"]):
        side.run(tool, *words)
    for output in ("simple", "json", "fields"):
        for words, count in WATCHES:
            if output == "json":
                count = 1
            process = side.start(tool, "-w", output, *at(last, words))
            outputs.append((words, output, side.tidy("".join(read_lines(process, count)))))
            stop(process)
    process = side.start(tool, "watch", "-i", stdin=subprocess.PIPE)
    process.stdin.write(f"watch w/k --rev {last + 1}\n")
    process.stdin.flush()
    outputs.append(read_lines(process, 6))
    process.stdin.close()
    stop(process)
    outputs.append(side.run(tool, "compaction", str(last + 2)))
    outputs.append(side.run(tool, "watch", "w/k", "--rev", str(last + 1)))
    return outputs


def lock_and_elect(side, tool):
    """Runs a command under a lock, waits for a held lock, and wins an election that a listener observes."""
    outputs = []
    lease = re.compile(r"/[0-9a-f]{8,16}")

    def tidy(lines):
        return [lease.sub("/LEASE", line) for line in lines]
    code, out, errors = side.run(
        tool, "lock", "mutex", "--", "sh", "-c", "echo $ETCD_LOCK_KEY; exit 3")
    outputs += [code, tidy(out), tidy(errors)]
    holder = side.start(tool, "lock", "mutex", "--ttl", "60")
    outputs += tidy(read_lines(holder, 1))
    waiter = side.start(tool, "lock", "mutex", "echo", "mine at last")
    with Client(side.members[0].client) as client:
        harness.eventually(lambda: client.prefix("mutex/").count == 2, 10, "a waiter")
    outputs += [stop(holder)]
    outputs += tidy(read_lines(waiter, 1))
    outputs += [waiter.wait(harness.READY_SECONDS)]
    waiter.stdout.close()
    leader = side.start(tool, "elect", "vote", "first")
    outputs += tidy(read_lines(leader, 2))
    listener = side.start(tool, "elect", "-l", "vote")
    outputs += tidy(read_lines(listener, 2))
    outputs += [stop(leader), stop(listener)]
    return outputs


def keep_alive(side, tool):
    """Keeps a lease alive beyond its TTL, and then revokes it."""
    side.run(tool, "lease", "grant", "2")
    process = side.start(tool, "lease", "keep-alive", "LEASE0")
    outputs = side.tidy("".join(read_lines(process, 4)))
    side.run(tool, "lease", "revoke", "LEASE0")
    # The number of keep-alives until then depends on the machine.
    outputs += [line for line in side.tidy(process.stdout.read()) if "keepalived" not in line]
    outputs += [process.wait(harness.READY_SECONDS)]
    process.stdout.close()
    return outputs


STREAMS = [watch, lock_and_elect, keep_alive]
