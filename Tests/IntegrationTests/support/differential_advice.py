"""The end of a sequence of the differential test (differential.py): the operator follows troubleshooting.md.

Advice must be current, must work the first time, and must cost only what it says. Anything else raises an
AssertionError."""

import copy
import re
import time

import corruption
import harness
import recovery
from differential_clients import Session

# The situations that the steps can cause, in the order in which troubleshooting.md resolves them.
SITUATIONS = ["no-login", "wrong-settings", "emptied", "moved", "removed", "other-data", "behind", "lost-quorum",
              "no-majority"]


def assert_recovered(operator, outcome, seconds):
    """Applies recovery.assert_recovered to members that agree, unless the alarm NOSPACE forbids writes."""
    view = next(view for view in outcome.views.values() if view.members)
    if not view.writes:
        return
    members = [copy.copy(each) for each in operator.listed()]
    for member in members:
        member.peer = member.listed_peer
    recovery.assert_recovered(
        [each for each in members if each.label in outcome.views], {key: "1" for key in view.keys if "writes" in key},
        down=[each for each in members if each.label not in outcome.views],
        learners=[each for each in members if each.role == "learner"],
        tls=operator.clients.credentials, user=view.password and ("root", view.password), seconds=seconds)


class Advice:
    """Follows the advice in a differential.Run. A situation counts once it has lasted for `steady_seconds`, and
    advice gets `more_seconds` beyond that to work."""

    def __init__(self, run, steady_seconds, more_seconds):
        self.run, self.operator = run, run.operator
        self.steady_seconds, self.more_seconds = steady_seconds, more_seconds
        # The names of the members with the situations whose advice has been followed.
        self.followed = []
        # What must remain, unless the advice says that it is lost: the members, and the View of each one's data.
        self.roles = {each.label: each.role for each in self.operator.listed()}
        self.kept = {each: each.held for each in self.operator.listed()
                     if each.held and (each.is_ours or each in self.operator.serving)}

    def follow(self):
        operator = self.operator
        if not any(corruption.paths(each, "wal") for each in operator.listed()):
            # No advice can help if the steps have deleted all data.
            return
        operator.tool = operator.ours
        print("# advice: start all members", file=operator.transcript)
        operator.start(*operator.listed())
        while complaint := self.next_complaint():
            machine, situation, reason = complaint
            print(f"# advice of {machine.label} for {situation}: {reason}", file=operator.transcript)
            self.followed.append((machine.label, situation))
            # Each command gets one attempt.
            operator.seconds = 0
            self.require(self.take(machine, situation, reason) is not False, "its command fails")
        self.check_cost()

    def require(self, condition, problem):
        followed = "".join(f" and the advice of {name} for {situation}" for name, situation in self.followed)
        assert condition, f"after starting all members{followed}, {problem}"

    def next_complaint(self):
        """Returns the member whose advice is next, with its situation and reason; None once our members serve."""
        deadline = time.monotonic() + 2 * self.steady_seconds + self.more_seconds
        previous = since = None
        while True:
            self.run.glance()
            waiting = {each: complaint for each, complaint in self.run.complaints().items()
                       if each.label in self.roles}
            if not waiting:
                return None
            first = next(((each, situation) for situation in SITUATIONS for each in waiting
                          if waiting[each][0] == situation), None)
            if first != previous:
                previous, since = first, time.monotonic()
            elif first and time.monotonic() - since > self.steady_seconds and self.is_acceptable(*first):
                return first[0], *waiting[first[0]]
            self.require(time.monotonic() < deadline,
                         "; ".join(f"{each.label} {self.run.problem(each)}" for each in waiting))

    def is_acceptable(self, machine, situation):
        """No advice is followed twice. Advice that loses data needs a cause in the steps, not in earlier advice."""
        earlier = {each for name, each in self.followed if name == machine.label}
        if situation in earlier:
            return False
        if situation in ("lost-quorum", "no-majority"):
            return self.is_quorum_lost() or self.is_left_out(machine) and not earlier
        if situation in ("other-data", "removed"):
            return (self.run.may_lose or machine.has_lost_data) and earlier <= {"emptied", "moved", "wrong-settings"}
        return True

    def is_quorum_lost(self):
        voters = [each for each in self.operator.listed() if each.role == "voter"]
        intact = [each for each in voters if not each.has_lost_data and each.peer == each.listed_peer
                  and (each.is_ours or each.alive())]
        return not self.has_service() and 2 * len(intact) <= len(voters) and self.run.has_mistake

    def is_left_out(self, machine):
        """Returns whether the peers serve as another cluster, as after a restore with a new token."""
        reason = self.operator.complaint(machine)[1]
        return self.run.has_mistake and self.has_service() and (not reason or "another cluster" in reason)

    def has_service(self):
        return any(each.role == "voter" for each in self.operator.serving)

    def take(self, machine, situation, reason):
        """Takes the step for the situation, with the command from the reason if there is one."""
        operator = self.operator
        if situation == "no-login":
            with open(path := f"{operator.folder}/password", "w") as file:
                file.write(Session(operator.clients, (operator.serving or [machine])[0]).current_password())
            machine.environment = {**machine.environment, "ETCD_JOIN_USER": "root", "ETCD_JOIN_PASSWORD_FILE": path}
            return operator.swap(machine)
        if situation in ("emptied", "wrong-settings"):
            operator.stop(machine)
            return operator.start(machine, state="existing")
        if situation == "moved":
            if self.has_service():
                return operator.ctl(*reason.partition("run etcdctl ")[2].split())
            machine.name = re.search(r"\bm\d+x*\b", reason)[0]
            return operator.swap(machine)
        if situation == "behind":
            if "never had the keys" in reason:
                self.kept.pop(machine, None)
            if command := re.search(r"etcdctl --endpoints=(\S+) (.*)", reason):
                leader = next((each for each in operator.running() if each.client == command[1]), None)
                return bool(leader) and operator.ctl(*command[2].split(), at=leader)
            return bool(leader := operator.leader()) and operator.swap(leader)
        if "start it with " in reason or self.has_service():
            return self.give_up_data(machine, situation, reason)
        return self.keep_only(machine if situation == "other-data" else max(operator.listed(), key=self.wal_end))

    def give_up_data(self, machine, situation, reason):
        """Loses only the writes that no other member has."""
        self.kept.pop(machine, None)
        if "start it with " in reason:
            self.operator.empty(machine)
            return self.operator.launch(machine, *reason.rpartition("start it with ")[2].split())
        if situation in ("other-data", "removed"):
            return self.recover(machine, "--from=peers")
        self.operator.empty(machine)
        machine.flags += ["--auto-promote-learners=false"] * (machine.role == "learner")
        return self.operator.start(machine, state="auto")

    def keep_only(self, source):
        """Loses the other members, and the writes that this member lacks."""
        for each in [machine for machine in self.operator.machines.values() if machine is not source]:
            self.operator.stop(each)
            self.kept.pop(each, None)
            each.role = None
        self.roles, self.operator.may_lose = {source.label: "voter"}, True
        return self.recover(source)

    def wal_end(self, machine):
        """Stops the member, and returns the term and the index by which restore.md chooses the newest data."""
        self.operator.stop(machine)
        output = self.operator.run(harness.OURS, "check", f"--data-dir={machine.data_dir}").stdout
        end = re.search(r"to (\d+), last term (\d+)", output)
        return (int(end[2]), int(end[1])) if end else (0, bool(machine.held))

    def recover(self, machine, *flags):
        self.operator.stop(machine)
        result = self.operator.run(harness.OURS, "recover", f"--data-dir={machine.data_dir}", *flags)
        self.operator.start(machine)
        return result.returncode == 0

    def check_cost(self):
        # A member that rejoins is a learner for a while, and a learner may lag.
        deadline = time.monotonic() + self.more_seconds
        while costs := self.costs(outcome := self.run.glance()):
            self.require(time.monotonic() < deadline, "; ".join(costs))
        if outcome.roles:
            assert_recovered(self.operator, outcome, self.more_seconds)

    def costs(self, outcome):
        """Returns what is lost or wrong, although no advice has said so."""
        found = sorted(outcome.faults | (outcome.missed - self.operator.mishaps))
        machines = [self.operator.machines[name] for name in self.roles]
        views = {each: outcome.views[each.label] for each in machines if each.label in outcome.views}
        found += [f"{each.label} does not serve" for each in machines
                  if each not in views and (each.is_ours or each in self.kept or len(machines) == 1)]
        for machine, view in views.items():
            if kept := self.kept.get(machine):
                lost = {self.run.changes[key] for key in kept.keys.keys() - view.keys.keys()}
                found += [f"{machine.label} has lost {change}" for change in sorted(lost)]
                found += [f"{machine.label} has another password"] * (self.password(kept) != view.password)
        # Members of etcd may serve different keys, and so may machines that have left the cluster.
        if outcome.roles != self.roles and (outcome.roles or all(
                each.is_ours and each in machines for each in self.operator.serving)):
            found.append(f"the members are {outcome.roles or 'in disagreement'} instead of {self.roles}")
        return found

    def password(self, kept):
        """Returns the password that a member with this View must have. It may have caught up with a newer one."""
        return max(self.kept.values(), key=lambda view: (kept.keys.keys() <= view.keys.keys(), len(view.keys))).password
