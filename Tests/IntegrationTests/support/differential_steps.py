"""The operator of the differential test (differential.py): the steps, on real processes."""

import concurrent.futures
import contextlib
import copy
import dataclasses
import http.client
import json
import os
import re
import shutil
import signal
import ssl
import struct
import time

import corruption
import differential_clients
import harness
import releases
import tls_certs
from differential_clients import Clients, Session
from tls_member import tls_flags
from v3_client import credentials, target_of

QUOTA_BYTES = 6 << 20
STOP_SECONDS = 30
OVERLAP_SECONDS = 3
# The time between two members in a rolling restore.
ROLLING_SECONDS = 6
FORCE = "--force-new-cluster"
# The error of a command that is retried, although an earlier attempt has taken effect.
IS_DONE = re.compile("already exists|member not found|can only promote|required revision has been compacted")


@dataclasses.dataclass(frozen=True)
class Step:
    """A line such as `swap m0 m1 to=ours kill`: a method of Operator, its members, and its options."""
    name: str
    members: tuple = ()
    options: tuple = ()

    def __str__(self):
        return " ".join([self.name, *self.members, *self.options])

    @property
    def arguments(self):
        return {name: value or True for name, _, value in (option.partition("=") for option in self.options)}


def parse(text):
    """Returns the steps of a text in which semicolons separate them."""
    steps = []
    for name, *words in map(str.split, text.split(";")):
        members = tuple(word for word in words if re.fullmatch(r"m\d+", word))
        steps.append(Step(name, members, tuple(word for word in words if word not in members)))
    return steps


class Machine(harness.Member):
    """`label` stays when the member is renamed. `role` is what the operator believes, and None for no member."""

    def __init__(self, label, folder, scheme):
        client, peer = (f"{scheme}://127.0.0.1:{harness.free_port()}" for _ in range(2))
        super().__init__(label, directory=f"{folder}/{label}", client=client, peer=peer)
        self.label, self.role, self.id, self.should_run, self.restarts = label, None, None, False, 0
        self.peers, self.program = {peer}, None
        # The peer URL that the cluster lists, and the processes that forward the ports after the step `overlap`.
        self.listed_peer, self.forwarders = peer, []
        # The last View of the data in the data directory, and in its copy. None if the content is unknown.
        self.held, self.copied = None, None
        # Whether the member has not served since a step has emptied or replaced its data directory.
        self.has_lost_data = False

    @property
    def is_ours(self):
        return not harness.is_go(self.binary)

    def kill(self):
        super().kill()
        while self.forwarders:
            self.forwarders.pop().close()

    def thread_variables(self):
        """With more processors, idle members of etcd would take most of the machine."""
        return {"GOMAXPROCS": "1"} if harness.is_go(self.binary) else super().thread_variables()


