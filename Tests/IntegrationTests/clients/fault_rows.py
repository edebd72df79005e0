"""The rows of the table of faults. Each is a cluster, and a fault of its first endpoint."""

import contextlib

import fault_tools
import harness
from fault_tools import CHEAP_PASSWORDS, PASSWORD, PATIENCE, Nginx, Observer, cluster_of
from harness import eventually


class Row(contextlib.ExitStack):
    """A cluster with a fault. Closing the row closes everything that it has started."""

    size = 1
    flags = ()
    has_users = False
    # Whether the first endpoint is the leader, in a cluster of three.
    hits_leader = False
    # The number of distinct watches that each route adds when the fault begins.
    crowd = 0
    # The commands that must end with an error; all others must continue.
    ending = ()
    # The password of the user `app`. The rivals for locks and elections are root.
    password = PASSWORD

    def __init__(self, directory):
        super().__init__()
        self.directory = directory

    def keep(self, thing):
        self.callback(thing.close)
        return thing

    def prepare(self):
        """Starts the cluster. Sets `endpoints`, and `serving`, an endpoint that survives the fault."""
        self.cluster = self.enter_context(cluster_of(self.size, [*CHEAP_PASSWORDS, *self.flags]))
        leader = self.cluster.leader()
        members = sorted(self.cluster.members, key=lambda each: (each is leader) != self.hits_leader)
        self.victim = members[0]
        self.endpoints = [member.client for member in members]
        self.serving = self.endpoints[-1]
        self.observer = self.keep(Observer(members[-1]))
        if self.has_users:
            self.observer.enable_users("app")

    def begin(self):
        """Injects the fault."""

    def recover(self):
        """Runs the step that directly follows the fault, once the cells have started their commands."""

    def end(self):
        """Removes the fault."""


class Restart(Row):
    """The only member restarts, which invalidates all tokens."""

    has_users = True

    def begin(self):
        self.victim.terminate()

    def recover(self):
        self.victim.start()


class Kill(Row):
    """The leader is killed."""

    size, hits_leader, has_users = 3, True, True

    def begin(self):
        self.victim.kill()

    def end(self):
        self.victim.start().wait_ready()


class Stop(Row):
    """A follower is stopped. Its kernel still accepts connections and data."""

    size = 3

    def begin(self):
        self.victim.pause()

    def end(self):
        self.victim.resume()
        self.victim.wait_ready()


class Partition(Row):
    """The leader is cut off from its peers, but not from its clients."""

    size, hits_leader = 3, True

    def begin(self):
        self.cut = self.keep(fault_tools.partition(self.victim, self.cluster))

    def end(self):
        self.cut.close()
        self.victim.wait_ready()


class DroppedPackets(Row):
    """No packet of a healthy follower reaches its clients, although it applies their writes."""

    size = 3

    def begin(self):
        self.cut = self.keep(fault_tools.drop_responses(self.victim))

    def end(self):
        self.cut.close()


class Learner(Row):
    """The first endpoint is a learner from the start."""

    def prepare(self):
        super().prepare()
        learner = self.keep(harness.Member("learner"))
        self.observer.call("MemberAdd", peerURLs=[learner.peer], isLearner=True)
        learner.initial_cluster += f",{self.victim.initial_cluster}"
        learner.state = "existing"
        learner.start()
        observer = self.keep(Observer(learner))
        eventually(lambda: observer.call("Status").leader, harness.READY_SECONDS, "the learner")
        self.endpoints.insert(0, learner.client)


class ExpiredToken(Row):
    """Tokens expire several times. A restart at the end makes the clients open their streams again."""

    has_users = True

    def prepare(self):
        self.flags = fault_tools.short_tokens(self.directory, 3)
        super().prepare()

    def begin(self):
        """Waits until the tokens of the running commands have expired."""
        token = [("token", self.observer.call("Authenticate", name="app", password=PASSWORD).token)]
        eventually(lambda: not self.observer.client.call("Range", key="k", metadata=token).ok,
                   PATIENCE, "the end of a token", pause=0.2)

    def end(self):
        self.victim.terminate()
        self.victim.start().wait_ready()


class ChangedPassword(Row):
    """The password of the running commands is changed. New commands have the new one."""

    has_users = True
    ending = ("watch", "keep-alive", "lock", "elect", "make-mirror")

    def begin(self):
        self.password = "changed"
        self.observer.call("UserChangePassword", name="app", password=self.password)


class StreamLimit(Row):
    """There are more watches than the member allows streams on a connection."""

    flags = ["--max-concurrent-streams=100"]
    crowd = 150


class BehindNginx(Row):
    """nginx limits streams, resets idle ones, retires connections, and is restarted at the end."""

    crowd = 150

    def prepare(self):
        super().prepare()
        self.nginx = self.keep(Nginx(self.victim, strict=True)).start()
        self.serving = self.nginx.client
        self.endpoints = [self.serving]

    def end(self):
        self.nginx.kill()
        self.nginx.start()


ROWS = {"restart": Restart, "kill -9": Kill, "SIGSTOP": Stop, "partition": Partition,
        "dropped packets": DroppedPackets, "learner": Learner, "expired token": ExpiredToken,
        "changed password": ChangedPassword, "limit of streams": StreamLimit, "nginx": BehindNginx}
