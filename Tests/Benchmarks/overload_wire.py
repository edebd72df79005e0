"""The protocols of the clients of v3overload.py, on connections with a limited speed.

Hundreds of clients receive gigabytes on one thread, so no message is kept as a whole. `grpc`, `http` and
`websocket` send one request, and yield the response as pairs: a piece of a message, and whether the piece ends
the message. A piece is valid only until the next `await`."""

import asyncio
import math
import socket
import ssl
import struct
import sys

import hpack

from v3load import harness
import rawhttp
import v3_wire
from v3_wire import ACK, DATA, END_HEADERS, END_STREAM, HEADERS, PING, RESET, SETTINGS, WINDOW, frame

sys.path.insert(0, str(harness.ROOT / "Tests/IntegrationTests/v3"))

from websocket import CLOSE, HANDSHAKE, TEXT

# The size to which Go's gRPC client grows its flow-control windows.
WINDOW_BYTES = 16 << 20
DEFAULT_WINDOW_BYTES, FRAME_BYTES, INITIAL_WINDOW_SETTING = 65535, 16384, 4
INTERNAL_ERROR, REFUSED_STREAM = 2, 7
OK, UNKNOWN, INTERNAL, UNAVAILABLE = 0, 2, 13, 14
# With the defaults of loopback, the kernel would take megabytes for each client, and relieve the member.
RECEIVE_BUFFER_BYTES, SEGMENT_BYTES = 128 << 10, 1460

_buffer = memoryview(bytearray(2 * RECEIVE_BUFFER_BYTES))


class Failure(Exception):
    """An error or a wrong response, with the nearest status code of gRPC."""

    def __init__(self, text, code=UNKNOWN):
        super().__init__(text)
        self.code = code


class Throttle:
    """Limits what each connection transfers: first `head_start` bytes, and then what `grant` allows."""

    def __init__(self, head_start):
        self.head_start = head_start
        self.portion, self.granted = 0, asyncio.Event()

    def grant(self, size):
        """Lets each waiting connection transfer `size` bytes."""
        self.portion = size
        self.granted.set()
        self.granted.clear()

    def release(self):
        """Ends the limit."""
        self.portion = math.inf
        self.granted.set()

    async def next_portion(self):
        await self.granted.wait()
        return self.portion


class Link:
    """A TCP connection that obeys a Throttle. It is open during an `async with` block."""

    def __init__(self, address, throttle):
        self.address, self.throttle, self.credit = address, throttle, throttle.head_start
        self.loop = asyncio.get_running_loop()

    async def __aenter__(self):
        self.socket = socket.socket()
        try:
            self.socket.setblocking(False)
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, SEGMENT_BYTES)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await self.loop.sock_connect(self.socket, self.address)
        except BaseException:
            self.socket.close()
            raise
        return self

    async def __aexit__(self, *_):
        self.socket.close()

    async def send(self, data):
        data = memoryview(data)
        while data:
            size = await self._allowed(len(data))
            await self.loop.sock_sendall(self.socket, data[:size])
            self.credit -= size
            data = data[size:]

    async def receive(self):
        """Returns the next bytes, in a buffer that all connections share."""
        limit = await self._allowed(len(_buffer))
        # The other clients get their turn, even if this socket always has data.
        await asyncio.sleep(0)
        while True:
            try:
                size = self.socket.recv_into(_buffer, limit)
                break
            except BlockingIOError:
                await self._readable()
        if not size:
            raise ConnectionError("the connection was closed")
        self.credit -= size
        return _buffer[:size]

    async def _allowed(self, size):
        while not self.credit:
            self.credit = await self.throttle.next_portion()
        return min(size, self.credit)

    async def _readable(self):
        readable = asyncio.Event()
        self.loop.add_reader(self.socket.fileno(), readable.set)
        try:
            await readable.wait()
        finally:
            self.loop.remove_reader(self.socket.fileno())


class Splitter:
    """Splits a stream into frames. `measure` gets the first bytes of a frame, and returns the sizes of its
    header and its payload. If the header is longer than those bytes, the second size is ignored."""

    HEADER_BYTES_MAX = 20

    def __init__(self, measure):
        self.measure, self.header, self.left = measure, b"", 0

    def split(self, data):
        """Yields the header of a frame, a piece of its payload, and whether the piece is the last."""
        data = memoryview(data)
        while data:
            if not self.left:
                start = self.header + data[:self.HEADER_BYTES_MAX]
                size, payload_size = self.measure(start)
                data, self.header = data[size - len(self.header):], start[:size]
                if size > len(start):
                    return
                self.left = payload_size
            header, piece, data = self.header, data[:self.left], data[self.left:]
            self.left -= len(piece)
            if not self.left:
                self.header = b""
            yield header, piece, not self.left