class Operator:
    """Runs steps with the release `etcd`. Unless `has_ours`, that release also stands in for our program.
    A step returns False if its command has failed; it retries a command for `self.seconds`."""

    def __init__(self, folder, etcd, has_ours):
        self.folder, self.etcd, self.ours = folder, etcd, releases.OURS[0] if has_ours else etcd
        self.machines, self.serving, self.clients, self.crashes = {}, [], None, set()
        self.flags, self.tls, self.scheme, self.is_supervised = ["--bcrypt-cost=4"], [], "http", False
        self.password, self.seconds, self.backup_file = None, 0, f"{folder}/backup.db"
        self.peer_tls, self.backed_up = None, None
        # The peer URLs of the learners that may have survived a --force-new-cluster of etcd.
        self.abandoned = set()
        # Whether a step has risked acknowledged writes, and what has gone wrong on the way through the last step.
        self.may_lose, self.mishaps = False, set()
        self.transcript = open(f"{folder}/commands", "a", buffering=1)

    def close(self):
        if self.clients:
            self.clients.close()
        for machine in self.machines.values():
            machine.kill()
        self.transcript.close()

    def running(self):
        return [machine for machine in list(self.machines.values()) if machine.alive()]

    def listed(self):
        return [machine for machine in self.machines.values() if machine.role]

    def complaint(self, machine):
        """Returns the situation and the reason that a member of ours names now, or two empty texts. A running
        member is asked, because its log also has the waits that are over."""
        if machine.is_ours and machine.alive():
            if wait := re.match(r"\w+ (\w\S*) (.*)", self._ask(machine, "/members/wait")):
                return wait.groups()
            # A member that has lost its leader while it served names the situation only in its report to peers.
            if report := re.search(r"^situation\W+(\S+)", self._ask(machine, "/members/state/0"), re.MULTILINE):
                return report[1], ""
        elif machine.is_ours and machine.should_run:
            for line in machine.log().rpartition("\n--- ")[2].splitlines():
                # The message of a wait has a `reason`, and that of an exit has none.
                if '"situation":' in line and "reason" not in (fields := json.loads(line)):
                    return fields["situation"], fields.get("error", "")
        return "", ""

    def _ask(self, machine, path):
        address = harness.address_of(machine.peer)
        connection = (http.client.HTTPSConnection(*address, timeout=5, context=self.peer_tls) if self.peer_tls
                      else http.client.HTTPConnection(*address, timeout=5))
        with contextlib.closing(connection), contextlib.suppress(OSError, http.client.HTTPException):
            connection.request("GET", path)
            if (response := connection.getresponse()).status == 200:
                return response.read().decode()
        return ""

    def _note_crash(self, machine, *sent):
        """`sent` are the signals that the operator has sent to the process."""
        if machine.is_ours and (code := machine.process.poll() or 0) < 0 and -code not in sent:
            self.crashes.add(f"{machine.label} has crashed")

    def sleep(self, seconds):
        """Does the work of the supervisor, which gives up after three restarts in one step, as systemd would."""
        time.sleep(seconds)
        for machine in self.machines.values():
            if machine.should_run:
                self._note_crash(machine)
            if self.is_supervised and machine.should_run and not machine.alive() and machine.restarts < 3:
                if machine.program == "ours" and not self.complaint(machine)[0]:
                    self.mishaps.add(f"{machine.label} has needed its supervisor")
                machine.restarts += 1
                self.launch(machine)

    def take(self, step):
        """Gives the leadership to the member that the option `leader` names, and takes the step."""
        print(f"# {step}", file=self.transcript)
        arguments, self.mishaps = step.arguments, set()
        self.tool = self.ours if arguments.pop("tool", None) == "ours" else self.etcd
        if (leader := self.machines.get(arguments.pop("leader", None))) in self.serving and leader.role == "voter":
            if not self._until(lambda: self.leader() is leader or self._move_leader(leader)):
                self.mishaps.add(f"{leader.label} has not become the leader")
        for machine in self.machines.values():
            machine.restarts = 0
        if step.name in ("bootstrap", "add"):
            for label in sorted(set(step.members) - set(self.machines)):
                self.machines[label] = Machine(label, self.folder, "https" if "tls" in arguments else self.scheme)
            self.machines = dict(sorted(self.machines.items()))
        # A step that shrinking has left without its members does nothing.
        members = [self.machines[label] for label in step.members if label in self.machines]
        return len(members) < len(step.members) or getattr(self, step.name)(*members, **arguments) is not False

    def leader(self):
        for machine in self.serving:
            status = machine.alive() and Session(self.clients, machine).call("Status")
            if status and status.ok and status.leader == status.header.member_id:
                return machine

    def _voter(self):
        return next((each for each in self.serving if each.alive() and each.role == "voter"), None)

    def _move_leader(self, target):
        if leader := self.leader():
            Session(self.clients, leader).call("MoveLeader", targetID=target.id or 0)

    def _install(self, program, machine):
        machine.program = program
        (self.ours if program == "ours" else self.etcd).run_by(machine)

    def _until(self, attempt, pause=0.1, at_least=0):
        deadline = time.monotonic() + max(self.seconds, at_least)
        while not (result := attempt()) and time.monotonic() < deadline:
            self.sleep(pause)
        return bool(result)

    def run(self, *words, data=None):
        result = harness.run(["timeout", "-sKILL", "20", *words], data=data,
                             environment={**self.tool.environment, "ETCDCTL_API": "3"})
        errors = result.stderr.strip().splitlines()[-1:] if result.returncode else []
        print(" ".join(words), *errors, sep="\n#   ", file=self.transcript)
        return result

    def ctl(self, *words, at=None, data=None):
        """Runs etcdctl against this member, or against the first voter that serves."""
        errors = []

        def attempt():
            endpoint = at or self._voter()
            if not endpoint or not endpoint.alive():
                return "nobody serves"
            password = Session(self.clients, endpoint).current_password()
            program = [harness.OURS, "ctl"] if self.tool.is_ours else [self.tool.etcd + "ctl"]
            result = self.run(*program, *words, f"--endpoints={endpoint.client}", *self.tls,
                              *[f"--user=root:{password}"] * bool(password), data=data)
            if result.returncode == 0 or errors and IS_DONE.search(result.stderr):
                self.output = result.stdout
                return "done"
            errors.append(result.stderr)
        results = []
        self._until(lambda: results.append(attempt()) or results[-1], pause=1)
        return results[-1] == "done"

    def launch(self, machine, *extra):
        if not machine.alive():
            machine.kill()
        # troubleshooting.md#limits: only our program with the state `existing` is safe without its data.
        self.may_lose |= machine.has_lost_data and (machine.state == "new" or not machine.is_ours)
        machine.should_run = True
        print(" ".join(machine.start(extra).process.args), "&", file=self.transcript)

    def _list_all(self, machine, state):
        machine.initial_cluster = ",".join(f"{each.name}={each.peer}" for each in self.listed())
        machine.state = state

    # The cluster

    def bootstrap(self, *members, ours="", tls=False, jwt=False, v2=False, snapshots=False, quota=False, checks=False,
                  supervisor=False):
        """Bootstraps the cluster. `ours` lists the members that begin with our program."""
        self.is_supervised = supervisor
        self.flags += ["--snapshot-count=20"] * snapshots + [f"--quota-backend-bytes={QUOTA_BYTES}"] * quota
        self.flags += ["--experimental-initial-corrupt-check" if self.etcd.name < "3.6"
                       else "--feature-gates=InitialCorruptCheck=true"] * checks
        self.flags += [f"--auth-token=jwt,sign-method=HS256,priv-key={__file__}"] * jwt
        self.flags += ["--enable-v2"] * (v2 := v2 and not tls and self.etcd.name < "3.6")
        if tls:
            ca = tls_certs.CA(self.folder, "authority")
            pair = ca.leaf("member", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
            self.flags += tls_flags(ca, pair) + tls_flags(ca, pair, peer=True)
            self.tls, self.scheme = [f"--cacert={ca.cert}", f"--cert={pair.cert}", f"--key={pair.key}"], "https"
            self.peer_tls = ssl.create_default_context(cafile=ca.cert)
            self.peer_tls.load_cert_chain(pair.cert, pair.key)
        self.clients = Clients(self.running, credentials(ca, pair) if tls else None, v2)
        # To allow a rollback to etcd, the cluster must not be bootstrapped with a later version.
        if self.ours.is_ours and members[0].label in ours.split(",") and self.etcd is not releases.GO[-1]:
            self.ours = dataclasses.replace(self.ours, emulated=self.etcd.name)
        for machine in members:
            machine.role, machine.flags = "voter", list(self.flags)
            self._install("ours" if machine.label in ours.split(",") else "etcd", machine)
        self.start(*members, state="new")

    def start(self, *members, state=None):
        """With `state`, the settings get that state, and the present list of members."""
        for machine in members:
            if not machine.alive() and machine.flags:
                if state and machine.role:
                    self._list_all(machine, state)
                self.launch(machine)

    def stop(self, *members, kill=False):
        started = [machine for machine in members if machine.should_run]
        for machine in members:
            machine.should_run = False
            if machine.alive():
                print(f"kill {'-9 ' * kill}{machine.pid}  # {machine.label}", file=self.transcript)
                machine.signal(signal.SIGKILL if kill else signal.SIGTERM)
        has_ended = self._until(lambda: not any(machine.alive() for machine in members), at_least=STOP_SECONDS)
        for machine in started:
            self._note_crash(machine, signal.SIGKILL, signal.SIGTERM)
        for machine in members:
            machine.kill()
        return has_ended

    def swap(self, *members, to=None, kill=False):
        """Members that should run are restarted at the same time; without `to`, with the same program."""
        running = [machine for machine in members if machine.should_run]
        has_ended = self.stop(*running, kill=kill)
        for machine in members if to else ():
            self._install(to, machine)
        self.start(*running)
        return has_ended

    def reboot(self, machine):
        """Stops the member some time after the last keep-alive of its local client, and starts it later.

        The two waits together exceed the TTL, so the lease survives only if its TTL restarts at the stop. They are
        equal, which leaves a busy machine as much time as possible for both the stop and the start."""
        if not machine.alive() or not (application := self.clients.local.get(machine.label)):
            return None
        wait = differential_clients.LEASE_SECONDS / 2 + 1
        application.keeps_alive = False
        self.sleep(wait)
        has_ended = self.stop(machine)
        application.keeps_alive = True
        self.sleep(wait)
        self.start(machine)
        return has_ended

    def overlap(self, machine, to=None, kill=False):
        """Starts a new process on the data directory before the old process ends. As in a container, the new
        process has its own ports. The member's addresses lead to these ports once the old process has ended."""
        if machine not in self.serving:
            return None
        old, machine.forwarders = copy.copy(machine), []
        harness.running[harness.running.index(machine)] = old
        client, peer = (f"{self.scheme}://127.0.0.1:{harness.free_port()}" for _ in range(2))
        try:
            self._install(to or machine.program, machine)
            self.launch(machine, f"--listen-client-urls={client}", f"--listen-peer-urls={peer}")
            # The supervisor is kept out, because it would start a third process on the ports of the old one.
            machine.should_run = False
            self.sleep(OVERLAP_SECONDS)
        finally:
            has_ended = self.stop(old, kill=kill)
        machine.should_run = True
        for outer, inner in (machine.client, client), (machine.peer, peer):
            machine.forwarders.append(harness.Member("forwarder", self.etcd.etcd, client=outer, peer=inner).start(
                command=["gateway", "start", f"--listen-addr={target_of(outer)}", f"--endpoints={target_of(inner)}",
                         "--retry-delay=100ms"]))
        return has_ended

    def pause(self, machine):
        if machine.alive():
            machine.pause()
            self.sleep(3)
            machine.resume()

    def transfer(self, target):
        return self._until(lambda: (leader := self.leader()) in (target, None) or self.ctl(
            "move-leader", f"{target.id or 0:x}", at=leader)) and self.leader() is target

    # Members

    def add(self, machine, program="etcd", learner=False, later=False, with_data=False):
        """Starts the member, unless that is left for `later`. `with_data` keeps a former directory."""
        if not self.ctl("member", "add", machine.name, f"--peer-urls={machine.peer}", *["--learner"] * learner):
            return False
        self.stop(machine, kill=True)
        if not with_data:
            self.empty(machine)
        machine.has_lost_data = with_data
        machine.role, machine.flags = "learner" if learner else "voter", list(self.flags)
        self._install(program, machine)
        self._list_all(machine, "existing")
        self.start(*[machine] * (not later))

    def remove(self, machine):
        self.serving.sort(key=lambda each: each is machine)
        if not self.ctl("member", "remove", f"{machine.id or 0:x}"):
            return False
        machine.role = None
        self.stop(machine, kill=True)

    def promote(self, machine):
        return self.ctl("member", "promote", f"{machine.id or 0:x}")

    def move(self, machine, update=None, rename=False):
        """Restarts the member with another peer URL. `update` is `before` or `after` the restart, or None."""
        old, new = machine.peer, f"{self.scheme}://127.0.0.1:{harness.free_port()}"
        command = ("member", "update", f"{machine.id or 0:x}", f"--peer-urls={new}")
        # etcd would list an updated learner as a voter, although it still has no vote.
        if update and machine.role == "learner":
            return None
        if update == "before" and not self.ctl(*command):
            return False
        self.stop(machine)
        machine.peers.add(new)
        entry, machine.peer = f"{machine.name}={old}", new
        machine.name += "x" * rename
        machine.initial_cluster = machine.initial_cluster.replace(entry, f"{machine.name}={new}")
        self.start(machine)
        self.serving.sort(key=lambda each: each is machine)
        return update != "after" or self.ctl(*command)

    # Directories and backups

    def copy(self, *members):
        """Copies the data directories at one moment, as a snapshot of the volumes does."""
        members = [machine for machine in members if os.path.exists(machine.data_dir)]
        for machine in (running := [machine for machine in members if machine.alive()]):
            machine.pause()
        for machine in members:
            machine.copied = machine.held
            shutil.rmtree(machine.data_dir + ".old", ignore_errors=True)
            self.run("cp", "-a", "--sparse=always", machine.data_dir, machine.data_dir + ".old")
        for machine in running:
            machine.resume()

    def empty(self, *members, keep=False):
        """With `keep`, the directory remains for `rollback`, as a volume that was not mounted."""
        self.stop(*members, kill=True)
        self.copy(*members * keep)
        for machine in members:
            machine.held, machine.has_lost_data = None, True
        self.run("rm", "-rf", *(machine.data_dir for machine in members))

    def rollback(self, *members):
        for machine in (members := [machine for machine in members if os.path.exists(machine.data_dir + ".old")]):
            self.stop(machine, kill=True)
        for machine in members:
            self.empty(machine)
            self.run("cp", "-a", "--sparse=always", machine.data_dir + ".old", machine.data_dir)
            machine.held, self.may_lose = machine.copied, True

    def tear(self, *members, garbage=False):
        """A power failure that leaves the beginning of a record, or `garbage`, at the end of the WAL."""
        self.stop(*members, kill=True)
        for machine in members:
            # It may have no WAL, or one that etcd has shortened to its last record.
            with contextlib.suppress(IndexError, struct.error):
                corruption.overwrite_wal_end(machine, b"\xff" * 4096 if garbage else b"\0\x08" + bytes(6) + b"\x08\2")

    def backup(self, machine):
        if not self.ctl("snapshot", "save", self.backup_file, at=machine):
            return False
        # A backup has no v2 keys.
        self.backed_up = machine.held and dataclasses.replace(
            machine.held, keys={key: revision for key, revision in machine.held.keys.items() if "v2" not in key})

    def restore(self, *members, alone=False, token=None, database=None, bump=False):
        """Restores the backup, or the `database` of a member: there from its former directory, and elsewhere from
        a copy. With `alone`, the new cluster has only these members."""
        files = {}
        if source := self.machines.get(database):
            self.stop(source)
            self.copy(source)
            if self.run("cp", path := f"{source.data_dir}.old/member/snap/db", self.backup_file).returncode == 0:
                files[source], self.backed_up = path, None
        if not os.path.exists(self.backup_file):
            return None
        self.empty(*members)
        for machine in members:
            machine.held, self.may_lose = self.backed_up, True
        for machine in self.machines.values():
            machine.role = "voter" if machine in members or machine.role and not alone else None
        flags = ["--skip-hash-check"] + [f"--initial-cluster-token={token}"] * bool(token)
        flags += ["--bump-revision=1000000", "--mark-compacted"] * (bump and self.etcd.name >= "3.6")
        cluster = ",".join(f"{each.name}={each.peer}" for each in self.listed())
        return not any([self.run(
            self.tool.restorer, "snapshot", "restore", files.get(machine, self.backup_file), *flags,
            f"--data-dir={machine.data_dir}", f"--name={machine.name}", f"--initial-cluster={cluster}",
            f"--initial-advertise-peer-urls={machine.peer}").returncode for machine in members])

    def roll(self, *members):
        """Restores the backup on one member after the other, while the other members run. At the end, it starts
        the members again that have exited meanwhile."""
        for machine in members:
            if self.restore(machine) is False:
                return False
            self.start(machine)
            self.sleep(ROLLING_SECONDS)
        self.start(*members)

    def force(self, machine, stays=False):
        """Starts the member with --force-new-cluster, which `stays` in its settings or does not."""
        self.stop(machine)
        for each in list(self.machines.values()):
            # Whether an older etcd removes a learner depends on its last snapshot, so that machine is given up.
            if each.role == "learner" and each is not machine:
                self.empty(self.machines.pop(each.label))
                self.abandoned |= set() if machine.is_ours else each.peers
            each.role = "voter" if each is machine else None
        self.may_lose = True
        machine.flags += [FORCE] * (stays and FORCE not in machine.flags)
        self.launch(machine, *[FORCE] * (FORCE not in machine.flags))

    def remove_abandoned(self, members):
        """Removes the learners that the step `force` has left in these View.members. With them, no member could
        join, because the operator no longer names them in --initial-cluster. Returns whether it has removed any."""
        ids = [members[url][0] for url in sorted(self.abandoned & members.keys())]
        self.abandoned -= members.keys()
        return bool(ids) and all(self.ctl("member", "remove", f"{each:x}") for each in ids)

    # Keys and users

    def _write(self, count, size):
        """Overwrites one key `count` times. Returns whether the database is full, or no voter serves."""
        if not (voter := self._voter()):
            return True
        session = Session(self.clients, voter)
        session.current_password()
        with concurrent.futures.ThreadPoolExecutor(32) as pool:
            return any("space exceeded" in answer.message for answer in list(pool.map(
                lambda _: session.call("Put", key="filler", value="x" * size), range(count))))

    def burst(self):
        """Writes more entries than a leader keeps for a follower that is down."""
        self._write(5200, 1)

    def fill(self):
        return self._until(lambda: self._write(4, 200_000))

    def compact(self):
        return self.ctl("get", "none", "--write-out=json") and self.ctl(
            "compaction", "--physical", str(json.loads(self.output)["header"]["revision"]))

    def defrag(self, *members):
        return all([self.ctl("defrag", at=machine) for machine in members if machine in self.serving])

    def free(self):
        """etcd's procedure after the alarm NOSPACE."""
        return self.compact() and self.defrag(*self.serving) and self.ctl("alarm", "disarm")

    def auth(self, off=False):
        password = self.clients.passwords[-1]
        if not off and len(self.clients.passwords) == 1:
            self.clients.passwords.append(password)
            self.ctl("user", "add", f"root:{password}")
            self.ctl("user", "grant-role", "root", "root")
        if not self.ctl("auth", "disable" if off else "enable"):
            return False
        self.password = None if off else password

    def passwd(self):
        self.clients.passwords.append(password := f"password{len(self.clients.passwords)}")
        if not self.ctl("user", "passwd", "root", "--interactive=false", data=password + "\n"):
            return False
        self.password = self.password and password
