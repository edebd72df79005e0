"""The row services of the main benchmark registers 1 000 services while the leader keeps failing. It
runs for 45 times BENCH_SECONDS, without TLS. etcd and ours mostly wait, so they run side by side,
with the same schedule.

  - Each service keeps a lease with a TTL of 15 s alive, on its own stream, as etcd's Go client does.
    Each has its own interval between keep-alives, from 0.3 to 0.9 times the TTL.
  - A tenth of the services die during the first two thirds of the run.
  - Every 10 s, the leader fails. In turn, it is killed, frozen for 5 s, or stopped. It restarts 2 s
    after its exit.

The result is the number of live services that have lost their lease, which must be 0. The table
also shows how long a dead service stays registered after its last acknowledged keep-alive, at most
until the end of the run."""

import asyncio
import contextlib
import dataclasses
import itertools
import math
import random
import statistics
import time

import v3load
from v3load import CHOSEN, harness
import v3_client
from v3_client import grpc, prefix_end
from v3_messages import METHODS, build

SECONDS = 45 * v3load.SECONDS
SERVICES, DYING, TTL, PREFIX = 1000, 100, 15, "services/"
# Each service renews its lease after a part of the TTL in this range.
RHYTHMS = 0.3, 0.9
# Services die in this first part of the run, so that their leases have time to expire.
DYING_SECONDS = SECONDS * 2 / 3
FAULT_SECONDS, DOWN_SECONDS, FROZEN_SECONDS = 10, 2, 5
# The pause of etcd's Go client before it retries a keep-alive or opens another stream.
RETRY_SECONDS = 0.5
POLL_SECONDS = 0.25
# Each service has its own stream. The streams share this number of connections to each member.
CONNECTIONS = 20


class Connection:
    def __init__(self, member):
        self.channel = grpc.aio.insecure_channel(
            v3_client.target_of(member.client), [*v3_client.OPTIONS, ("grpc.max_reconnect_backoff_ms", 1000)])

    @staticmethod
    def _bind(kind, name):
        method = METHODS[name]
        return kind(method.path, lambda fields: build(method.request, fields).SerializeToString(),
                    method.response.FromString)

    async def call(self, name, timeout=harness.READY_SECONDS, **fields):
        """Returns the response, or None if the call fails."""
        with contextlib.suppress(grpc.RpcError):
            return await self._bind(self.channel.unary_unary, name)(fields, timeout=timeout)

    def keep_alive(self, requests):
        return self._bind(self.channel.stream_stream, "LeaseKeepAlive")(requests)


@dataclasses.dataclass
class Service:
    """A key with a lease. Times are those of `time.monotonic`."""

    lease: int
    # When the service sends its next keep-alive.
    due: float
    dies: float
    # The time from an acknowledgement to the next keep-alive.
    interval: float
    # The last acknowledgement of the lease.
    renewed: float = 0
    # The first list that lacked the key.
    vanished: float = math.inf

    @property
    def key(self):
        return f"{PREFIX}{self.lease}".encode()

    async def register(self, connection):
        assert await connection.call("LeaseGrant", ID=self.lease, TTL=TTL), "a grant failed"
        self.renewed = time.monotonic()
        assert await connection.call("Put", key=self.key, lease=self.lease), "a put failed"

    async def keep_alives(self):
        """Yields a request whenever a keep-alive is due, even if the last one has no response yet."""
        while True:
            if time.monotonic() >= self.due:
                yield {"ID": self.lease}
            await asyncio.sleep(max(RETRY_SECONDS, self.due - time.monotonic()))

    async def renew(self, connections):
        """Sends keep-alives like etcd's Go client, which stays with an unresponsive member until the stream ends."""
        for connection in itertools.cycle(connections):
            stream = connection.keep_alive(self.keep_alives())
            try:
                async for response in stream:
                    if response.TTL <= 0:
                        return
                    self.renewed = time.monotonic()
                    self.due = self.renewed + self.interval
            except grpc.RpcError:
                pass
            finally:
                stream.cancel()
            await asyncio.sleep(RETRY_SECONDS)

    async def live(self, connections, end):
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(self.renew(connections), min(self.dies, end) - time.monotonic())


