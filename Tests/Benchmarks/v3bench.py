"""Usage: scripts/bench.sh [main] [ROW]...

Measures the throughput, p99 latency, CPU time and memory of three members, ours beside etcd, in
about 20 minutes. The members run as in production: on a disk, with mTLS for clients and peers. The
clients authenticate by their certificate, as a user with a role. Each run has a new cluster, and
the programs take turns, so that a noisy machine hurts both.

Each workload is a row of the result. To run only some rows, name them. Unless a rate is given, a
client sends its next request as soon as it has the response. Keys have 32 bytes. Values have 256
bytes, unless a size is given.

Rows:
  put, put-4k       100 clients put, on ten connections to all members.
  range             The same clients make linearizable reads of one key each.
  put-1-client, range-1-client
                    One client is connected to the leader.
  keep-alive        20 clients send keep-alives, on one connection to the leader. Each keep-alive has
                    a new stream, which is cancelled after the response, as with KeepAliveOnce of
                    etcd's Go client.
  put-1m, put-100k  One client of the leader puts large values, beside 20 small puts a second.
  snapshot          Root fetches snapshots with 100 MB of values, beside 20 small puts a second.
  kubernetes        60 clients make guarded transactions of 2 to 8 KB, beside lists of five pages of
                    500 objects a second. A transaction counts when its event, with the previous
                    value, has reached a prefix watch on every member.
  leases            The row put, while 100 streams keep 100 000 leases (BENCH_LEASES) with a TTL of
                    30 s alive. It runs once, and ten times as long as other rows. A lease is lost if
                    the cluster does not list it at the end.
  follower          One client puts through a follower.
  slow-leader       The same, while strace delays each fsync of the leader by 200 ms.
  failover          The leader is killed five times in one cluster. One client puts through a
                    follower, with a timeout of 250 ms. The result is the median pause of its writes.
  mixed             The rows leases, range and keep-alive at once, with automatic compaction. It runs
                    only on request, once, and 75 times as long as other rows.
  mixed-slow        Counts the elections in the row mixed while every fsync takes 200 ms. It runs
                    only on request. BENCH_LEASES=5000 shortens its setup.

Figures:
  ×          our figure divided by etcd's
  CPU time   that of all members, divided by the operations in the row's first line
  memory     without the pages of memory-mapped files
  elections  how much the Raft term has risen

Below the table stand the CPU time of each of our threads in the row put, and the throughput at
which the busiest thread would fill a core. If a thread borrows the consensus role, that time counts
for the borrowing thread. Then follow the figures of slow-leader divided by those of follower.

The rows with one client are also compared with the machine's floor: the lowest latency that its
network and disk allow, as floor.py measures it after the rows.
  - A read needs two round trips over the loopback interface. They are measured without TLS, and
    include the few microseconds that Python takes.
  - A put also needs an fsync on a quorum. Three processes write and fsync a record at once, each in
    a file of zeros on the members' disk. The time counts until the first process and one of the
    other two have finished."""

import contextlib
import dataclasses
import os
import pathlib
import random
import statistics
import sys
import threading
import time
import types
from collections.abc import Callable

import v3load
from v3load import CHOSEN, SECONDS, harness, key, ratio
import fault_tools
import tls_certs
import tls_member
import v3_client
from v3_cases import op_get, op_put, when
from v3_client import done, grpc, prefix_end

REPEATS = int(os.environ.get("BENCH_REPEATS", "3"))
LEASES, LEASE_TTL = int(os.environ.get("BENCH_LEASES", "100000")), 30
KEYS, VALUE_BYTES = 4096, 256
KILLS = 5
# A hundred clients share ten connections, as gRPC clients do. The connections go to all members.
HUNDRED = {"connections": 10, "streams": 10}
SLOW_SYNC_MS = 200
# The fsyncs that a request of these rows waits for. It also needs a round trip to the leader and one to a follower.
FSYNCS_PER_REQUEST = {"put-1-client": 1, "range-1-client": 0}
CELL_TITLE = f"{'etcd':>7} {'ours':>7} {'×':>5}"


class SecureClient(v3_client.Client):
    def __init__(self, url, ca, pair):
        files = (pathlib.Path(path).read_bytes() for path in (ca.cert, pair.key, pair.cert))
        self.channel = grpc.secure_channel(
            v3_client.target_of(url), grpc.ssl_channel_credentials(*files), v3_client.OPTIONS)


