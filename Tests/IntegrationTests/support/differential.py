"""The same operations on etcd alone, and with our program in the place of some members: nobody may be worse off.

    differential.py --seconds 3600             searches, with all releases of etcd that releases.py finds
    differential.py --etcd 3.5 --first 17      begins with this seed and this release
    differential.py --etcd 3.5 --steps "bootstrap m0 m1 m2; swap m0 to=ours"

A step is a method of differential_steps.Operator. After each one, the clients look at every member. The run with
etcd comes first, and the run with our program gets ample time for whatever etcd has achieved."""

import argparse
import collections
import concurrent.futures
import dataclasses
import itertools
import multiprocessing
import os
import random
import re
import shutil
import sys
import tempfile
import time
import traceback

import diagnosis
import harness
import releases
from differential_advice import Advice, assert_recovered
from differential_clients import Session
from differential_steps import Operator, parse

# How long etcd gets for a command, and to serve. It changes no members in the first five seconds of a connection.
ETCD_SECONDS = 9
# How long the members get to show that they serve although too few of them run.
MINORITY_SECONDS = 2
OUR_SECONDS = 20
PROGRAMS = ["etcd", "ours"]
AUTH_CHANGE = "the last change of the credentials"
# The steps after which acknowledged writes may be missing.
DESTRUCTIVE = {"empty", "rollback", "restore", "roll", "force"}
# The situations in which a member may refuse what etcd does, each with the steps of which one must be among
# Run.causes. "Starts that are refused or wait" in differences.md has their reasons.
REFUSALS = {
    "other-data": DESTRUCTIVE,
    "lost-quorum": {"empty", "rollback"},
    "emptied": {"empty"},
    "moved": {"move"},
}


@dataclasses.dataclass
class Outcome:
    """The state after a step. Acknowledged changes are named as in "the writes of step 3"."""
    succeeded: bool
    # By the name of each member that serves: its view, and the acknowledged changes of which it lacks any.
    views: dict
    lost: dict
    # The changes of steps before and after which the members agreed, unless a rolling restore was meant to undo
    # them. Which members have the other changes depends on chance.
    agreed: set
    # The role of each member; None unless those that serve agree on the members and on the keys.
    roles: dict | None
    # What the applications have missed although no key has been lost meanwhile, and Operator.mishaps.
    missed: set
    # What is wrong with our program, whatever etcd does.
    faults: set

    def shortcomings(self, other, may_lose):
        """Returns in which ways this outcome is worse than the other one."""
        found = ["the command fails"] * (other.succeeded and not self.succeeded)
        found += [f"{name} does not serve" for name in other.views.keys() - self.views.keys()]
        for name, view in self.views.items():
            if not view.writes and name in other.views and other.views[name].writes:
                found.append(f"{name} takes no writes")
            lost = self.lost[name] - other.lost.get(name, set().union(*other.lost.values()))
            if may_lose:
                # Each part of a split cluster gets keep-alives only by chance.
                lost = {each for each in lost & other.agreed if other.roles or other.views and "lease" not in each}
            if lost:
                found.append(f"{name} lacks {', '.join(sorted(lost))}")
        # Learners list no members, so they alone show no disagreement.
        if other.roles is not None and self.roles is None and any(view.members for view in self.views.values()):
            found.append("the members disagree")
        elif other.roles and self.roles not in (None, other.roles) and self.succeeded == other.succeeded:
            found.append(f"the members are {self.roles} instead of {other.roles}")
        return found + sorted(self.missed - other.missed if other.roles or not may_lose else ())


