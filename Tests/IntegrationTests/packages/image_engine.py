"""A minimal container engine for the tests of an image. It unpacks the image with umoci, and runs `docker run` lines in
new namespaces. Containers share one network, which is isolated from the machine's."""

import argparse
import json
import os
import pathlib
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile

import pytest

import harness
from remote import Remote

# The capabilities that engines give a container's root by default.
CAPABILITIES = ("audit_write chown dac_override fowner fsetid kill mknod net_bind_service net_raw "
                "setfcap setgid setpcap setuid sys_chroot").split()
# The system call filter of an old engine. A program that runs there also runs on newer engines.
OLD_DOCKER = [sys.executable, str(pathlib.Path(__file__).with_name("old_docker.py"))]


class Image:
    """An OCI archive, unpacked."""

    def __init__(self, archive):
        # The files are kept in memory, because disks are slow to delete so many new files.
        self.place = pathlib.Path(tempfile.mkdtemp(prefix="etcd-it-image-"))
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", self.place], check=True)
        self.root = self.place / "root"
        try:
            subprocess.run(["tar", "-xf", archive, "-C", self.place], check=True)
            subprocess.run(["umoci", "raw", "unpack", "--image", f"{self.place}:latest", self.root], check=True)
            [manifest] = json.loads((self.place / "manifest.json").read_text())
            config = json.loads((self.place / manifest["Config"]).read_text())["config"]
        except BaseException:
            self.close()
            raise
        self.entrypoint, self.command = config["Entrypoint"], config["Cmd"]
        self.directory, self.variables = config["WorkingDir"], config["Env"]
        self.health = config.get("Healthcheck", {}).get("Test")

    def close(self):
        subprocess.run(["umount", self.place], check=True)
        self.place.rmdir()


class Network:
    """A network namespace with its own loopback."""

    def __init__(self):
        self.holder = subprocess.Popen(
            ["unshare", "--net", "sh", "-c", "ip link set lo up && echo up && exec sleep 3600"],
            stdout=subprocess.PIPE, text=True, preexec_fn=harness._die_with_parent)
        if self.holder.stdout.readline() != "up\n":
            pytest.skip("needs ip (Debian's iproute2), and the permission to create network namespaces")
        self.inside = ["nsenter", f"--net=/proc/{self.holder.pid}/ns/net"]

    def run(self, *words):
        return harness.run([*self.inside, *words])

    def member(self, name, host):
        """Returns the member with the standard ports at this address, for assert_recovered."""
        return Remote(self.holder.pid, name, f"http://{host}:2379", f"http://{host}:2380")

    def close(self):
        self.holder.kill()
        self.holder.wait()


class Machines:
    """The networks of several machines on one bridge. The addresses are given by name."""

    def __init__(self, addresses):
        self.wire = Network()
        self.networks = {}
        self.wire.run("ip", "link", "add", "wire", "type", "bridge")
        self.wire.run("ip", "link", "set", "wire", "up")
        for name, address in addresses.items():
            self.attach(name, address)

    def attach(self, name, address):
        """Adds a machine, and returns its network."""
        port = f"port{len(self.networks)}"
        network = self.networks[name] = Network()
        for words in (f"link add {port} type veth peer name eth0 netns {network.holder.pid}",
                      f"link set {port} master wire up"):
            done = self.wire.run("ip", *words.split())
            assert done.returncode == 0, done.stderr
        network.run("ip", "address", "add", f"{address}/24", "dev", "eth0")
        network.run("ip", "link", "set", "eth0", "up")
        return network

    def close(self):
        for network in [*self.networks.values(), self.wire]:
            network.close()


OPTIONS = argparse.ArgumentParser("docker run", add_help=False, allow_abbrev=False)
for flag in ("-d", "--rm", "--read-only"):
    OPTIONS.add_argument(flag, action="store_true")
for option in ("-e", "-v", "--cap-drop", "--ulimit"):
    OPTIONS.add_argument(option, action="append", default=[])
for option in ("--name", "--user", "--security-opt", "--entrypoint", "--workdir"):
    OPTIONS.add_argument(option, default="")
# These options are ignored: all containers of a network share its loopback, and no test stops an engine.
for option in ("-p", "--restart", "--network"):
    OPTIONS.add_argument(option, action="append")
OPTIONS.add_argument("image")
OPTIONS.add_argument("command", nargs=argparse.REMAINDER)


