"""The clients of overload_floods.py, which have no credentials. They only count their responses, so
that one thread can keep three members busy. As a program, it holds idle watchers: see `hold`."""

import asyncio
import contextlib
import itertools
import socket
import sys

import hpack

import overload_wire as wire
import rawhttp
import v3_wire
from overload_clients import ALL_KEYS, Handshaker, Request, client_hello, tls_context
from v3_wire import ACK, DATA, END_HEADERS, END_STREAM, HEADERS, PING, RESET, SETTINGS, WINDOW
from v3_wire import frame

READ_BYTES, RECONNECT_SECONDS = 1 << 20, 0.01


class Pipeline:
    """One connection of HTTP/1.1, which repeats the encoded `requests` in turn. The other protocols
    have the same two methods."""

    RESPONSE = b"HTTP/1.1 "

    def __init__(self, requests):
        self.requests, self.tail = itertools.cycle(requests), b""

    def output(self, count):
        """Returns the bytes to send, after `count` more requests have been allowed."""
        return b"".join(itertools.islice(self.requests, count))

    def take(self, data):
        """Returns the number of responses in the received bytes."""
        data = self.tail + data
        self.tail = data[1 - len(self.RESPONSE):]
        return data.count(self.RESPONSE)


class Pings(Pipeline):
    """One WebSocket, which sends empty pings after the response to its handshake."""

    REQUEST, RESPONSE = b"\x89\x80\0\0\0\0", b"\x8a\0"

    def __init__(self, path):
        super().__init__([self.REQUEST])
        self.path, self.postponed = path, None

    def output(self, count):
        if self.postponed is None:
            self.postponed = count
            return rawhttp.encode("GET", self.path, wire.HANDSHAKE)
        count, self.postponed = count + self.postponed, 0
        return super().output(count)


class Streams:
    """One connection of HTTP/2, which repeats `requests` in turn. `encode` makes a request."""

    def __init__(self, requests):
        self.requests, self.ids = itertools.cycle(requests), itertools.count(1, 2)
        self.body_bytes_max = max(len(body) for _, body in requests)
        self.frames = wire.Splitter(lambda start: (9, int.from_bytes(start[:3])))
        self.window, self.allowed, self.open = wire.DEFAULT_WINDOW_BYTES, 0, set()
        # The streams on which a body has arrived. The response to a failed gRPC call has none.
        self.answered = set()
        self.payload = b""
        self.queued = [v3_wire.PREFACE, v3_wire.settings(window=wire.WINDOW_BYTES),
                       v3_wire.window(0, v3_wire.WIDE_WINDOW - wire.DEFAULT_WINDOW_BYTES)]

    @staticmethod
    def encode(headers, body=b""):
        # A header block that does not use the dynamic table is valid on every stream.
        fields = [hpack.NeverIndexedHeaderTuple(*field) for field in headers]
        return hpack.Encoder().encode(fields, huffman=False), body

    def output(self, count):
        frames, self.queued = self.queued, []
        self.allowed += count
        while self.allowed and self.window >= self.body_bytes_max:
            (block, body), stream = next(self.requests), next(self.ids)
            frames.append(frame(HEADERS, END_HEADERS | (0 if body else END_STREAM), stream, block))
            if body:
                frames.append(frame(DATA, END_STREAM, stream, body))
            self.open.add(stream)
            self.allowed -= 1
            self.window -= len(body)
        return b"".join(frames)

    def take(self, data):
        before = len(self.open)
        for header, piece, is_last in self.frames.split(data):
            kind, flags, stream = header[3], header[4], int.from_bytes(header[5:])
            if not stream:
                self.payload += piece
            if not is_last:
                continue
            if kind == DATA and piece:
                self.answered.add(stream)
            if kind == RESET or kind in (DATA, HEADERS) and flags & END_STREAM:
                self.open.discard(stream)
            elif kind == WINDOW and not stream:
                self.window += int.from_bytes(self.payload)
            elif kind in (PING, SETTINGS) and not flags & ACK:
                self.queued.append(frame(kind, ACK, 0, self.payload if kind == PING else b""))
            self.payload = b""
        return before - len(self.open)


class Hello:
    """One TLS handshake, which the client abandons when the member has signed its part."""

    def __init__(self):
        self.size = 0

    def output(self, count):
        if not self.size:
            return client_hello(tls_context(None))
        if count:
            raise ConnectionAbortedError
        return b""

    def take(self, data):
        self.size += len(data)
        return int(self.size >= Handshaker.BYTES_UNTIL_CERTIFICATE)


class Stranger:
    """A client that keeps `depth` requests in progress, and reconnects when its connection ends.
    `protocol` makes the state of each connection. `tls` is an SSLContext, or None."""

    def __init__(self, address, tls, protocol, depth):
        self.address, self.tls, self.protocol, self.depth = address, tls, protocol, depth
        self.responses = 0

    async def connect(self):
        self.reader, self.writer = await asyncio.open_connection(*self.address, ssl=self.tls)

    async def flood(self):
        """Runs until it is cancelled. Call `connect` first."""
        while True:
            with contextlib.suppress(OSError):
                await self._exchange(self.protocol())
            await asyncio.sleep(RECONNECT_SECONDS)
            with contextlib.suppress(OSError):
                await self.connect()

    async def _exchange(self, protocol):
        if self.writer.is_closing():
            return
        try:
            self.writer.write(protocol.output(self.depth))
            while data := await self.reader.read(READ_BYTES):
                count = protocol.take(data)
                self.responses += count
                self.writer.write(protocol.output(count))
        finally:
            self.writer.transport.abort()


def hold(address, count):
    """Opens `count` connections with a watch each, prints "ready", and waits to be killed."""
    request = Request("grpc", "Watch", create_request=ALL_KEYS)
    connections = []
    for _ in range(count):
        connection = socket.create_connection(address, timeout=60)
        connections.append(connection)
        call = wire.HTTP2Call(request.method.path, request.encoded, ends_request=False)
        connection.sendall(call.output())
        is_created = False
        while not is_created:
            data = connection.recv(wire.FRAME_BYTES)
            assert data, "the member has closed the connection of a watcher"
            is_created = bool(call.take(data))
        connection.sendall(call.output())
    print("ready", flush=True)
    sys.stdin.read()


if __name__ == "__main__":
    hold((sys.argv[1], int(sys.argv[2])), int(sys.argv[3]))
