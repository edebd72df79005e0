"""A minimal WebSocket client (RFC 6455). It can send frames that the protocol forbids, and returns
the responses message by message."""

import base64
import random
import socket
import ssl
import struct

TIMEOUT = 10.0
TEXT, BINARY, CLOSE, PING, PONG = 1, 2, 8, 9, 10
KEY = "dGhlIHNhbXBsZSBub25jZQ=="
HANDSHAKE = (("Upgrade", "websocket"), ("Connection", "Upgrade"), ("Sec-WebSocket-Key", KEY),
             ("Sec-WebSocket-Version", "13"))
ENDED = "the end"


def b64(text):
    return base64.b64encode(text.encode()).decode()


class WebSocket:
    """One connection. `head` is the server's response to the handshake, without its Date."""

    def __init__(self, address, path, headers=(), handshake=HANDSHAKE, method="GET", tls=False):
        self.socket = socket.create_connection(address, TIMEOUT)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            self.socket = context.wrap_socket(self.socket)
        self.pending = b""
        lines = [f"{method} {path} HTTP/1.1", "Host: 127.0.0.1"]
        lines += [f"{name}: {value}" for name, value in (*handshake, *headers)]
        self.socket.sendall(("\r\n".join(lines) + "\r\n\r\n").encode())
        while b"\r\n\r\n" not in self.pending:
            self._receive()
        head, _, self.pending = self.pending.partition(b"\r\n\r\n")
        self.head = [line for line in head.decode().split("\r\n") if not line.startswith("Date:")]

    def close(self):
        self.socket.close()

    def _receive(self):
        data = self.socket.recv(65_536)
        if not data:
            raise EOFError
        self.pending += data

    def _take(self, count):
        while len(self.pending) < count:
            self._receive()
        data, self.pending = self.pending[:count], self.pending[count:]
        return data

    def send(self, payload, opcode=TEXT, last=True, reserved=0, masked=True, length=None):
        """Sends one frame. If `length` is given, the header states it instead of the true length."""
        payload = payload.encode() if isinstance(payload, str) else payload
        count = len(payload) if length is None else length
        mask = 0x80 if masked else 0
        head = bytes([(0x80 if last else 0) | reserved << 4 | opcode])
        if count < 126:
            head += bytes([mask | count])
        elif count < 65_536:
            head += bytes([mask | 126]) + struct.pack(">H", count)
        else:
            head += bytes([mask | 127]) + struct.pack(">Q", count)
        if masked:
            key = random.randbytes(4)
            head += key
            payload = bytes(byte ^ key[place % 4] for place, byte in enumerate(payload))
        self.socket.sendall(head + payload)

    def _frame(self):
        first, second = self._take(2)
        assert first & 0x70 == 0 and second & 0x80 == 0, "not a frame from a server"
        length = second & 127
        if length == 126:
            length = struct.unpack(">H", self._take(2))[0]
        elif length == 127:
            length = struct.unpack(">Q", self._take(8))[0]
        return first, self._take(length)

    def next(self, timeout=TIMEOUT):
        """Returns the next message as (opcode, payload), ENDED at the end of the connection, or
        `None` after a timeout."""
        self.socket.settimeout(timeout)
        try:
            first, payload = self._frame()
            opcode = first & 15
            while not first & 0x80:
                first, more = self._frame()
                assert first & 15 == 0, "not a continuation"
                payload += more
            return opcode, payload
        except (EOFError, ConnectionResetError):
            return ENDED
        except TimeoutError:
            return None

    def rest(self):
        """All frames up to the end of the connection."""
        frames = []
        while True:
            frame = self.next()
            frames.append(frame)
            if frame is None or frame == ENDED:
                return frames