class Container:
    """A container as `docker run` starts it, with its own layer, volumes and process namespace.
    `hosts` maps names to addresses."""

    def __init__(self, image, network, line, hosts=None):
        self.image, self.network = image, network
        words = shlex.split(line.replace("\\\n", " "))
        assert words[:2] == ["docker", "run"]
        self.options = OPTIONS.parse_args(words[2:])
        self.scratch = tempfile.mkdtemp(prefix="etcd-it-container-")
        os.chmod(self.scratch, 0o755)
        self.root = f"{self.scratch}/root"
        lines = ["127.0.0.1 localhost"] + [f"{hosts[host]} {host}" for host in hosts or ()]
        script = [f"mount -t tmpfs tmpfs {self.scratch}",
                  f"mkdir {self.scratch}/up {self.scratch}/work {self.root}",
                  f"mount -t overlay overlay -o lowerdir={image.root},"
                  f"upperdir={self.scratch}/up,workdir={self.scratch}/work {self.root}",
                  f"mount -t proc proc {self.root}/proc",
                  f"mount --bind /dev {self.root}/dev",
                  f"printf '%s\\n' {shlex.join(lines)} > {self.root}/etc/hosts"]
        for source, target in (volume.split(":")[:2] for volume in self.options.v):
            make = "mkdir -p" if os.path.isdir(source) else "install -D /dev/null"
            script += [f"{make} {self.root}{target}", f"mount --bind {source} {self.root}{target}"]
        if self.options.read_only:
            script.append(f"mount -o remount,bind,ro {self.root}")
        if self.options.entrypoint:
            command = [self.options.entrypoint, *self.options.command]
        else:
            command = [*image.entrypoint, *(self.options.command or image.command)]
        script.append("exec " + shlex.join(self.inside(*command)))
        self.log_path = f"{self.scratch}-{self.options.name}.log"
        with open(self.log_path, "wb") as log:
            self.engine = subprocess.Popen(
                [*network.inside, "unshare", "--mount", "--pid", "--fork", "--kill-child", "sh",
                 "-ec", "\n".join(script)], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def inside(self, *words):
        """Returns the command with the container's root directory, user, capabilities, limits,
        environment and system calls."""
        options = self.options
        dropped = CAPABILITIES if "ALL" in options.cap_drop else options.cap_drop
        kept = [f"+{name}" for name in CAPABILITIES if name not in dropped]
        confined = ["setpriv", "--inh-caps=-all", "--bounding-set=" + ",".join(["-all", *kept])]
        if options.user:
            user, _, group = options.user.partition(":")
            confined += [f"--reuid={user}", f"--regid={group or 0}", "--clear-groups"]
        if options.security_opt:
            assert options.security_opt == "no-new-privileges"
            confined.append("--no-new-privs")
        limits = ["prlimit", *(f"--{limit}" for limit in options.ulimit)] if options.ulimit else []
        return [*OLD_DOCKER, "chroot", self.root, *limits, *confined,
                "env", "-i", "-C", options.workdir or self.image.directory, *self.image.variables, *options.e,
                *words]

    def log(self):
        return pathlib.Path(self.log_path).read_text(errors="replace")

    def status(self):
        """Returns the kernel's status of process 1."""
        return pathlib.Path(f"/proc/{self.pid()}/status").read_text()

    def pid(self):
        """Returns the PID that the container's process 1 has on the host."""
        def child():
            assert self.engine.poll() is None, self.log()
            return self.children()
        return harness.eventually(child, 10, "process 1")[0]

    def children(self):
        place = pathlib.Path(f"/proc/{self.engine.pid}/task/{self.engine.pid}/children")
        return [int(pid) for pid in place.read_text().split()]

    def run(self, *words):
        """Runs a command like `docker exec`."""
        return harness.run(["nsenter", "-t", str(self.pid()), "--mount", "--pid", "--net",
                            *self.inside(*words)])

    def member(self, **settings):
        """Returns the member in this container, for assert_recovered. The settings are those of Remote."""
        return Remote(self.network.holder.pid, log=self.log, alive=lambda: self.engine.poll() is None, **settings)

    def is_healthy(self):
        return self.run("healthcheck").returncode == 0

    def wait_healthy(self):
        def look():
            assert self.engine.poll() is None, self.log()
            return self.is_healthy()
        try:
            harness.eventually(look, harness.READY_SECONDS, "health", 0.3)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.log()[-3000:]}") from None

    def stop(self, seconds=harness.READY_SECONDS):
        """Stops the container like `docker stop`, and returns the exit code of process 1."""
        os.kill(self.pid(), signal.SIGTERM)
        return self.engine.wait(seconds)

    def close(self):
        if self.engine.poll() is None:
            # Process 1 may outlive the engine, because a change of its user clears the parent-death signal.
            for pid in self.children():
                os.kill(pid, signal.SIGKILL)
            self.engine.kill()
            self.engine.wait()
        os.unlink(self.log_path)
        shutil.rmtree(self.scratch, ignore_errors=True)