class HTTP2Call:
    """The state of an HTTP/2 connection with one gRPC call. `fields` has the headers and trailers so far."""

    def __init__(self, path, body, ends_request):
        self.body, self.ends_request = memoryview(body), ends_request
        self.frames = Splitter(lambda start: (9, int.from_bytes(start[:3])))
        self.decoder, self.fields, self.payload = hpack.Decoder(), {}, b""
        # The send windows of the connection and of the stream.
        self.windows, self.initial_window = [DEFAULT_WINDOW_BYTES] * 2, DEFAULT_WINDOW_BYTES
        self.unacknowledged = 0
        self.queued = [
            v3_wire.PREFACE, v3_wire.settings(window=WINDOW_BYTES), v3_wire.window(0, WINDOW_BYTES),
            frame(HEADERS, END_HEADERS, 1, hpack.Encoder().encode(v3_wire.grpc_headers(path), huffman=False))]

    def output(self):
        """Returns the next bytes to send, if there are any."""
        frames, self.queued = self.queued, []
        if (size := min(len(self.body), FRAME_BYTES, *self.windows)) > 0:
            piece, self.body = self.body[:size], self.body[size:]
            self.windows = [window - size for window in self.windows]
            frames.append(frame(DATA, END_STREAM if self.ends_request and not self.body else 0, 1, piece))
        return b"".join(frames)

    def take(self, data):
        """Processes received bytes, and returns those that belong to the body of the response."""
        pieces = []
        for header, piece, is_last in self.frames.split(data):
            if header[3] == DATA:
                pieces.append(piece)
                continue
            self.payload += piece
            if is_last:
                self._control(*struct.unpack(">3xBBI", header), self.payload)
                self.payload = b""
        body = b"".join(pieces)
        self.unacknowledged += len(body)
        if self.unacknowledged >= WINDOW_BYTES // 4:
            self.queued += [v3_wire.window(stream, self.unacknowledged) for stream in (0, 1)]
            self.unacknowledged = 0
        return body

    def _control(self, kind, flags, stream, payload):
        if kind == HEADERS:
            self.fields.update(self.decoder.decode(payload))
        elif kind == WINDOW:
            self.windows[stream] += int.from_bytes(payload)
        elif kind == PING and not flags & ACK:
            self.queued.append(frame(PING, ACK, 0, payload))
        elif kind == SETTINGS and not flags & ACK:
            window = dict(struct.iter_unpack(">HI", payload)).get(INITIAL_WINDOW_SETTING, self.initial_window)
            self.windows[1] += window - self.initial_window
            self.initial_window = window
            self.queued.append(frame(SETTINGS, ACK, 0))
        elif kind == RESET and "grpc-status" not in self.fields:
            error = int.from_bytes(payload)
            code = {REFUSED_STREAM: UNAVAILABLE, INTERNAL_ERROR: INTERNAL}.get(error, UNKNOWN)
            raise Failure(f"RST_STREAM with error {error}", code)


async def grpc(link, path, body, ends_request):
    call = HTTP2Call(path, body, ends_request)
    messages = Splitter(lambda start: (5, int.from_bytes(start[1:5])))
    while "grpc-status" not in call.fields:
        while output := call.output():
            await link.send(output)
        for _, piece, is_last in messages.split(call.take(await link.receive())):
            yield piece, is_last
    if (code := int(call.fields["grpc-status"])) != OK:
        raise Failure(f"status {code}: {call.fields.get('grpc-message')}", code)


async def _response_head(link, status):
    """Returns the header fields of a response that must have this status, and the bytes after them."""
    data = b""
    while b"\r\n\r\n" not in data:
        data += await link.receive()
    head, _, rest = data.partition(b"\r\n\r\n")
    first, *lines = head.decode().lower().split("\r\n")
    if (found := int(first.split()[1])) != status:
        raise Failure(f"HTTP status {found}: {rest[:100]}", UNAVAILABLE if found == 503 else UNKNOWN)
    return dict(line.split(": ", 1) for line in lines), rest


def _measure_chunk(start):
    # The line break after a chunk counts as part of the next header, or of its own in the last chunk.
    end = start.find(b"\r\n", 1)
    if end < 0:
        return len(start) + 1, 0
    size = int(start[:end], 16)
    return (end + 2, size) if size else (end + 4, 0)


async def _body(link, fields, data):
    is_chunked = "content-length" not in fields
    chunks = Splitter(_measure_chunk if is_chunked else lambda _: (0, int(fields["content-length"])))
    while True:
        for _, piece, is_last in chunks.split(data):
            yield bytes(piece)
            if is_last and not (is_chunked and piece):
                return
        data = await link.receive()


async def http(link, request, yields_head=False):
    """Each line of the body is a message. With `yields_head`, an empty message stands for the head."""
    await link.send(request)
    fields, rest = await _response_head(link, 200)
    if yields_head:
        yield b"", True
    is_in_line = False
    async for data in _body(link, fields, rest):
        while data:
            piece, line_break, data = data.partition(b"\n")
            is_in_line = not line_break
            yield piece, not is_in_line
    if is_in_line:
        yield b"", True


def _measure_websocket_frame(start):
    length = int.from_bytes(start[1:2])
    size = {126: 4, 127: 10}.get(length)
    return (size, int.from_bytes(start[2:size])) if size else (2, length)


async def websocket(link, path, text):
    final = masked = 0x80
    await link.send(rawhttp.encode("GET", path, HANDSHAKE))
    _, data = await _response_head(link, 101)
    length = bytes([masked | len(text)]) if len(text) < 126 else struct.pack(">BH", masked | 126, len(text))
    # A mask of zeros leaves the text unchanged.
    await link.send(bytes([final | TEXT]) + length + bytes(4) + text)
    frames = Splitter(_measure_websocket_frame)
    while True:
        for header, piece, is_last in frames.split(data):
            if header[0] == final | CLOSE:
                return
            yield piece, is_last and header[0] >= final
        data = await link.receive()


async def tls(link, context, request):
    """Makes a handshake, and returns the first bytes of the response to `request`."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = context.wrap_bio(incoming, outgoing, server_hostname=link.address[0])

    async def complete(operation):
        while True:
            try:
                return operation()
            except ssl.SSLWantReadError:
                await link.send(outgoing.read())
                incoming.write(await link.receive())

    await complete(session.do_handshake)
    session.write(request)
    return await complete(session.read)
