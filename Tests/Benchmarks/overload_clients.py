"""The clients of v3overload.py, and the values that they read.

Each value begins with a mark and its serial number. A client decodes no response: it counts the marks in
a message, and reads the last serial number. For example, a watcher that has seen the values 0 to 9, and
then gets four marks up to the number 14, has missed one event."""

import asyncio
import base64
import contextlib
import dataclasses
import functools
import json
import re
import ssl

from v3load import METHODS, build, harness
import overload_wire as wire
import rawhttp
import v3_wire
from overload_wire import INTERNAL, UNAVAILABLE, UNKNOWN, Failure
from v3_messages import as_json

# Both lengths are multiples of three, so that base64 encodes the mark and the number separately.
MARK, DIGITS = b"OVERLOAD-BENCHMARK-VALUE", 6
ALL_KEYS = {"key": "/load/", "range_end": "/load0"}
V2_ALL_KEYS = "/v2/keys/load?recursive=true"
# Like etcd's Go client, a client gives up a call after 100 attempts, and never gives up a watch.
ATTEMPTS, FIRST_BACKOFF_SECONDS, LAST_BACKOFF_SECONDS = 100, 0.025, 1


def key(number):
    return f"/load/{number:0{DIGITS}}"


@dataclasses.dataclass(frozen=True)
class Values:
    """`count` values of `size` bytes. Each has its own key, unless they `share_key`."""

    count: int
    size: int
    share_key: bool = False

    @property
    def bytes(self):
        return self.count * self.size

    def put(self, number):
        return {"key": key(0 if self.share_key else number),
                "value": (MARK + b"%0*d" % (DIGITS, number)).ljust(self.size, b"x")}

    def batches(self):
        """Yields lists of puts for one transaction each, with 100 KB or one larger value."""
        step = max(1, 100_000 // self.size)
        for first in range(0, self.count, step):
            yield [self.put(number) for number in range(first, min(first + step, self.count))]


class Summary:
    """What a client keeps of a message: its `size`, its `start`, and the `count` of its values."""

    MARKS = {False: (MARK, DIGITS), True: (base64.b64encode(MARK), DIGITS // 3 * 4)}

    def __init__(self, is_base64):
        self.is_base64 = is_base64
        self.size = self.count = 0
        self.start = self.tail = self.last_digits = b""

    def add(self, piece):
        mark, digits = self.MARKS[self.is_base64]
        data = self.tail + piece
        # A mark counts when its number has arrived, too. Until then, it stays in the tail.
        if count := data.count(mark, 0, -digits):
            at = data.rindex(mark, 0, -digits) + len(mark)
            self.last_digits = data[at:at + digits]
            self.count += count
        self.tail = data[1 - len(mark) - digits:]
        self.start += piece[:200 - len(self.start)]
        self.size += len(piece)

    @property
    def last_number(self):
        return int(base64.b64decode(self.last_digits) if self.is_base64 else self.last_digits)


class Request:
    """A request of the v3 API over "grpc", "json" or "websocket". Its clients share the encoded bytes."""

    def __init__(self, api, method, **fields):
        self.api, self.method, self.fields = api, METHODS[method], fields
        self.is_base64 = api != "grpc"

    @functools.cached_property
    def encoded(self):
        message = build(self.method.request, self.fields)
        if self.api == "grpc":
            return v3_wire.message(message.SerializeToString())
        text = json.dumps(as_json(message)).encode()
        return rawhttp.encode("POST", self.method.gateway, body=text) if self.api == "json" else text

    def send(self, link):
        if self.api == "grpc":
            return wire.grpc(link, self.method.path, self.encoded, ends_request=self.method.name != "Watch")
        if self.api == "json":
            return wire.http(link, self.encoded)
        return wire.websocket(link, self.method.gateway, self.encoded)


class Get:
    """A GET request of HTTP/1.1. Its first message is empty, like the `created` response of a v3 watch."""

    is_base64 = False

    def __init__(self, target):
        self.encoded = rawhttp.encode("GET", target)

    def send(self, link):
        return wire.http(link, self.encoded, yields_head=True)


async def messages(request, link):
    """Sends a request, and yields the Summary of each complete message of the response."""
    summary = Summary(request.is_base64)
    async for piece, is_last in request.send(link):
        summary.add(piece)
        if is_last:
            yield summary
            summary = Summary(request.is_base64)


class LoadClient:
    """One of the many clients of a row. A subclass defines `attempt(link)`, which gets a new connection
    each time, and returns when the client's work is complete."""

    retried_codes = (UNAVAILABLE,)
    attempts = ATTEMPTS
    # Whether the writer may begin.
    is_ready = True

    def __init__(self, scene, number):
        self.scene, self.number = scene, number
        self.retries = self.missed = 0
        # Why the client has not completed its work, or None.
        self.problem = "unfinished"

    def address(self, server):
        return server.address

    async def run(self, server, throttle):
        backoff = FIRST_BACKOFF_SECONDS
        while True:
            try:
                async with wire.Link(self.address(server), throttle) as link:
                    await self.attempt(link)
                self.problem = None
                return
            except (Failure, OSError) as error:
                code = error.code if isinstance(error, Failure) else UNAVAILABLE
                if code not in self.retried_codes or self.retries + 1 == self.attempts:
                    self.problem, self.is_ready = str(error), True
                    return
            self.retries += 1
            await asyncio.sleep(backoff)
            backoff = min(2 * backoff, LAST_BACKOFF_SECONDS)


class Caller(LoadClient):
    """Makes one call, whose response must have `count` values, or all values of the row."""

    def __init__(self, scene, number, request, count=None):
        super().__init__(scene, number)
        self.request, self.count = request, scene.values.count if count is None else count

    async def attempt(self, link):
        count = sum([message.count async for message in messages(self.request, link)])
        if count != self.count:
            raise Failure(f"got {count} of {self.count} values")


class Deleter(Caller):
    """Deletes `count` keys of its own, and asks for their values."""

    def __init__(self, scene, number, count):
        keys = {"key": key(number * count), "range_end": key((number + 1) * count)}
        super().__init__(scene, number, Request("grpc", "DeleteRange", **keys, prev_kv=True), count)


class SnapshotReader(LoadClient):
    """Receives a snapshot, which must be large enough for all values."""

    async def attempt(self, link):
        size = sum([len(piece) async for piece, _ in Request("grpc", "Snapshot").send(link)])
        if size < self.scene.values.bytes:
            raise Failure(f"the snapshot has only {size} bytes")


@functools.cache
def tls_context(ca_file):
    return ssl.create_default_context(cafile=ca_file)


@functools.cache
def client_hello(context):
    outgoing = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="127.0.0.1").do_handshake()
    return outgoing.read()


class Handshaker(LoadClient):
    """Makes a TLS handshake and one small request. A handshake costs Python several milliseconds, so nine
    of ten clients only send a shared ClientHello, and leave when the member's certificate arrives."""

    BYTES_UNTIL_CERTIFICATE = 500

    def address(self, server):
        return harness.address_of(server.secure)

    async def attempt(self, link):
        context = tls_context(self.scene.ca.cert)
        if self.number % 10:
            await link.send(client_hello(context))
            size = 0
            while size < self.BYTES_UNTIL_CERTIFICATE:
                size += len(await link.receive())
        elif not (start := await wire.tls(link, context, Get("/version").encoded)).startswith(b"HTTP/1.1 200"):
            raise Failure(f"unexpected response {start[:100]}")


class Watcher(LoadClient):
    """Watches until it has seen the last value. It resumes at the revision of its next event."""

    retried_codes = (UNAVAILABLE, INTERNAL)
    attempts = None
    is_ready = False

    def __init__(self, scene, number, api=None, **options):
        super().__init__(scene, number)
        self.api, self.options, self.next_number = api, options, 0

    def request(self, revision):
        start = {"start_revision": revision} if revision else {}
        return Request(self.api, "Watch", create_request=ALL_KEYS | self.options | start)

    async def attempt(self, link):
        await self.follow(link, await self.scene.revision_of(self.next_number) if self.is_ready else None)
        if self.next_number < self.scene.values.count:
            raise Failure("the watch has ended", UNAVAILABLE)

    async def follow(self, link, revision):
        is_created = False
        async for message in messages(self.request(revision), link):
            if message.count:
                self.check(message)
            elif is_created:
                # The watch was cancelled, or the JSON gateway reports the status of the stream.
                code = re.search(rb'code": ?(\d+)', message.start)
                raise Failure(f"the watch has ended with {message.start}", int(code[1]) if code else UNKNOWN)
            is_created = self.is_ready = True
            if self.next_number == self.scene.values.count:
                return

    def check(self, message):
        due = message.last_number + 1 - self.next_number
        if message.count > due:
            raise Failure("got an event twice")
        self.missed += due - message.count
        self.next_number += due


class V2Watcher(Watcher):
    """Watches with a stream. A v2 stream cannot begin in the past, so it resumes with a request for each event."""

    def request(self, revision):
        return Get(f"{V2_ALL_KEYS}&wait=true&" + (f"waitIndex={revision}" if revision else "stream=true"))

    async def attempt(self, link):
        if not self.is_ready:
            await super().attempt(link)
        while self.next_number < self.scene.values.count:
            await self.follow(link, await self.scene.revision_of(self.next_number))
