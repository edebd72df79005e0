"""The columns of the table of faults, and the run of one row. Each cell is a function that runs in a
thread of its own. All cells of a row pass these stages together:

    BEGUN    the fault has just been injected
    SETTLED  it is still in force, and a lease that was not renewed since has expired
    ENDED    it has been removed

A cell's result is OK, ERROR if its command ended with an error and did no harm, or what went wrong."""

import concurrent.futures
import contextlib
import hashlib
import itertools
import math
import os
import threading
import time

import fault_tools
import harness
from fault_tools import PASSWORD, PATIENCE, Command, Observer, Proxy
from harness import eventually

BEGUN, SETTLED, ENDED = 1, 2, 3
OK, ERROR = "ok", "error"
ROUTES = ("direct", "proxy")
TTL = 12
# Short commands after the fault has settled. All must succeed, whichever member they would pick.
REPEATS = 4
# The exit code of a command of `lock` that finds another one running.
OVERLAP = 77


class Ended(Exception):
    """A command has ended with an error."""


class Cell(contextlib.ExitStack):
    def __init__(self, run, route, column):
        super().__init__()
        self.run, self.row, self.observer = run, run.row, run.row.observer
        self.route, self.column = route, column
        self.name = f"{route}-{column.replace(' ', '-')}"
        self.path = self.row.directory / self.name
        self.endpoints = self.row.endpoints if route == "direct" else [run.proxy.client]
        self.awaited = 0

    def result(self):
        """Returns the result and its details."""
        try:
            COLUMNS[self.column](self)
            return OK, ""
        except Ended as error:
            return ERROR, str(error)
        except AssertionError as error:
            return "FAILED", f"{error} (stage {self.run.stage})"
        finally:
            self.awaited = math.inf
            self.close()

    def reach(self, stage):
        self.awaited = stage
        with self.run.changed:
            self.run.changed.wait_for(lambda: self.run.stage >= stage)

    def start(self, *words, rival=False, endpoints=None, **options):
        user = f"root:{PASSWORD}" if rival else f"app:{self.row.password}"
        command = Command(self.run.program, endpoints or self.endpoints,
                          *([f"--user={user}"] if self.row.has_users else []), *words,
                          group=self.run.group, **options)
        self.callback(command.close)
        return command

    def until(self, check, what, *commands):
        """Waits for a condition while the commands run."""
        def holds():
            found = check()
            running(*commands)
            return found
        return eventually(holds, PATIENCE, what, pause=0.2)


def running(*commands):
    for command in commands:
        assert command.code != 0, f"no error, but {command}"
        if command.code is not None:
            assert command.code > 0 and command.errors(), f"no message, but {command}"
            raise Ended(command)


def short_commands(cell, start):
    """Calls start(number) before, during and after the fault, and returns the ended commands. Only
    those at the beginning of the fault may fail."""
    commands = []

    def another():
        commands.append(start(len(commands)))
        return commands[-1]

    def succeed(count):
        for _ in range(count):
            term = cell.observer.call("Status").raftTerm
            if (command := another()).wait() != 0:
                # An overloaded machine causes elections, in which a write can be lost.
                assert cell.observer.call("Status").raftTerm != term, command
                assert another().wait() == 0, commands[-1]

    succeed(1)
    cell.reach(BEGUN)
    for _ in range(3):
        another()
        time.sleep(0.5)
    cell.reach(SETTLED)
    succeed(REPEATS)
    cell.reach(ENDED)
    for command in commands:
        command.wait()
    return commands


def applied_once(cell, commands):
    versions = {kv.key.decode(): kv.version for kv in cell.observer.keys(f"{cell.name}/")}
    for number, command in enumerate(commands):
        version = versions.get(f"{cell.name}/{number}", 0)
        assert version == 1 or (version == 0 and command.code != 0), \
            f"applied {version} times: {command}"


def put(cell):
    """Succeeds once the fault has settled, and is never applied twice."""
    applied_once(cell, short_commands(cell, lambda n: cell.start("put", f"{cell.name}/{n}", "v")))


def txn(cell):
    """Checks the same as `put`. Both branches write, so that a transaction that is applied twice is detected."""
    def start(number):
        key = f"{cell.name}/{number}"
        return cell.start("txn", data=f'version("{key}") = "0"\n\nput {key} a\n\nput {key} b\n\n')
    commands = short_commands(cell, start)
    applied_once(cell, commands)
    assert all(each.lines()[0] == "SUCCESS" for each in commands if each.code == 0), "wrong branch"


