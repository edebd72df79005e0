"""Records what a leader sends to a joining member, with proxies in front of both peer ports, and replays the recording
to our program."""

import contextlib
import http.server
import threading

import harness
import rawhttp
import v3_client
from v3_messages import MESSAGE

# Advertised by the leader and by the member that joins. Loopback addresses that no other test uses.
LEADER, JOINING = "http://127.36.1.1:2380", "http://127.36.1.2:2380"
STREAMS = "/raft/stream/"
APPEND_RESPONSE = 4
# An idle stream without a link heartbeat is closed after 5 s.
LINK_HEARTBEAT_SECONDS = 1
# A MsgHeartbeat from 0 to 0, and the byte that means the same on msgapp.
LINK_HEARTBEAT = {"message": b"\0\0\0\0\0\0\0\x02\x08\x08", "msgapp": b"\0"}


class Handler(http.server.BaseHTTPRequestHandler):
    """Passes each request with its whole body to `respond` of the server."""

    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def body(self):
        if self.headers.get("Transfer-Encoding") != "chunked":
            return self.rfile.read(int(self.headers.get("Content-Length", 0)))
        parts = []
        while size := int(self.rfile.readline(), 16):
            parts.append(self.rfile.read(size))
            self.rfile.readline()
        self.rfile.readline()
        return b"".join(parts)

    def do_GET(self):
        with contextlib.suppress(OSError, ValueError):
            self.server.respond(self, self.body())

    do_POST = do_GET

    def reply(self, status, headers, body=b""):
        self.send_response_only(status)
        for name, value in headers:
            if name not in ("Content-Length", "Transfer-Encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def begin_stream(self, headers):
        self.send_response_only(200)
        for name, value in headers:
            self.send_header(name, value)
        self.end_headers()

    def send_chunk(self, data):
        self.wfile.write(b"%x\r\n%b\r\n" % (len(data), data))


class PeerServer(http.server.ThreadingHTTPServer):
    daemon_threads = True

    def __init__(self, url):
        super().__init__(harness.address_of(url), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, request, client_address):
        """Ignores the error, because connections break whenever a member stops."""

    def close(self):
        self.shutdown()
        self.server_close()


class Capture(PeerServer):
    """A proxy in front of a member's peer port. Keeps the last response to each plain request, all
    bytes of each stream, and all bodies that are posted."""

    def __init__(self, url, member):
        self.member = member
        self.responses, self.streams, self.posts = {}, [], []
        super().__init__(url)

    def respond(self, handler, body):
        headers = [item for item in handler.headers.items()
                   if item[0] not in ("Transfer-Encoding", "Content-Length", "Accept-Encoding")]
        with rawhttp.Wire(harness.address_of(self.member.peer), 60) as wire:
            wire.send(rawhttp.encode(handler.command, handler.path, headers, body or None))
            if not handler.path.startswith(STREAMS):
                answer = wire.response(handler.command)
                if handler.command == "POST":
                    self.posts.append((handler.path, headers, body))
                else:
                    self.responses[handler.path] = (answer.status, answer.headers, answer.body)
                handler.reply(answer.status, answer.headers, answer.body)
                return
            head = wire.head()
            if head.status != 200:
                handler.reply(head.status, head.headers)
                handler.close_connection = True
                return
            data = bytearray()
            self.streams.append((handler.path.split("/")[3], head.headers, data))
            handler.begin_stream(head.headers)
            while part := wire.chunk():
                data += part
                handler.send_chunk(part)


class Leader(PeerServer):
    """Replays a recorded leader to a joining member: first the POST requests, such as a snapshot, then
    the entries, and then the heartbeats. The heartbeats wait until the member has acknowledged the
    entries, which their commit index assumes."""

    def __init__(self, recorded):
        self.recorded = recorded
        self.posted, self.acknowledged, self.closing = (threading.Event() for _ in range(3))
        super().__init__(LEADER)
        threading.Thread(target=self.post, daemon=True).start()

    def post(self):
        member = harness.address_of(JOINING)
        for path, headers, body in self.recorded["posts"]:
            # Retries until the member listens.
            harness.eventually(lambda: rawhttp.request(
                member, "POST", path, headers=headers, body=body, timeout=60).status == 204,
                60, path)
        self.posted.set()

    def respond(self, handler, body):
        if handler.path.startswith(STREAMS):
            self.stream(handler, handler.path.split("/")[3])
        elif handler.command == "POST":
            message = MESSAGE["RaftMessage"].FromString(body)
            if (message.type == APPEND_RESPONSE and not message.reject
                    and message.index >= self.recorded["index"]):
                self.acknowledged.set()
            handler.reply(204, [])
        else:
            handler.reply(*self.recorded["responses"].get(handler.path, (404, [], b"")))

    def stream(self, handler, kind):
        """Sends all messages on every stream, because a member may reopen a stream. Raft ignores duplicates."""
        recorded = [item for item in self.recorded["streams"] if item[0] == kind]
        handler.begin_stream(recorded[0][1])
        ready = self.acknowledged if kind == "message" else self.posted
        while not ready.wait(LINK_HEARTBEAT_SECONDS):
            handler.send_chunk(LINK_HEARTBEAT[kind])
        for _, _, data in recorded:
            handler.send_chunk(data)
        while not self.closing.wait(LINK_HEARTBEAT_SECONDS):
            handler.send_chunk(LINK_HEARTBEAT[kind])

    def close(self):
        self.closing.set()
        super().close()


def record(binary, flags, fill, state):
    """Lets a member join a leader that `fill` has written to. Returns all that the leader has sent, and the final
    `state` of both members."""
    leader = harness.Member("leader", binary, flags=[
        "--initial-advertise-peer-urls", LEADER, *flags])
    joining = harness.Member("joining", binary, flags=[
        "--initial-advertise-peer-urls", JOINING, *flags])
    leader.initial_cluster = f"leader={LEADER}"
    joining.initial_cluster = f"leader={LEADER},joining={JOINING}"
    joining.state = "existing"
    things = [leader, joining]
    try:
        things += [sent := Capture(LEADER, leader), posted := Capture(JOINING, joining)]
        leader.start().wait_ready()
        fill(leader)
        assert harness.settled(lambda: leader.add_member(JOINING)).status == 200
        joining.start().wait_ready()
        fill(leader)
        expected = state(leader)
        harness.eventually(lambda: state(joining) == expected, 30, "equal states")
        with v3_client.Client(joining.client) as client:
            index = client.status().raftAppliedIndex
        streams = [(kind, headers, bytes(data)) for kind, headers, data in sent.streams if data]
        return {"responses": sent.responses, "posts": posted.posts, "streams": streams,
                "state": expected, "index": index}
    finally:
        for thing in things:
            thing.close()
