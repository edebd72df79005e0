"""Runs a compose file. Each service gets a container with its own address on a shared bridge, and is reachable by its
name. Published ports are forwarded from the loopback of an isolated host, and named volumes outlive the containers. In
a stack of Docker Swarm, the name of a service resolves only when it passes its health check."""

import shlex
import subprocess
import sys

import yaml

import harness
import image_engine

# The host has the first address of the bridge. Each new or recreated container gets the next free address.
MACHINE = "172.18.0.1"
FIRST = 2
# Waits for connections to a port of the loopback and passes them on to a container.
FORWARDER = """
import asyncio, sys
async def copy(reader, writer):
    try:
        while piece := await reader.read(65536):
            writer.write(piece)
            await writer.drain()
    except OSError:
        pass
    writer.close()
async def serve(reader, writer):
    try:
        there = await asyncio.open_connection(sys.argv[2], int(sys.argv[3]))
    except OSError:
        writer.close()
        return
    await asyncio.gather(copy(reader, there[1]), copy(there[0], writer))
async def main():
    server = await asyncio.start_server(serve, "127.0.0.1", int(sys.argv[1]))
    print("up", flush=True)
    await server.serve_forever()
asyncio.run(main())
"""


class Compose:
    """A running compose file. `images` has the images by name, and `directory` holds the volumes."""

    def __init__(self, path, images, directory):
        self.images, self.directory = images, directory
        content = yaml.safe_load(path.read_text())
        assert set(content) <= {"version", "services", "volumes"}, "other keys are not implemented"
        self.services, self.volumes = content["services"], content["volumes"]
        for name, service in self.services.items():
            assert set(service) <= {"image", "restart", "stop_grace_period", "environment", "ports",
                                    "volumes", "user", "healthcheck"}, name
        self.published = {port: name for name in self.services for port, _ in self.ports(name)}
        assert len(self.published) == sum(len(self.ports(name)) for name in self.services), \
            "two services want one port of the machine"
        self.wire, self.containers, self.forwarders = None, {}, []
        self.next_address = FIRST

    def ports(self, name):
        """Returns the published ports, each as the port of the host and that of the container."""
        return [tuple(int(port) for port in text.split(":")[-2:])
                for text in self.services[name].get("ports", ())]

    def up(self, as_stack=False):
        addresses = {}
        hosts = self.directory / "hosts"
        hosts.write_text("127.0.0.1 localhost\n")
        hosts.chmod(0o644)

        def publish(name):
            with hosts.open("a") as file:
                file.write(f"{addresses[name]} {name}\n")

        for name in self.services:
            addresses[name] = f"172.18.0.{self.next_address}"
            self.next_address += 1
        self.wire = image_engine.Machines(addresses)
        self.machine.run("ip", "address", "add", f"{MACHINE}/24", "dev", "wire")
        for name, service in self.services.items():
            image = self.images[service["image"]]
            variables = service["environment"]
            if isinstance(variables, dict):
                variables = [f"{key}={value}" for key, value in variables.items()]
            if as_stack:
                variables = [variable.replace("{{.Task.ID}}", f"task-of-{name}") for variable in variables]
            words = ["docker", "run", "--name", name, "--user", service.get("user", ""),
                     "-v", f"{hosts}:/etc/hosts"]
            words += [word for variable in variables for word in ("-e", variable)]
            for volume in service["volumes"]:
                words += ["-v", self.volume(image, *volume.split(":"))]
            self.containers[name] = image_engine.Container(
                image, self.wire.networks[name], shlex.join([*words, "IMAGE"]))
            for port, inside in self.ports(name):
                self.forward(port, addresses[name], inside)
            if not as_stack:
                publish(name)
        if as_stack:
            for name in self.services:
                self.wait_healthy(name)
                publish(name)

    def is_healthy(self, name):
        """Runs the health check of the service, or else that of its image, if there is one."""
        service, container = self.services[name], self.containers[name]
        if "healthcheck" in service:
            kind, *words = (word.replace("$$", "$") for word in service["healthcheck"]["test"])
        else:
            kind, *words = container.image.health or ["NONE"]
        return kind == "NONE" or container.run(*{"CMD": [], "CMD-SHELL": ["sh", "-c"]}[kind], *words).returncode == 0

    def wait_healthy(self, name):
        harness.eventually(lambda: self.is_healthy(name), harness.READY_SECONDS, f"the health of {name}", 0.3)

    def members(self):
        """Returns a member for each service, named after it, for assert_recovered."""
        return [container.member(name=name, peer=f"http://{name}:2380") for name, container in self.containers.items()]

    @property
    def machine(self):
        """The network in which ports are published."""
        return self.wire.wire

    def volume(self, image, name, target):
        """A new named volume gets the files that the image has at its mount point."""
        assert name in self.volumes, f"no volume {name}"
        place = self.directory / name
        if not place.exists():
            done = harness.run(["cp", "-a", f"{image.root}{target}", str(place)])
            assert done.returncode == 0, done.stderr
        return f"{place}:{target}"

    def forward(self, port, address, inside):
        process = subprocess.Popen(
            [*self.machine.inside, sys.executable, "-c", FORWARDER, str(port), address,
             str(inside)], stdout=subprocess.PIPE, text=True)
        self.forwarders.append(process)
        assert process.stdout.readline() == "up\n"

    def down(self):
        """Stops and deletes the containers and the network, but keeps the volumes. Returns the exit code of each
        process 1, which must exit within its grace period."""
        codes = {}
        for name, container in self.containers.items():
            grace = self.services[name].get("stop_grace_period", "10s")
            codes[name] = container.stop(int(grace.removesuffix("s")))
        self.close()
        return codes

    def close(self):
        for container in self.containers.values():
            container.close()
        for process in self.forwarders:
            process.kill()
            process.wait()
            process.stdout.close()
        if self.wire is not None:
            self.wire.close()
        self.wire, self.containers, self.forwarders = None, {}, []