def get(cell):
    """Succeeds once the fault has settled, and never returns a stale value."""
    floors = []

    def start(_):
        floors.append(cell.run.newest)
        return cell.start("get", "events/", "--prefix", "--order=DESCEND", "--limit=1")
    for command, floor in zip(short_commands(cell, start), floors):
        assert command.code != 0 or command.lines()[:1] >= [floor], f"stale: {command.lines()}"


def snapshot_save(cell):
    """Succeeds once the fault has settled. Leaves a complete file, or fails and leaves none."""
    def start(number):
        # The command takes one endpoint.
        spared = cell.route == "direct" and cell.run.stage >= SETTLED
        return cell.start("snapshot", "save", f"{cell.path}{number}",
                          endpoints=[cell.row.serving] if spared else cell.endpoints[:1])
    for number, command in enumerate(short_commands(cell, start)):
        path = cell.path.with_name(f"{cell.name}{number}")
        assert path.exists() == (command.code == 0), f"file or exit code is wrong: {command}"
        if command.code == 0:
            image = path.read_bytes()
            assert hashlib.sha256(image[:-32]).digest() == image[-32:], "the file is incomplete"


def follow(cell, command, received):
    """Checks that received() has every event since its first, once and in order, at every stage."""
    def current():
        newest = cell.run.write_event()
        try:
            cell.until(lambda: newest in received(), f"{newest} from {command}", command)
        finally:
            keys = received()
            written = [kv.key.decode() for kv in cell.observer.keys("events/")]
            expected = written[written.index(keys[0]):][:len(keys)] if keys else []
            wrong = [pair for pair in itertools.zip_longest(keys, expected) if pair[0] != pair[1]]
            assert not wrong, f"received {wrong[0][0]} instead of {wrong[0][1]}"

    cell.until(received, "the first event", command)
    yield
    for stage in (SETTLED, ENDED):
        cell.reach(stage)
        current()
        yield


def watch(cell):
    """Prints every event once and in order."""
    command = cell.start("watch", "events/", "--prefix")
    stages = follow(cell, command, lambda: command.lines()[1::3])
    next(stages)
    cell.reach(BEGUN)
    if cell.row.crowd:
        keys = [f"{cell.name}/{number}" for number in range(cell.row.crowd)]
        crowd = cell.start("watch", "-i", keep_input=True,
                           data="".join(f"watch {key}\n" for key in keys))

        def all_notified():
            # etcdctl does not show when a watch has been created.
            missing = sorted(set(keys) - set(crowd.lines()))
            cell.observer.call("Txn", success=[{"request_put": {"key": key}} for key in missing[:100]])
            return not missing
        cell.until(all_notified, f"events for {len(keys)} watches", crowd)
    list(stages)


def make_mirror(cell):
    """Copies every key once to a member that has no fault: the first ones in any order, and later ones in order."""
    mirror = cell.run.mirror
    command = cell.start("make-mirror", "--prefix=events/", f"--dest-prefix={cell.name}/",
                         mirror.member.client)
    cell.until(lambda: mirror.keys(f"{cell.name}/"), "the first key", command)
    first = {kv.key.decode(): place for place, kv in enumerate(cell.observer.keys("events/"))}

    def received():
        keys = [kv.key.decode().replace(cell.name, "events")
                for kv in mirror.keys(f"{cell.name}/") for _ in range(kv.version)]
        count = len(list(itertools.takewhile(first.__contains__, keys)))
        return sorted(keys[:count], key=first.get) + keys[count:]
    list(follow(cell, command, received))


def keep_alive(cell):
    """Keeps its lease."""
    lease = cell.observer.call("LeaseGrant", TTL=TTL).ID
    # A keep-alive for a lease with keys needs a permission for these keys.
    cell.observer.call("Put", key=cell.name, lease=lease)
    command = cell.start("lease", "keep-alive", f"{lease:x}")
    cell.until(command.lines, "the first keep-alive", command)
    for stage in (SETTLED, ENDED):
        cell.reach(stage)
        running(command)
        assert cell.observer.call("LeaseTimeToLive", ID=lease).TTL >= 0, f"expired, but {command}"


def lock(cell):
    """The holder keeps the lock, and a waiting rival gets it afterwards. A holder that loses it has
    ended its command, and the child of that, before the command of the rival starts."""
    pipe = f"{cell.path}.pipe"
    os.mkfifo(pipe)
    release = cell.enter_context(open(pipe, "r+b", buffering=0))
    words = ["lock", cell.name, f"--ttl={TTL}", "--", "flock", "-n", f"-E{OVERLAP}", cell.path]
    holder = cell.start(*words, "sh", "-c", f"exec <{pipe}; echo holds; read line")
    cell.until(holder.lines, "the lock", holder)
    rival = cell.start(*words, "echo", "holds", rival=True)
    cell.until(lambda: len(cell.observer.keys(f"{cell.name}/")) == 2, "the rival", holder, rival)
    cell.reach(SETTLED)
    assert rival.code != OVERLAP, "two holders"
    was_running = holder.code is None
    release.write(b"\n")
    assert rival.wait() == 0 and rival.lines() == ["holds"], f"the rival {rival}"
    if not was_running or holder.wait() != 0:
        running(holder)