class Run:
    """One execution of a sequence. The logs of the members and the file `commands` remain in the folder."""

    def __init__(self, folder, etcd, has_ours):
        os.makedirs(folder)
        self.operator, self.steps = Operator(folder, etcd, has_ours), []
        # The name of the change of each acknowledged key; the keys that a member has lacked; Outcome.agreed.
        self.changes, self.gone, self.agreed, self.is_split = {}, set(), {AUTH_CHANGE}, False
        # The names of the steps that can still explain a refusal, and the applications that have lost a lease.
        self.causes, self.without_lease = set(), []
        # A linearizable read that has lacked a write remains a fault, even if the next read has the write.
        self.stale_reads = set()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.operator.close()
        for machine in self.operator.machines.values():
            for path in (machine.data_dir, machine.data_dir + ".old"):
                shutil.rmtree(path, ignore_errors=True)

    @property
    def may_lose(self):
        return self.operator.may_lose

    @property
    def has_mistake(self):
        return bool(self.causes & {*DESTRUCTIVE, "move"}) or any("with_data" in step.options for step in self.steps)

    @property
    def stays_forced(self):
        return any("stays" in step.options for step in self.steps)

    def take(self, step, seconds, wanted=None):
        """Returns the outcome once the cluster has settled, and is no worse than the `wanted` one."""
        self.steps.append(step)
        self.causes.add(step.name)
        # The initial corruption check of etcd waits for each peer that is starting, and a new member of 3.5 may
        # miss its first election.
        seconds *= 3 if "checks" in self.steps[0].options or step.name == "add" else 1
        self.operator.seconds = OUR_SECONDS + seconds if wanted and wanted.succeeded else seconds
        discarded = self.discarded_by(step)
        self.agreed = self.agreed - discarded | ({AUTH_CHANGE} if step.name in ("auth", "passwd") else set())
        outcome = self.settle(self.operator.take(step), seconds, wanted)
        # A mistake is over once all machines serve the same data, or have been restored from the same backup.
        # A rolling restore may have no effect on members of etcd, which take the old data from their peers again.
        everyone = set(self.operator.machines)
        is_undone = any(not self.operator.machines[name].is_ours and discarded - lost
                        for name, lost in outcome.lost.items())
        is_restored = step.name in ("restore", "roll") and set(step.members) == everyone and not is_undone
        if (is_restored or outcome.roles and set(outcome.views) == everyone) and not self.stays_forced:
            self.causes -= DESTRUCTIVE
        return outcome

    def discarded_by(self, step):
        """Returns the changes that a rolling restore is meant to undo: those that are not in its backup."""
        if step.name != "roll" or not (backup := self.operator.backed_up):
            return set()
        changes = {change for key, change in self.changes.items() if key not in backup.keys}
        return changes if backup.password == self.operator.password else changes | {AUTH_CHANGE}

    def glance(self):
        """Returns the present outcome. Unlike `settle`, it leaves what the applications have missed as it is."""
        self.operator.sleep(0.3)
        gone = set(self.gone)
        outcome = self.look(True, gone)
        if self.may_lose and (self.gone != gone or not outcome.roles):
            for application in self.operator.clients.applications:
                application.must_list.set()
                application.leases = [] if application.home else application.leases
        return outcome

    def settle(self, succeeded, seconds, wanted=None):
        operator, began, gone = self.operator, time.monotonic(), set(self.gone)
        while True:
            # A member that has only just started may still exit.
            operator.sleep(0.3)
            outcome, waited = self.look(succeeded, gone), time.monotonic() - began
            if outcome.roles and any(operator.remove_abandoned(view.members or {}) for view in outcome.views.values()):
                continue
            expected = [each for each in operator.machines.values()
                        if each.alive() or each.should_run and operator.is_supervised and each.restarts < 3]
            voters = [each for each in operator.listed() if each.role == "voter"]
            has_quorum = 2 * sum(each in expected for each in voters) > len(voters)
            awaits_events = any("events" in each for each in outcome.missed)
            is_whole = (outcome.roles or self.is_split) and not awaits_events and all(
                each.label in outcome.views or operator.complaint(each)[0] == "behind" for each in expected)
            is_final = not expected or is_whole or waited > (seconds if has_quorum else MINORITY_SECONDS)
            worse = wanted and (outcome.faults or succeeded and outcome.shortcomings(wanted, self.may_lose))
            # Waiting does not bring back what all members have lost. A learner may only lag.
            is_lasting = worse and outcome.roles and operator.serving == expected == voters and any(
                re.search("lacks .*the writes|has lost a lease", each) for each in worse)
            if is_lasting or is_final and not (worse and waited < seconds + (0 if self.refusal() else OUR_SECONDS)):
                break
        self.is_split = bool(outcome.views) and not outcome.roles
        for application in operator.clients.applications:
            is_cut_off = application.home and application.home not in operator.serving
            if self.gone != gone or outcome.missed or self.may_lose and (is_cut_off or self.is_split):
                application.must_list.set()
            # The two runs take different times, so a lease is given up if its client stays without a member.
            if is_cut_off or application.home and application in self.without_lease:
                application.leases = []
        serving = ", ".join(f"{name} lacking {sorted(lost)}" if lost else name for name, lost in outcome.lost.items())
        print(f"#   after {waited:.1f} s, these serve: {serving}", file=operator.transcript)
        for each in expected:
            if each not in operator.serving:
                print(f"#   {each.label}: {self.problem(each)}", file=operator.transcript)
        for each in sorted(outcome.missed):
            print(f"#   {each}", file=operator.transcript)
        for name, view in outcome.views.items() if self.is_split else ():
            print(f"#   {name} has {len(view.keys)} keys, {view.digests}, {view.members}", file=operator.transcript)
        return outcome

    def look(self, succeeded, gone):
        """`gone` has the keys that some member lacked before this step."""
        operator, clients = self.operator, self.operator.clients
        step = f" of step {len(self.steps)}"
        keys, views = clients.look(grants=f"the lease{step}" not in self.changes.values())
        for key in keys:
            self.changes.setdefault(key, f"the {key.split('/')[1]}{step}")
        operator.serving = [operator.machines[name] for name in views]
        lost = {name: {self.changes[key] for key in keys if key not in view.keys} for name, view in views.items()}
        for name, view in views.items():
            operator.machines[name].held, operator.machines[name].has_lost_data = view, False
            self.gone.update(set(keys) - set(view.keys))
            lost[name] |= {AUTH_CHANGE} if view.password != operator.password else set()
        lists = [view.members for view in views.values() if view.members]
        roles = None
        if lists and all(view.agrees_with(other) for view, other in itertools.combinations(views.values(), 2)):
            for machine in operator.machines.values():
                machine.listed_peer = next((url for url in machine.peers if url in lists[0]), None)
                machine.id, is_learner = lists[0].get(machine.listed_peer, (None, None))
                machine.role = machine.id and ("learner" if is_learner else "voter")
            roles = {machine.label: machine.role for machine in operator.listed()}
        missed = self.missed(views, set(keys), gone) if roles else set()
        # Until the peers notice, they accept writes beside a member that is forced or restored.
        is_uncertain = self.steps[-1].name in ("force", "roll") or self.stays_forced
        if roles and not self.is_split and not is_uncertain:
            self.agreed |= {change for change in self.changes.values() if change.endswith(step)}
        return Outcome(succeeded, views, lost, set(self.agreed), roles, missed | operator.mishaps,
                       self.faults(views, lost, roles))

    def missed(self, views, keys, gone):
        """Returns what the applications that have a serving voter have missed."""
        clients, found = self.operator.clients, set()
        voters = [each for each in self.operator.serving if views[each.label].members]
        applications = [each for each in clients.applications if each.home in (None, *voters)]
        session = Session(clients, voters[0])
        self.without_lease = [each for each in applications if each.lost_leases(session)]
        if self.gone != gone and self.may_lose:
            return found
        deadline, due = time.monotonic() + 1, {key for key in keys if "v2" not in key} - self.gone
        for application in applications:
            while (unseen := due - application.watched) and time.monotonic() < deadline:
                time.sleep(0.05)
            if unseen:
                found.add(f"{application.title} has missed events")
            # The leases of the roaming application have keys, so `lost` covers them after a destructive step.
            if application in self.without_lease and (application.home or not self.may_lose):
                found.add(f"{application.title} has lost a lease")
        return found

    def faults(self, views, lost, roles):
        """Returns Outcome.faults. A comparison would miss them in the steps in which etcd fails, too."""
        operator, found = self.operator, set(self.operator.crashes)
        for machine in (each for each in operator.listed() if each.is_ours and not self.may_lose):
            if (name := machine.label) in views:
                found |= {f"{name} lacks {each}" for each in lost[name] if "lease" not in each and each != AUTH_CHANGE}
                if views[name].members:
                    self.stale_reads |= {f"{name} lacks {each}" for each in lost[name] if "writes" in each}
                if views[name].members and not roles:
                    found.add("the members disagree")
            elif (roles and machine.should_run and machine.peer == machine.listed_peer
                  and not operator.complaint(machine)[0]):
                found.add(f"{name} {self.problem(machine)}")
        return found | self.stale_reads

    def problem(self, machine):
        """Describes a member that does not serve."""
        if situation := self.operator.complaint(machine)[0]:
            return f"names the situation {situation}"
        problem = self.operator.clients.problems.get(machine.label) if machine.alive() else "it has exited"
        return f"does not serve, and names no situation ({problem})"

    def complaints(self):
        """Returns the present situation and its reason for each member of ours that should serve, but does not."""
        return {each: self.operator.complaint(each) for each in self.operator.machines.values()
                if each.is_ours and each.should_run and each not in self.operator.serving}

    def refusal(self):
        """Returns the situation that a member names for not serving, if the steps so far permit it."""
        named = {situation for situation, _ in self.complaints().values()}
        return next((situation for situation, causes in REFUSALS.items()
                     if situation in named and causes & self.causes), None)

    def excused(self):
        """Returns the shortcomings that a refusal explains. While a quorum serves, it explains no other member."""
        operator = self.operator
        idle = [each for each, (situation, _) in self.complaints().items() if situation]
        idle += [each for each in operator.machines.values() if not each.is_ours]
        if any(each.role == "voter" for each in operator.serving):
            return {f"{each.label} does not serve" for each in idle}
        return {"the command fails", *(f"{name} does not serve" for name in operator.machines)}

    def assert_diagnosed(self, outcome):
        """Asserts that `diagnose` does not contradict the outcome, unless the cluster has changed meanwhile."""
        operator, views = self.operator, outcome.views
        voters = [view for view in views.values() if view.members]
        machines = dict.fromkeys([*operator.serving, *operator.listed()]) or operator.machines.values()
        password = voters[0].password if voters else operator.password
        words = ["--endpoints", ",".join(each.client for each in machines), *operator.tls,
                 *[f"--user=root:{password}"] * bool(password)]
        is_whole = all(each.label in views for each in machines) and all(view.writes for view in voters)
        wrong = diagnosis.contradictions(
            words, [each.name for each in operator.serving if outcome.roles and views[each.label].members],
            has_quorum=bool(voters), agree=bool(outcome.roles), is_whole=is_whole)
        if wrong:
            later = self.glance()
            assert (later.views.keys(), later.roles) != (views.keys(), outcome.roles), "; ".join(wrong)

    def finish(self, outcome):
        """Checks `diagnose`, follows the advice of the members that wait, and asserts that the cluster has then
        recovered. An earlier check would give our program more time between two steps than etcd had."""
        self.assert_diagnosed(outcome)
        if any(each.role for each in self.complaints()) or self.refusal():
            Advice(self, ETCD_SECONDS, OUR_SECONDS).follow()
        elif outcome.roles:
            assert_recovered(self.operator, outcome, OUR_SECONDS)