async def kill(member):
    member.kill()
    await asyncio.sleep(DOWN_SECONDS)
    member.start()


async def freeze(member):
    await asyncio.to_thread(member.pause)
    await asyncio.sleep(FROZEN_SECONDS)
    member.resume()


async def stop(member):
    await asyncio.to_thread(member.terminate)
    await asyncio.sleep(DOWN_SECONDS)
    member.start()


async def disturb(cluster, begin, end):
    """Applies the faults to the leader in turn. Returns their number."""
    for count, fault in enumerate(itertools.cycle([kill, freeze, stop])):
        due = begin + (count + 1) * FAULT_SECONDS
        if due >= end:
            return count
        await asyncio.sleep(due - time.monotonic())
        await fault(await asyncio.to_thread(cluster.leader))


async def observe(services, connections, end):
    """Notes when the keys vanish, until a list that was requested after `end`."""
    connections = itertools.cycle(connections)
    connection = next(connections)
    while True:
        asked = time.monotonic()
        assert asked < end + harness.READY_SECONDS, "the cluster serves no reads"
        listing = await connection.call("Range", 1, key=PREFIX, range_end=prefix_end(PREFIX), keys_only=True)
        if listing is None:
            connection = next(connections)
        else:
            keys = {pair.key for pair in listing.kvs}
            for service in services:
                if service.key not in keys:
                    service.vanished = min(service.vanished, time.monotonic())
            if asked > end:
                return
        await asyncio.sleep(POLL_SECONDS)


def new_services(begin):
    chance = random.Random(harness.SEED)
    return [Service(n + 1, due=begin + chance.uniform(0, TTL / 3),
                    dies=begin + chance.uniform(0, DYING_SECONDS) if n < DYING else math.inf,
                    interval=TTL * chance.uniform(*RHYTHMS))
            for n in range(SERVICES)]


async def measure(cluster):
    # The lists begin with different members, so that the streams are spread over all three.
    groups = [[Connection(cluster.members[(first + n) % 3]) for n in range(3)] for first in range(CONNECTIONS)]
    begin = time.monotonic()
    services, end = new_services(begin), begin + SECONDS
    clients = list(zip(services, itertools.cycle(groups)))
    await asyncio.gather(*(service.register(group[0]) for service, group in clients))
    faults, *_ = await asyncio.gather(disturb(cluster, begin, end), observe(services, groups[0], end),
                                      *(service.live(group, end) for service, group in clients))
    await asyncio.gather(*(connection.channel.close() for group in groups for connection in group))
    dead = [service for service in services if service.dies < service.vanished]
    stays = [min(service.vanished, end) - service.renewed for service in dead] or [math.nan]
    return {"faults of the leader": faults,
            f"live services lost, of {SERVICES}": sum(each.vanished < each.dies for each in services),
            f"dead services still there at the end, of {DYING}": sum(each.vanished == math.inf for each in dead),
            "seconds they stayed after a keep-alive: minimum": min(stays),
            "  median": statistics.median(stays),
            "  maximum": max(stays)}


async def measure_all(clusters):
    return await asyncio.gather(*map(measure, clusters))


def main():
    with contextlib.ExitStack() as stack:
        clusters = [stack.enter_context(v3load.cluster(v3load.PROGRAMS[program])) for program in CHOSEN]
        results = asyncio.run(measure_all(clusters))
    print(f"\n{f'{SECONDS:g} s with a TTL of {TTL} s':<64}" + "".join(f"{program:>8}" for program in CHOSEN))
    for figure in results[0]:
        print(f"{'services':<13}{figure:<51}" + "".join(f"{round(each[figure], 1):8}" for each in results))


if __name__ == "__main__":
    main()