def elect(cell):
    """The leader stays; when it resigns, a waiting rival follows. A listener prints both once."""
    leader = cell.start("elect", cell.name, "first")
    cell.until(leader.lines, "the election", leader)
    rival = cell.start("elect", cell.name, "second", rival=True)
    listener = cell.start("elect", "--listen", cell.name, rival=True)
    cell.until(lambda: listener.lines() and len(cell.observer.keys(f"{cell.name}/")) == 2,
               "the rival and the listener", leader, rival, listener)
    lease = cell.observer.keys(f"{cell.name}/")[0].lease
    cell.reach(SETTLED)
    was_running = leader.code is None
    assert not (was_running and rival.lines()), "two leaders"
    leader.process.terminate()
    resigned = leader.wait() == 0 and was_running
    if not resigned:
        # Its lease would last a minute.
        cell.observer.attempt("LeaseRevoke", ID=lease)

    def followed():
        assert rival.code is None and listener.code is None, f"{rival}; {listener}"
        return "second" in rival.lines() and "second" in listener.lines()
    cell.until(followed, "the second leader")
    assert listener.lines()[1::2] == ["first", "second"], listener.lines()
    if not resigned:
        running(leader)


COLUMNS = {"put": put, "get": get, "txn": txn, "watch": watch, "keep-alive": keep_alive,
           "lock": lock, "elect": elect, "make-mirror": make_mirror, "snapshot save": snapshot_save}


class Run:
    """One row with the etcdctl and the proxy of `program`. The members are always ours."""

    def __init__(self, row, program):
        self.row, self.program = row, program
        self.group = fault_tools.new_group()
        self.stage, self.changed = 0, threading.Condition()
        self.numbers, self.writing = itertools.count(), threading.Lock()
        # The key of the newest event that was acknowledged.
        self.newest = None

    def write_event(self):
        """Writes new keys until one is acknowledged, and returns it."""
        def acknowledged():
            key = f"events/{next(self.numbers):05}"
            return self.row.observer.attempt("Put", 3, key=key, value="v").ok and key
        with self.writing:
            self.newest = eventually(acknowledged, PATIENCE, "a write of the observer")
            return self.newest

    def results(self):
        """Returns the result and its details for each pair of route and column."""
        with self.row as row:
            row.prepare()
            self.mirror = row.keep(Observer(row.keep(harness.single(name="mirror"))))
            # Until the streams are open, clients reach only the member that the fault will hit.
            pin = row.keep(fault_tools.reject(self.group, row.endpoints[1:])) if row.size > 1 else None
            self.proxy = row.keep(Proxy(self.program, row.endpoints, self.group)).start()
            self.write_event()
            self.cells = [Cell(self, route, column) for route in ROUTES for column in COLUMNS]
            with concurrent.futures.ThreadPoolExecutor(len(self.cells) + 1) as threads:
                try:
                    writer = threads.submit(self._write_events)
                    results = [threads.submit(cell.result) for cell in self.cells]
                    self._direct(pin)
                finally:
                    self._enter(math.inf)
            writer.result()
            return {(cell.route, cell.column): result.result()
                    for cell, result in zip(self.cells, results)}

    def _write_events(self):
        while self.stage <= ENDED:
            self.write_event()
            time.sleep(0.2)

    def _direct(self, pin):
        row = self.row
        self._gather(BEGUN)
        if pin:
            pin.close()
        row.begin()
        self._enter(BEGUN)
        row.recover()
        # A new leader extends all leases by the election timeout.
        self.write_event()
        lease = row.observer.call("LeaseGrant", TTL=TTL + 1).ID
        eventually(lambda: row.observer.call("LeaseTimeToLive", ID=lease).TTL < 0, TTL + PATIENCE,
                   "the end of a lease", pause=0.25)
        self._gather(SETTLED)
        self._enter(SETTLED)
        self._gather(ENDED)
        row.end()
        self._enter(ENDED)
        self._gather(math.inf)

    def _gather(self, stage):
        eventually(lambda: all(cell.awaited >= stage for cell in self.cells), 10 * PATIENCE,
                   f"all cells before stage {stage}")

    def _enter(self, stage):
        with self.changed:
            self.stage = stage
            self.changed.notify_all()
