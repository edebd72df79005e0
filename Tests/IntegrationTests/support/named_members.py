"""Members with host names in their peer URLs, and a name server for them. Needs root."""

import socket
import struct
import threading

import harness


class Zone:
    """A name server for the names in `addresses`, and one that drops all queries."""

    def __init__(self, directory):
        self.network = f"127.{harness.UNSEEDED.randrange(1, 250)}.{harness.UNSEEDED.randrange(250)}"
        self.addresses, self.queries = {}, []
        self.resolv = directory / "resolv.conf"
        self.server, self.silent = (socket.socket(type=socket.SOCK_DGRAM) for _ in range(2))
        self.server.bind((f"{self.network}.53", 53))
        self.silent.bind((f"{self.network}.54", 53))
        self.server.settimeout(0.1)
        self.use(self.server)
        self.is_closed = False
        self.thread = threading.Thread(target=self._serve)
        self.thread.start()
        script = f'mount --bind {self.resolv} /etc/resolv.conf && exec "$@"'
        self.wrapper = ["unshare", "--mount", "sh", "-c", script, "sh"]

    def use(self, *servers, seconds=1):
        lines = [f"nameserver {server.getsockname()[0]}\n" for server in servers]
        self.resolv.write_text("".join(lines) + f"search .\noptions timeout:{seconds} attempts:1\n")

    def _serve(self):
        while not self.is_closed:
            try:
                query, client = self.server.recvfrom(512)
            except TimeoutError:
                continue
            labels, end = [], 12
            while query[end]:
                labels.append(query[end + 1:end + 1 + query[end]].decode())
                end += 1 + query[end]
            name, question = ".".join(labels), query[12:end + 5]
            self.queries.append(name)
            address, record = self.addresses.get(name), b""
            if address and question[-4:-2] == b"\0\1":
                record = struct.pack("!HHHIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address)
            head = struct.pack("!HHHHH", 0x8580 if address else 0x8583, 1, bool(record), 0, 0)
            self.server.sendto(query[:2] + head + question + record, client)

    def close(self):
        self.is_closed = True
        self.thread.join()
        self.server.close()
        self.silent.close()


class Pod(harness.Member):
    """A member with a host name in its peer URL, and an IP address in its client URL."""

    def __init__(self, zone, number, ports, scheme, **rest):
        self.zone, self.ports, self.host = zone, ports, f"m{number}.example.test"
        super().__init__(f"m{number}", peer=f"{scheme}://{self.host}:{ports[0]}", **rest)
        self.wrapper = zone.wrapper
        self.move(number + 1)
        self.publish()

    def move(self, number):
        self.ip = f"{self.zone.network}.{number}"
        self.client = f"http://{self.ip}:{self.ports[1]}"

    def publish(self):
        self.zone.addresses[self.host] = self.ip

    def standard_flags(self):
        words = super().standard_flags()
        words[words.index("--listen-peer-urls") + 1] = self.peer.replace(self.host, self.ip)
        return words
