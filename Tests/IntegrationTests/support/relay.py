"""A TCP relay on the loopback interface, with which a test changes or delays what a member sends and receives."""

import contextlib
import select
import socket
import socketserver
import threading

import harness


class Relay(socketserver.ThreadingTCPServer):
    """Forwards connections to an address, or to the one that a function returns. `change` gets each part, and
    returns `None` to close."""

    daemon_threads = True

    def __init__(self, address, change):
        super().__init__(("127.0.0.1", harness.free_port()), None)
        self.address, self.change = address, change
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, client_address):
        address = self.address() if callable(self.address) else self.address
        with contextlib.suppress(OSError), socket.create_connection(address) as other:
            first = b""
            while True:
                for end in select.select([request, other], [], [])[0]:
                    part = end.recv(65536)
                    first = first or part
                    if not part or not (part := self.change(part, first)):
                        return
                    (other if end is request else request).sendall(part)

    def close(self):
        self.shutdown()
        self.server_close()
