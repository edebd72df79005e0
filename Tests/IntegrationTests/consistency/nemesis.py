"""The faults of one round. They run on the main thread, because they start members."""

import collections
import contextlib
import random
import time

import fault_tools
import harness


def prepare(member):
    """Members of etcd run without the v2 API."""
    member.has_v2 = False
    return member


def snapshots(*members):
    return sum(member.log().count("received and saved database snapshot") for member in members)


class Nemesis:
    def __init__(self, cluster, workload, seed):
        self.cluster, self.workload = cluster, workload
        self.random = random.Random(seed)
        self.counts = collections.Counter({"received snapshot": -snapshots(*cluster.members)})
        # The term of the leader that was found last.
        self.term = 0
        self.until, self.call = workload.until, workload.call

    def faults(self):
        """Returns every fault by name. Each is a function of the leader and the two followers."""
        return {
            "isolate the leader": lambda leader, *_: self.partition(leader),
            "isolate a follower": lambda _, follower, __: self.partition(follower),
            "drop packets to the leader": lambda leader, *_: self.partition(leader, outgoing=False),
            "drop packets from the leader": lambda leader, *_: self.partition(leader, incoming=False),
            "cut one link of the leader": lambda leader, follower, _: self.partition(
                follower, peers=[leader]),
            "stop the leader": lambda leader, *_: self.suffer(self.stopped(leader), leader),
            "stop a follower": lambda _, follower, __: self.suffer(self.stopped(follower), follower),
            "kill the leader": lambda leader, *_: self.suffer(self.killed(leader), leader),
            "kill a follower": lambda _, follower, __: self.suffer(self.killed(follower), follower),
            "kill all": lambda *members: self.suffer(self.killed(*members), *members),
            "kill during a partition": self.kill_during_partition,
            "transfer the leadership": self.transfer,
            "defragment": self.defragment,
            "replace a member": self.replace,
        }

    def run(self):
        """Injects every fault once, in a random order. After each, every member must serve again."""
        faults = self.faults()
        self.recover()
        for name in self.random.sample(list(faults), len(faults)):
            leader = self.leader()
            followers = self.random.sample([each for each in self.cluster.members if each is not leader], 2)
            print(f"{time.monotonic():.3f} {name}: leader {leader.name}, "
                  f"followers {followers[0].name} and {followers[1].name}", flush=True)
            faults[name](leader, *followers)
            self.recover()
            self.counts[name] += 1
        self.counts["received snapshot"] += snapshots(*self.cluster.members)

    def recover(self):
        for member in self.cluster.members:
            assert member.alive(), f"{member.name} has ended with {member.process.returncode}"
            self.workload.write_through(member)
        self.linger(1)

    def linger(self, seconds):
        time.sleep(self.random.uniform(0, seconds))

    def status(self, member):
        return self.until(lambda: self.call(member, "Status").response, f"the status of {member.name}")

    def leader(self):
        def find():
            statuses = {member: self.status(member) for member in self.cluster.members}
            member = max(statuses, key=lambda each: (
                statuses[each].raftTerm, statuses[each].leader == statuses[each].header.member_id))
            self.term = statuses[member].raftTerm
            return statuses[member].leader == statuses[member].header.member_id and member
        return self.until(find, "a leader")

    # Faults of processes and links

    def suffer(self, fault, *victims):
        """Keeps a fault until the other members have made progress, and often until leases expire."""
        with fault:
            for member in self.cluster.members:
                if member not in victims:
                    self.workload.write_through(member)
            self.linger(4)

    def partition(self, member, **which):
        """Fails if the firewall has no effect."""
        @contextlib.contextmanager
        def noticed():
            with self.cut(member, **which):
                yield
                self.until(lambda: not (now := self.status(member)).leader or now.raftTerm > self.term,
                           f"the loss of the leader on {member.name}")
        self.suffer(noticed(), member)

    def cut(self, member, **which):
        return contextlib.closing(fault_tools.partition(member, self.cluster, **which))

    @contextlib.contextmanager
    def stopped(self, member):
        member.pause()
        yield
        member.resume()

    @contextlib.contextmanager
    def killed(self, *members):
        for member in members:
            assert member.alive(), f"{member.name} has ended with {member.process.returncode}"
            member.process.kill()
        for member in members:
            member.wait_exit()
        yield
        for member in members:
            member.start()

    def kill_during_partition(self, leader, follower, _):
        """The old leader returns with entries of its own, when the only other member with the
        newest entries has just restarted."""
        with self.cut(leader):
            self.workload.write_through(follower)
            with self.killed(follower, *self.random.choice([[], [leader]])):
                self.linger(1)

    def transfer(self, *members):
        for member in (members[1], members[2], members[0]):
            number = self.status(member).header.member_id
            self.until(lambda: self.call(self.leader(), "MoveLeader", targetID=number).ok,
                       f"the transfer to {member.name}")
            self.linger(0.5)

    def defragment(self, *members):
        for member in members:
            self.until(lambda: self.call(member, "Defragment", timeout=30).ok,
                       f"the defragmentation of {member.name}")

    # Changes of members

    def replace(self, *members):
        """The cluster has two or four voters in between."""
        steps = [self.add, lambda: self.remove(self.random.choice(members[:2]))]
        for step in self.random.sample(steps, 2):
            step()

    def change(self, is_done, method, **fields):
        """Retries a request until every member lists its effect. `is_done` receives the listed members by their peer
        URLs, and this method returns them."""
        def listed(member):
            answer = self.call(member, "MemberList")
            return answer.ok and {each.peerURLs[0]: each for each in answer.members}

        def attempt():
            lists = [listed(member) for member in voters]
            if not any(each and is_done(each) for each in lists):
                self.call(self.random.choice(voters), method, **fields)
            return all(each and is_done(each) for each in lists) and lists[0]
        voters = [each for each in self.cluster.members
                  if self.status(each).header.member_id != fields.get("ID")]
        result = self.until(attempt, method)
        self.counts[method] += 1
        return result

    def remove(self, member):
        self.change(lambda listed: member.peer not in listed, "MemberRemove",
                    ID=self.status(member).header.member_id)
        self.cluster.members.remove(member)
        self.counts["received snapshot"] += snapshots(member)
        member.close()

    def add(self):
        """Adds a learner, kills it while it catches up, and promotes it."""
        member = fault_tools.grouped(prepare(harness.Member(
            f"infra{self.random.randrange(1 << 24):06x}", flags=self.cluster.flags)))
        member.state = "existing"
        member.initial_cluster = ",".join(
            f"{each.name}={each.peer}" for each in [*self.cluster.members, member])
        try:
            listed = self.change(lambda listed: member.peer in listed, "MemberAdd",
                                 peerURLs=[member.peer], isLearner=True)
        except BaseException:
            member.close()
            raise
        self.cluster.members.append(member.start())
        self.linger(1.5)
        with self.killed(member):
            pass
        self.change(lambda listed: not listed[member.peer].isLearner, "MemberPromote",
                    ID=listed[member.peer].ID)