def draw(seed, operator):
    """Yields the steps of a seed. They follow the state of the run with etcd, as a person would."""
    chance = random.Random(seed)

    def maybe(*options, share=0.3):
        return " ".join(option for option in options if chance.random() < share)

    def some(machines, at_least=1):
        labels = [machine.label for machine in machines]
        count = chance.choice([at_least, len(labels), chance.randint(min(at_least, len(labels)), len(labels))])
        return " ".join(sorted(chance.sample(labels, min(count, len(labels)))))

    def starts(labels, state=""):
        """Returns steps that start the members all at once, or one before the rest."""
        first, *rest = chance.sample(labels.split(), len(labels.split()))
        return [f"start {each} {state}" for each in ([first, " ".join(rest)] if rest and maybe("x") else [labels])]

    def swap(labels):
        return f"swap {labels} to={'etcd' if operator.machines[labels.split()[0]].program == 'ours' else 'ours'}"

    def move():
        listed = operator.listed() or list(operator.machines.values())
        one, group, everyone = chance.choice(listed).label, some(listed), some(listed, len(listed))
        new, program = f"m{len(operator.machines)}", chance.choice([each.program for each in listed] * 3 + PROGRAMS)
        state = maybe("state=existing", share=0.5)
        outage = [f"stop {everyone} {maybe('kill')}"] if maybe("x", share=0.5) else []
        add = f"program={program} {maybe('learner')} {maybe('later', share=0.15)}"
        restore = f"{maybe('token=new', 'bump')} {maybe(f'database={one}', share=0.2)}"
        backup = [f"backup {one}"] * (not os.path.exists(operator.backup_file))
        stopped = [each for each in listed if not each.alive()]
        learners = [each for each in listed if each.role == "learner"]
        choices = [
            (4, [f"{swap(group)} {maybe('kill')}"]),
            (2, [swap(each) for each in group.split()[:3]]),
            (2, [f"stop {group} {maybe('kill', share=0.5)}"]),
            (len(stopped) * (3 if operator.serving else 15), [f"start {some(stopped or listed)} {state}"]),
            (1, [f"stop {group} kill", *starts(group)]),
            (1, [f"tear {group} {maybe('garbage', share=0.5)}", *starts(group)]),
            (2, [*outage, f"empty {group}", *starts(everyone, state)]),
            (1, [f"empty {group} keep", *starts(group, state), f"rollback {group}", *starts(group)]),
            (2, [f"copy {everyone}", chance.choice(["compact", f"transfer {one}", f"add {new} {add}", "auth"]),
                 *outage, f"rollback {group}", *starts(everyone)]),
            (2, [*backup, f"restore {everyone} {restore}", *starts(everyone)]),
            (1, [*backup, *outage, f"restore {group} {restore}", *[f"empty {one}"] * (one not in group),
                 *starts(everyone)]),
            (1, [*backup, *outage, f"restore {one} alone {restore}", f"start {one}"]),
            (1, [*backup, *[f"roll {everyone}"] * chance.choice([1, 2])]),
            # etcd cannot force a learner, and so does not remove the other members.
            (2, [*([f"stop {everyone}"] if operator.machines[one] in learners else outage),
                 f"force {one} {maybe('stays')}"]),
        ]
        if operator.serving:
            unlisted = [each.label for each in operator.machines.values() if not each.role]
            choices += [
                (2, [f"add {new} {add}"]),
                (4 * bool(unlisted), [f"add {chance.choice(unlisted or [new])} {add} {maybe('with_data', share=0.1)}"]),
                (2 * bool(unlisted), [f"start {' '.join(unlisted)}"]),
                (2, [f"overlap {one} to={program} {maybe('kill')}"]),
                (2, [f"reboot {(operator.leader() or chance.choice(listed)).label}"]),
                (1, [f"remove {one}"]),
                (1, [f"remove {one}", f"add {one} {add}"]),
                (3 * bool(learners), [f"promote {chance.choice(learners or listed).label}"]),
                (2, [f"move {one} {chance.choice(['update=before', 'update=after', ''])} {maybe('rename')}"]),
                (2, [chance.choice([f"transfer {one}", f"pause {one}", f"backup {one}"])]),
                (1, ["compact", f"defrag {group}"]),
                (3 * ("snapshots" in options), [f"stop {one}", "burst", f"start {one}"]),
                (2, [chance.choice(["passwd", "passwd", "auth off"]) if operator.password else "auth"]),
                (3 * ("quota" in options), ["fill" if "fill" not in done or "free" in done else "free"]),
            ]
        weights, moves = zip(*choices)
        return chance.choices(moves, weights)[0]

    labels = [f"m{number}" for number in range(chance.choice([1, 3, 3, 3, 3, 5]))]
    ours = chance.choice([[], [], labels, labels, chance.sample(labels, (len(labels) + 1) // 2)])
    options = " ".join([maybe("tls", "quota", "supervisor"), maybe("jwt", "v2", "snapshots", share=0.5),
                        maybe("checks", share=0.1)])
    initial, done, count = labels[:1] if maybe("grown") else labels, [], chance.randint(5, 8)
    promotes = chance.random() < 0.5
    yield from parse(f"bootstrap {' '.join(initial)} {'ours=' * bool(ours)}{','.join(sorted(ours))} {options}")
    for label in labels[len(initial):]:
        line = f"add {label} program={'ours' if label in ours else 'etcd'}"
        yield from parse(f"{line} learner; promote {label}" if promotes else line)
    for line in filter(maybe, ["auth", f"add m{len(labels)} learner program={chance.choice(PROGRAMS)}"]):
        yield from parse(line)
    while len(done) < count or done[-1] != "swap":
        is_due = len(done) >= count or not ours and len(done) >= count // 2 and "swap" not in done
        for line in [swap(some(operator.running() or list(operator.machines.values())))] if is_due else move():
            voters = [each for each in operator.serving if each.role == "voter"]
            leader = chance.choice(voters) if voters and maybe("x") else operator.leader()
            yield from parse(f"{line} {f'leader={leader.label}' if leader else ''} {maybe('tool=ours', share=0.5)}")
            done.append(line.split()[0])


def run_etcd(folder, etcd, steps, seconds=ETCD_SECONDS):
    """Returns the steps with their outcomes. `steps` may be a seed."""
    with Run(folder, etcd, has_ours=False) as run:
        drawn = draw(steps, run.operator) if isinstance(steps, int) else steps
        return [(step, run.take(step, seconds)) for step in drawn]


def run_ours(folder, etcd, record, seconds=ETCD_SECONDS):
    """Returns the verdict, its reason, and the steps up to it. A run ends when it has diverged from etcd's."""
    verdict = "same", ""
    with Run(folder, etcd, has_ours=True) as run:
        for step, theirs in record:
            ours = run.take(step, seconds, theirs)
            if ours.faults:
                return "faulty", "; ".join(sorted(ours.faults)), run.steps
            if worse := ours.shortcomings(theirs, run.may_lose):
                if not (situation := run.refusal()) or set(worse) - run.excused():
                    return "worse", "; ".join(worse), run.steps
                verdict = "refused", situation
                break
            if better := "; ".join(theirs.shortcomings(ours, run.may_lose)):
                verdict = "better", f"with etcd, {better}"
                if ours.succeeded != theirs.succeeded:
                    break
        try:
            run.finish(ours)
        except AssertionError as error:
            verdict = "faulty", str(error).partition("\n")[0]
        return *verdict, run.steps


def examine(folder, etcd, steps, shrinks=True):
    """Compares the runs of a sequence or a seed. A worse outcome counts if it recurs in two more runs of both.
    One recurrence is enough if etcd has done equally well in all three runs, so that chance is no excuse."""
    numbers, records = itertools.count(1), []

    def compare(steps):
        place = f"{folder}/{next(numbers)}"
        records.append(run_etcd(f"{place}/etcd", etcd, steps))
        return *run_ours(f"{place}/ours", etcd, records[-1]), place
    verdict, reason, steps, place = compare(steps)
    if verdict == "worse":
        repeated = [compare(steps) for _ in range(2)]
        first, *later = (record[len(steps) - 1][1] for record in records)
        is_steady = not any(each.shortcomings(first, may_lose=True) for each in later)
        if faulty := [each for each in repeated if each[0] == "faulty"]:
            verdict, reason, steps, place = faulty[0]
        elif sum(each[0] == "worse" for each in repeated) < (1 if is_steady else 2):
            return "unconfirmed", reason, steps, place
    if shrinks and verdict in ("worse", "faulty"):
        # Each earlier step is left out once, from the last to the first. Another failure must not replace this one.
        for index in range(len(steps) - 2, 0, -1):
            shorter = index < len(steps) - 1 and compare(steps[:index] + steps[index + 1:])
            if shorter and kind(*shorter[:2]) == kind(verdict, reason):
                verdict, reason, steps, place = shorter
    return verdict, reason, steps, place


def kind(verdict, reason):
    """Returns a verdict and its reason without numbers and details."""
    return verdict, {re.sub(r"\d+| ?[(:,].*", "", part) for part in reason.split("; ")}


def search(etcds, seeds, deadline, shrinks, logs):
    """Runs the seeds of one process. Prints and returns the verdicts, and keeps the logs unless a verdict is "same"."""
    verdicts = []
    for seed in itertools.takewhile(lambda _: time.time() < deadline, seeds):
        etcd = etcds[seed % len(etcds)] if isinstance(seed, int) else etcds[0]
        name = seed if isinstance(seed, int) else "given"
        folder = tempfile.mkdtemp(prefix=f"{name}-", dir=logs)
        try:
            verdict, reason, steps, place = examine(folder, etcd, seed, shrinks)
        except Exception:
            verdict, reason, steps, place = "broken", traceback.format_exc(), [], folder
        verdicts.append((etcd.name, verdict))
        print(f'seed {name}: {verdict} {reason}\n  --etcd {etcd} --steps "{"; ".join(map(str, steps))}"',
              *[f"\n  commands and logs: {place}"] * (verdict != "same"), flush=True)
        if verdict == "same":
            shutil.rmtree(folder)
    return verdicts


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--etcd", nargs="+", default=[each.name for each in releases.GO if each.available])
    parser.add_argument("--first", type=int, default=harness.SEED, help="the first seed")
    parser.add_argument("--seeds", type=int, default=10**6)
    parser.add_argument("--seconds", type=int, default=600, help="no sequence begins later")
    parser.add_argument("--workers", type=int, default=4 * os.cpu_count())
    parser.add_argument("--steps", help="a sequence to run instead of a search")
    parser.add_argument("--no-shrinking", action="store_true")
    parser.add_argument("--logs", default=tempfile.gettempdir(), help="the folder for the logs of failures")
    options = parser.parse_args()
    etcds = [release for release in releases.GO if release.name in options.etcd]
    seeds = range(options.first, options.first + options.seeds)
    shares = [seeds[number::options.workers] for number in range(options.workers)]
    if options.steps:
        shares = [[parse(options.steps)]]
    # gRPC does not survive a fork.
    with concurrent.futures.ProcessPoolExecutor(len(shares), multiprocessing.get_context("spawn")) as pool:
        futures = [pool.submit(search, etcds, share, time.time() + options.seconds, not options.no_shrinking,
                               options.logs) for share in shares]
        counts = collections.Counter(verdict for future in futures for verdict in future.result())
    for etcd in etcds:
        print(f"etcd {etcd}:", ", ".join(f"{counts[etcd.name, verdict]} {verdict}" for verdict in (
            "better", "same", "refused", "unconfirmed", "worse", "faulty", "broken")))
    sys.exit(any(verdict in ("worse", "faulty", "broken") for _, verdict in counts))


if __name__ == "__main__":
    main()