class Cluster:
    """A running cluster whose first member is the leader, and the loads on it. Clients authenticate with their
    certificates. `stack` stops the members. `wrapper` is a command prefix for each member."""

    def __init__(self, stack, binary, row, size=3, wrapper=()):
        place = stack.enter_context(v3load.workspace())
        self.ca = ca = tls_certs.CA(place, "authority")
        own = ca.leaf("member", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
        self.root, self.user = ca.leaf("root"), ca.leaf("user")
        self.members = [tls_member.SecureMember(
            f"infra{n}", binary, tls_member.tls_flags(ca, own),
            tls_member.tls_flags(ca, own, peer=True), [*v3load.QUOTA, *row.flags],
            directory=f"{place}/infra{n}") for n in range(size)]
        self.leader, self.follower = self.members[0], self.members[-1]
        for member in self.members[:row.slow_members]:
            # With the filter, other system calls do not stop at strace.
            member.wrapper = fault_tools.strace(
                "--seccomp-bpf", "-e", "trace=fsync,fdatasync",
                "-e", f"inject=fsync,fdatasync:delay_enter={SLOW_SYNC_MS * 1000}")
        for member in self.members:
            member.wrapper = [*wrapper, *member.wrapper]
            member.initial_cluster = ",".join(f"{m.name}={m.peer}" for m in self.members)
            stack.callback(member.close)
            member.start()
        self.clients = [stack.enter_context(SecureClient(m.wait_ready().secure, ca, self.root))
                        for m in self.members]
        if row.has_users:
            self.enable_users()
        if row.has_keys:
            v3load.fill(self.follower, KEYS, VALUE_BYTES, self.user)
        harness.eventually(self.move_leader, harness.READY_SECONDS, "the first member as leader")
        self.running = stack.enter_context(contextlib.ExitStack())
        # {name: generator}; the row's own load has the name "".
        self.loads = {}

    def call(self, method, **fields):
        """Calls the last member as root."""
        return done(self.clients[-1].call(method, fields))

    def enable_users(self):
        for name in "root", "user":
            self.call("RoleAdd", name=name)
            self.call("UserAdd", name=name, options={"no_password": True})
            self.call("UserGrantRole", user=name, role=name)
        for prefix in "key/", "/registry/":
            self.call("RoleGrantPermission", name="user", perm={
                "permType": "READWRITE", "key": prefix, "range_end": prefix_end(prefix)})
        self.call("AuthEnable")
        for client in self.clients:
            # A linearizable read waits until the member has applied all this.
            client.get("key/")

    def move_leader(self):
        """Returns whether the first member leads, and otherwise asks the leader to hand over."""
        statuses = [client.status() for client in self.clients]
        first = statuses[0].header.member_id
        for client, status in zip(self.clients[1:], statuses[1:]):
            if status.leader == status.header.member_id:
                client.call("MoveLeader", targetID=first)
        return all(status.leader == first for status in statuses)

    def term(self):
        return max(client.status().raftTerm for client in self.clients)

    def load(self, method, requests=(), name="", through=None, pair=None, scenario="calls", **options):
        """Starts a load through one member, or through all."""
        self.loads[name] = self.running.enter_context(v3load.Generator(
            scenario, [through] if through else self.members, pair or self.user, method, requests,
            **options))

    def thread_seconds(self):
        """Returns the CPU time of each thread so far, by (member, name, ID)."""
        times = {}
        for member in self.members:
            for task in pathlib.Path(f"/proc/{member.pid}/task").iterdir():
                with contextlib.suppress(OSError):
                    name = (task / "comm").read_text().strip()
                    times[member, name, task.name] = int((task / "schedstat").read_text().split()[0]) / 1e9
        return times


def put_requests(value_bytes=VALUE_BYTES):
    """Returns puts of keys in random order; fewer of them if they are large."""
    count = min(KEYS, (16 << 20) // value_bytes)
    return [{"key": key(n), "value": random.randbytes(value_bytes)}
            for n in random.sample(range(KEYS), count)]


def range_requests():
    return [{"key": key(n)} for n in random.sample(range(KEYS), KEYS)]


def puts(value_bytes):
    return lambda cluster: cluster.load("Put", put_requests(value_bytes), **HUNDRED)


def ranges(cluster, name=""):
    cluster.load("Range", range_requests(), name, **HUNDRED)


def one_client(cluster):
    cluster.load("Put", put_requests(), through=cluster.leader)


def one_reader(cluster):
    cluster.load("Range", range_requests(), through=cluster.leader)


def through_follower(cluster):
    cluster.load("Put", put_requests(), through=cluster.follower)


def single_keep_alives(cluster, name=""):
    leases = [{"ID": cluster.call("LeaseGrant", TTL=v3load.LONG_SECONDS).ID} for _ in range(20)]
    cluster.load("LeaseKeepAlive", leases, name, cluster.leader, streams=len(leases))


def small_puts(cluster):
    cluster.load("Put", put_requests(), "20 small puts/s", cluster.leader, rate=20, streams=20)


def large_puts(value_bytes):
    def start(cluster):
        small_puts(cluster)
        cluster.load("Put", put_requests(value_bytes), through=cluster.leader)
    return start


def snapshots(cluster):
    v3load.fill(cluster.leader, 25_000, 4000, cluster.user)
    small_puts(cluster)
    cluster.load("Snapshot", [{}], through=cluster.leader, pair=cluster.root)


def kubernetes(cluster):
    """Three API servers update objects of four resources, and each watches all of them. The guard is
    one that always holds, so that the requests can be encoded in advance."""
    prefixes = [f"/registry/{name}/" for name in ("pods", "nodes", "events", "configmaps")]
    sizes = random.Random(0)
    objects = [(f"{prefix}default/{n:04d}", random.randbytes(sizes.randint(2048, 8192)))
               for n in range(1000) for prefix in prefixes]
    for first in range(0, len(objects), 100):
        stored = cluster.call("Txn", success=[op_put(*each) for each in objects[first:first + 100]])
    # The second page continues at a past revision.
    pages = [{**page, "range_end": prefix_end(prefix), "limit": 500} for prefix in prefixes for page in (
        {"key": prefix}, {"key": f"{prefix}default/0500", "revision": stored.header.revision})]
    cluster.load("Range", pages, "5 pages of 500/s", connections=3, rate=5)
    updates = [{"compare": [when(name, "MOD", "GREATER", mod_revision=0)],
                "success": [op_put(name, value)], "failure": [op_get(name)]}
               for name, value in random.sample(objects, len(objects))]
    cluster.load("Txn", updates, connections=3, streams=20, watches=[
        {"key": prefix, "range_end": prefix_end(prefix), "prev_kv": True} for prefix in prefixes])


def leases(cluster):
    cluster.load(None, name="keep-alives", scenario="leases", keys=LEASES, ttl=LEASE_TTL, **HUNDRED)
    puts(VALUE_BYTES)(cluster)


def mixed(cluster):
    leases(cluster)
    ranges(cluster, "ranges")
    single_keep_alives(cluster, "keep-alive once")


@dataclasses.dataclass
class Row:
    # Starts the loads, the row's own one last if the others have a fixed rate.
    start: Callable[[Cluster], None]
    # A multiple of SECONDS. A long row runs once.
    length: int = 1
    # The number of members with slow fsyncs, beginning with the leader.
    slow_members: int = 0
    flags: tuple = ()
    has_users: bool = True
    has_keys: bool = True


ROWS = {
    "put": Row(puts(VALUE_BYTES)),
    "range": Row(ranges),
    "put-4k": Row(puts(4096)),
    "put-1-client": Row(one_client),
    "range-1-client": Row(one_reader),
    "keep-alive": Row(single_keep_alives),
    "put-1m": Row(large_puts(1_000_000)),
    "put-100k": Row(large_puts(100_000)),
    "snapshot": Row(snapshots),
    "kubernetes": Row(kubernetes),
    # By default it lasts longer than the TTL, so that leases can expire.
    "leases": Row(leases, length=10),
    "follower": Row(through_follower),
    "slow-leader": Row(through_follower, slow_members=1),
    # Only on request.
    "mixed": Row(mixed, length=75,
                 flags=("--auto-compaction-mode=periodic", "--auto-compaction-retention=1m")),
}
ROWS["mixed-slow"] = dataclasses.replace(ROWS["mixed"], slow_members=3)


def measure(binary, row):
    """Runs a row once, on a new cluster."""
    with contextlib.ExitStack() as stack:
        cluster = Cluster(stack, binary, row)
        run = types.SimpleNamespace(loads=cluster.loads, memory=0, lost=None)
        term = cluster.term()
        row.start(cluster)
        cpu, threads = sum(map(v3load.cpu_seconds, cluster.members)), cluster.thread_seconds()
        end = time.monotonic() + SECONDS * row.length
        while (left := end - time.monotonic()) > 0:
            time.sleep(min(left, 0.2))
            for member in cluster.members:
                assert member.alive(), member.log_tail()
                run.memory = max(run.memory, member.memory_kib("RssAnon") / 1024)
        for load in run.loads.values():
            load.stop()
        cluster.running.close()
        per_operation = 1e6 / max(run.loads[""].count, 1)
        run.cpu = (sum(map(v3load.cpu_seconds, cluster.members)) - cpu) * per_operation
        run.threads = [(thread[0].name, thread[1], (seconds - threads.get(thread, 0)) * per_operation)
                       for thread, seconds in cluster.thread_seconds().items()]
        run.elections = cluster.term() - term
        if "keep-alives" in run.loads:
            run.lost = LEASES - sum(each.ID <= LEASES for each in cluster.call("LeaseLeases").leases)
        return run


def pause_after_kill(cluster):
    """Kills the leader while a client writes through a follower, and starts it again. Returns the
    longest time without an acknowledged put, in milliseconds."""
    def find_leader():
        statuses = [client.call("Status") for client in cluster.clients]
        if not all(status.ok for status in statuses):
            return None
        ids = [status.header.member_id for status in statuses]
        leaders = {status.leader for status in statuses}
        return len(leaders) == 1 and [n for n in range(3) if ids[n] in leaders]
    [number] = harness.eventually(find_leader, harness.READY_SECONDS, "a leader that all know")
    leader, client = cluster.members[number], cluster.clients[number - 1]
    # The random delay lets the kill interrupt a put at any stage.
    killer = threading.Timer(random.uniform(0.2, 0.3), leader.kill)
    term, longest = client.put(key(0)).header.raft_term, 0
    last = time.monotonic()
    killer.start()
    while True:
        # etcd would let a put that it has forwarded to the dead leader wait for seven seconds.
        answer = client.call("Put", key=key(0), timeout=0.25)
        now = time.monotonic()
        assert now - last < harness.READY_SECONDS, answer
        if answer.ok:
            longest, last = max(longest, now - last), now
            if answer.header.raft_term > term and not leader.alive():
                break
    killer.join()
    leader.start()
    harness.eventually(lambda: cluster.clients[number].call("Range", key=key(0)).ok,
                       harness.READY_SECONDS, "the old leader as a follower")
    return longest * 1000


def print_failover():
    pauses = {}
    for program in CHOSEN:
        with contextlib.ExitStack() as stack:
            cluster = Cluster(stack, v3load.PROGRAMS[program], ROWS["follower"])
            pauses[program] = [pause_after_kill(cluster) for _ in range(KILLS)]
    print(f"\nleader killed: pause of writes in ms, median of {KILLS}; etcd, ours, ×\n"
          f"{'failover':<18} │ {cell(medians(pauses, float))}", flush=True)


def medians(runs, value):
    """Returns the median of `value(run)` for each program."""
    return {name: statistics.median(map(value, each)) for name, each in runs.items()}


def cell(values):
    """Formats the figures of etcd and ours, and their ratio."""
    def figure(name):
        value = values.get(name)
        return f"{'–':>7}" if value is None else f"{value:7.{0 if value >= 100 else 2}f}"
    return f"{figure('etcd')} {figure('ours')} {ratio(values.get('ours'), values.get('etcd'))}"


def totals(runs, value):
    return "/".join(f"{sum(map(value, runs[name])):.0f}" if name in runs else "–"
                    for name in v3load.PROGRAMS)


def print_row(name, runs):
    first = runs[CHOSEN[0]][0]
    for load in sorted(first.loads):
        cells = [cell(medians(runs, lambda run: run.loads[load].rate)),
                 cell(medians(runs, lambda run: run.loads[load].p99)),
                 f"{totals(runs, lambda run: run.loads[load].errors):>6}"]
        if not load:
            cells += [f"{totals(runs, lambda run: run.elections):>9}",
                      cell(medians(runs, lambda run: run.cpu)),
                      cell(medians(runs, lambda run: run.memory))]
        print(f"{'  ' + load if load else name:<18} │ " + " │ ".join(cells), flush=True)
    if first.lost is not None:
        print(f"  lost leases: {totals(runs, lambda run: run.lost)} of {LEASES}", flush=True)


def print_threads(runs):
    """Prints the threads of the run of puts that has the median throughput."""
    run = sorted(runs, key=lambda run: run.loads[""].rate)[len(runs) // 2]
    print("\nours, CPU µs of each thread for a put; infra0 leads")
    for member in sorted({member for member, _, _ in run.threads}):
        print(f"  {member}: " + ", ".join(
            f"{name} {cost:.2f}" for owner, name, cost in run.threads if owner == member and cost >= 0.01))
    member, name, cost = max(run.threads, key=lambda thread: thread[2])
    print(f"  the busiest, {name} of {member}, would saturate at {1e6 / cost:.0f} puts a second")


def print_slowdown(healthy, slow):
    """With one client, the mean latency is the inverse of the throughput."""
    print("\nputs through a follower, with a slow leader ÷ healthy")
    for label, value in [("mean latency", lambda run: 1 / max(run.loads[""].rate, 1e-9)),
                         ("p99", lambda run: run.loads[""].p99)]:
        before, after = medians(healthy, value), medians(slow, value)
        print(f"  {label:<12}" + "".join(f"  {name} {ratio(after[name], before[name])}" for name in CHOSEN))


def print_floor(results):
    """Prints how far the rows with one client are from what the machine permits."""
    with v3load.workspace() as place:
        output = harness.run([sys.executable, pathlib.Path(__file__).with_name("floor.py"), place,
                              str(SECONDS / 2)], v3load.LONG_SECONDS, check=True).stdout
    trip, sync = (float(seconds) * 1e6 for seconds in output.split())
    print(f"\nmean latency in µs, and its multiple of the floor; a round trip takes {trip:.0f}, an fsync {sync:.0f}")
    for name, syncs in FSYNCS_PER_REQUEST.items():
        if name in results:
            floor = 2 * trip + syncs * sync
            means = medians(results[name], lambda run: 1e6 / max(run.loads[""].rate, 1e-9))
            print(f"  {name:<16} floor {floor:5.0f}" + "".join(
                f"   {program} {mean:5.0f} {ratio(mean, floor)}" for program, mean in means.items()), flush=True)


def main(wanted):
    names = [name for name in wanted if name != "failover"]
    for name in names:
        if name not in ROWS:
            sys.exit(f"there is no row {name}; the rows are {' '.join(ROWS)} failover")
    print(f"ours: {harness.OURS}   etcd: {v3load.PROGRAMS['etcd']} {v3load.etcd_version()}\n"
          f"medians of {REPEATS} runs of {SECONDS:g} s; errors and elections are sums, as etcd/ours\n")
    print(f"{'':18} │ {'operations a second':^21} │ {'p99, ms':^21} │ {'':6} │ {'':9} │ "
          f"{'CPU µs, all members':^21} │ MiB, largest member\n"
          f"{'':18} │ {CELL_TITLE} │ {CELL_TITLE} │ errors │ elections │ {CELL_TITLE} │ {CELL_TITLE}",
          flush=True)
    results, order = {}, list(CHOSEN)
    for name in names:
        runs = {program: [] for program in CHOSEN}
        try:
            for _ in range(REPEATS if ROWS[name].length == 1 else 1):
                for program in order:
                    runs[program].append(measure(v3load.PROGRAMS[program], ROWS[name]))
                order.reverse()
        except AssertionError as error:
            print(f"{name:<18} │ failed with {program}: {error}", flush=True)
            continue
        results[name] = runs
        print_row(name, runs)
    if FSYNCS_PER_REQUEST.keys() & results.keys():
        print_floor(results)
    if "put" in results and "ours" in CHOSEN:
        print_threads(results["put"]["ours"])
    if {"follower", "slow-leader"} <= results.keys():
        print_slowdown(results["follower"], results["slow-leader"])
    if "failover" in wanted:
        print_failover()
    return 0 if results.keys() == set(names) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or [name for name in [*ROWS, "failover"] if not name.startswith("mixed")]))
