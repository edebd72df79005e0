"""Members in containers and on machines with networks of their own, in the form that support/recovery.py checks."""

import contextlib
import ctypes
import select
import socket
import threading

import harness
import rawhttp

CLONE_NEWNET = 0x40000000


class Remote:
    """A member at the URL `client` in the network of the process `pid`. The defaults are those of etcd.

    `address` stands for the host of that URL, if this machine cannot resolve it. `log` and `alive` are functions."""

    def __init__(self, pid, name="default", client="http://127.0.0.1:2379", peer="http://localhost:2380",
                 address=None, log=lambda: "", alive=lambda: True):
        self.pid, self.name, self.client, self.peer = pid, name, client, peer
        self.current_log, self.alive = log, alive
        host, port = harness.address_of(client)
        self.address = (address or host, port)

    def log_tail(self):
        return "\n".join(self.current_log().splitlines()[-harness.LOG_TAIL_LINES:])

    def request(self, method, target, **arguments):
        with self.tunnel() as url:
            return rawhttp.request(harness.address_of(url), method, target, **arguments)

    @contextlib.contextmanager
    def tunnel(self):
        """Yields a URL on our loopback. Each connection to it becomes one new connection to the member."""
        with socket.create_server(("127.0.0.1", 0)) as listener, open(f"/proc/{self.pid}/ns/net") as network:
            thread = threading.Thread(target=self._accept, args=[listener, network], daemon=True)
            thread.start()
            try:
                yield f"http://127.0.0.1:{listener.getsockname()[1]}"
            finally:
                listener.shutdown(socket.SHUT_RDWR)
                thread.join()

    def _accept(self, listener, network):
        # Only this thread and the threads that it starts enter the member's network.
        assert harness._libc.setns(network.fileno(), CLONE_NEWNET) == 0, f"setns: error {ctypes.get_errno()}"
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._relay, args=[listener.accept()[0]], daemon=True).start()

    def _relay(self, near):
        with near, contextlib.suppress(OSError), socket.create_connection(self.address) as far:
            for end in (near, far):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for source in select.select([near, far], [], [])[0]:
                    if not (data := source.recv(1 << 16)):
                        return
                    (far if source is near else near).sendall(data)
