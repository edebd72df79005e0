"""Runs the pods of a rendered chart as containers of `image_engine`, with their variables, volumes,
secrets, security context and probes. Each start has a new address, and the pod's name leads to the
previous one, or to none, until the test publishes it. A container that exits is not restarted, and the pause
before a stop is skipped. A hook's pod sees the other pods in a small API server, can delete them, and can create
secrets."""

import base64
import itertools
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys

import harness
import image_engine
import tls_certs

SUBNET = "10.244.0"
HOSTS_BYTES = 2048
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
# Responds with the file that has the name of the resource.
API_SERVER = """
import http.server, json, pathlib, ssl, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        file = pathlib.Path(sys.argv[1], self.path.split("?")[0].split("/")[-1])
        status, body = (200, file.read_bytes()) if file.exists() else (404, b"{}")
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)
    def do_DELETE(self):
        pathlib.Path(sys.argv[1], "deleted-" + self.path.split("-")[-1]).touch()
        self.do_GET()
    def do_POST(self):
        secret = self.rfile.read(int(self.headers["Content-Length"]))
        pathlib.Path(sys.argv[1], "created-" + json.loads(secret)["metadata"]["name"]).write_bytes(secret)
        self.send_response(201)
        self.send_header("Content-Length", len(secret))
        self.end_headers()
        self.wfile.write(secret)
    def log_message(self, *_):
        pass
server = http.server.HTTPServer(("", 443), Handler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(*sys.argv[2:])
server.socket = context.wrap_socket(server.socket, server_side=True)
print("up", flush=True)
server.serve_forever()
"""


def of_kind(objects, kind):
    return [item for item in objects if item["kind"] == kind]


def expanded(text, variables):
    """Replaces references to variables as Kubernetes does in values and arguments."""
    return re.sub(r"\$\$|\$\(([^)]+)\)", lambda found: variables.get(found[1], found[0]) if found[1] else "$", text)


def variables_of(container, pod, config_maps):
    """Returns the variables of a container. A value can refer only to earlier ones."""
    variables = {}
    for variable in container.get("env", ()):
        if "value" in variable:
            variables[variable["name"]] = expanded(variable["value"], variables)
        elif reference := variable["valueFrom"].get("configMapKeyRef"):
            assert reference["name"] in config_maps or reference["optional"]
            if (value := config_maps.get(reference["name"], {}).get(reference["key"])) is not None:
                variables[variable["name"]] = value
        else:
            assert variable["valueFrom"]["fieldRef"]["fieldPath"] == "metadata.name"
            variables[variable["name"]] = pod["metadata"]["name"]
    return variables


def pause_of(container):
    """Returns the seconds between the deletion of a pod and the signal to this container."""
    if "lifecycle" not in container:
        return 0
    seconds = container["lifecycle"]["preStop"]["exec"]["command"][-1]
    assert container["lifecycle"] == {"preStop": {"exec": {"command": ["sleep", seconds]}}}, "not implemented"
    return int(seconds)


def pod_of(stateful_set, number):
    """Returns the pod that the controller of a StatefulSet creates."""
    name, spec = f"{stateful_set['metadata']['name']}-{number}", stateful_set["spec"]
    template = spec["template"]
    claims = [{"name": volume, "persistentVolumeClaim": {"claimName": f"{volume}-{name}"}}
              for volume in (claim["metadata"]["name"] for claim in spec.get("volumeClaimTemplates", ()))]
    return {"metadata": {**template["metadata"], "name": name},
            "spec": {**template["spec"], "volumes": claims + (template["spec"].get("volumes") or [])}}


class Kubelet:
    """The pods of one StatefulSet, by their numbers. `secrets` has the keys and texts of each secret."""

    def __init__(self, image, directory):
        self.image, self.directory = image, directory
        self.secrets, self.pods, self.specs, self.addresses = {}, {}, {}, {}
        self.config_maps = {}
        self.containers, self.stateful_set, self.domain = [], None, None
        self.unused = (f"{SUBNET}.{number}" for number in itertools.count(2))
        self.machines = image_engine.Machines({})
        self.machines.wire.run("ip", "address", "add", f"{SUBNET}.1/24", "dev", "wire")
        # Otherwise the bridge takes the hardware address of a port, and changes it when pods come and go.
        self.machines.wire.run("ip", "link", "set", "wire", "address", "02:00:00:00:00:01")
        self.hosts = directory / "hosts"
        self.hosts.touch()
        self.hosts.chmod(0o644)
        self.publish()

    def apply(self, objects):
        """Sets the objects from which later pods are made."""
        [self.stateful_set] = of_kind(objects, "StatefulSet")
        self.config_maps |= {item["metadata"]["name"]: item["data"] for item in of_kind(objects, "ConfigMap")}
        spec = self.stateful_set["spec"]
        [service] = [item for item in of_kind(objects, "Service")
                     if item["metadata"]["name"] == spec["serviceName"]]
        # Otherwise Kubernetes neither starts nor names the pods as this class does.
        assert spec["podManagementPolicy"] == "Parallel"
        assert service["spec"]["clusterIP"] == "None" and service["spec"]["publishNotReadyAddresses"]
        assert service["spec"]["selector"].items() <= spec["template"]["metadata"]["labels"].items()
        self.domain = f"{spec['serviceName']}.{service['metadata']['namespace']}.svc.cluster.local"

    def host(self, number):
        return f"{self.stateful_set['metadata']['name']}-{number}.{self.domain}"

    def publish(self):
        """Lets the names of all pods resolve to their current addresses."""
        lines = [f"{address} {self.host(number)}\n" for number, address in self.addresses.items()]
        # In place and with a constant length, because containers have mounted the file and read it.
        with self.hosts.open("r+") as file:
            file.write("".join(["127.0.0.1 localhost\n", *lines]).ljust(HOSTS_BYTES, "\n"))

    def claim(self, name):
        """Returns the directory of a claim."""
        return self.directory / "claims" / name

    def _provide(self, volume, group):
        """Returns the directory of a volume, which root owns and `group` may use."""
        if "secret" not in volume:
            place = self.claim(f"empty-{len(self.containers)}" if "emptyDir" in volume
                               else volume["persistentVolumeClaim"]["claimName"])
            (place / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
            os.chown(place, 0, group)
            place.chmod(0o2775)
            return place
        secret = volume["secret"]
        place = self.directory / f"secret-{len(self.containers)}-{volume['name']}"
        place.mkdir()
        place.chmod(0o755)
        if secret.get("optional") and secret["secretName"] not in self.secrets:
            return place
        texts = self.secrets[secret["secretName"]]
        for item in secret.get("items") or [{"key": key, "path": key} for key in texts]:
            file = place / item["path"]
            file.write_text(texts[item["key"]])
            os.chown(file, 0, group)
            file.chmod(secret["defaultMode"])
        return place

    def run(self, pod, address=None, options=()):
        """Starts any pod, and returns its container. Returns the init container if that keeps the pod from starting."""
        address = address or next(self.unused)
        network = self.machines.attach(address, address)
        for spec in pod["spec"].get("initContainers", ()):
            container = self._run(spec, pod, network, options)
            harness.eventually(lambda: container.engine.poll() is not None or "keeps this" in container.log(),
                               60, "the end of the preparation")
            if container.engine.poll() is None:
                return container
            assert container.engine.returncode == 0, container.log()
        [spec] = pod["spec"]["containers"]
        return self._run(spec, pod, network, options)

    def _run(self, container, pod, network, options):
        assert not {"command", "envFrom"} & set(container), "not implemented"
        assert pause_of(container) < pod["spec"].get("terminationGracePeriodSeconds", 30)
        assert container["securityContext"] == {
            "allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]}}
        context = pod["spec"]["securityContext"]
        words = ["docker", "run", "--user", f"{context['runAsUser']}:{context['runAsGroup']}",
                 "--read-only", "--cap-drop", "ALL", "--security-opt", "no-new-privileges",
                 "--workdir", container.get("workingDir", ""), "-v", f"{self.hosts}:/etc/hosts", *options]
        variables = variables_of(container, pod, self.config_maps)
        variables |= {"HOSTNAME": pod.get("metadata", {}).get("name", "pod"),
                      "KUBERNETES_SERVICE_HOST": f"{SUBNET}.1", "KUBERNETES_SERVICE_PORT": "443"}
        words += [word for name, value in variables.items() for word in ("-e", f"{name}={value}")]
        volumes = {volume["name"]: volume for volume in pod["spec"]["volumes"] or ()}
        for mount in container["volumeMounts"] or ():
            place = self._provide(volumes[mount["name"]], context["fsGroup"])
            words += ["-v", f"{place}:{mount['mountPath']}"]
        arguments = [expanded(word, variables) for word in container.get("args", ())]
        self.containers.append(
            image_engine.Container(self.image, network, shlex.join([*words, "IMAGE", *arguments])))
        return self.containers[-1]

    def _state(self, number):
        code = self.pods[number].engine.poll()
        return {"running": {}} if code is None else {"terminated": {"exitCode": code}}

    def run_hook(self, objects):
        """Runs the hook of these objects beside the present ones. Returns its exit code and its log."""
        place = self.directory / f"api-{len(self.containers)}"
        place.mkdir(0o755)
        ca = tls_certs.CA(place, "authority")
        pair = ca.leaf("server", san=f"IP:{SUBNET}.1", usage="serverAuth")
        pods = [{**pod, "status": {"conditions": [{"type": "Ready", "status": str(
                    self.pods[number].engine.poll() is None and self.passes(number, "readiness"))}],
                                   "containerStatuses": [{"name": "etcd", "state": self._state(number)}]}}
                for number, pod in self.specs.items() if number in self.pods]
        files = {"statefulsets": json.dumps({"items": [self.stateful_set] if self.stateful_set else []}),
                 "pods": json.dumps({"items": pods}), "token": "token", "ca.crt": pathlib.Path(ca.cert).read_text()}
        for name, texts in self.secrets.items():
            data = {key: base64.b64encode(text.encode()).decode() for key, text in texts.items()}
            files[name] = json.dumps({"data": data})
        for name, text in files.items():
            (place / name).write_text(text)
            (place / name).chmod(0o644)
        place.chmod(0o755)
        [job] = [job for job in of_kind(objects, "Job") if job["metadata"]["name"].endswith("-hook")]
        with subprocess.Popen([*self.machines.wire.inside, sys.executable, "-c", API_SERVER, place, pair.cert,
                               pair.key], stdout=subprocess.PIPE, text=True) as server:
            try:
                assert server.stdout.readline() == "up\n"
                container = self.run(job["spec"]["template"], options=["-v", f"{place}:{ACCOUNT}"])
                code = container.engine.wait(job["spec"]["activeDeadlineSeconds"])
            finally:
                server.kill()
        for file in place.glob("created-*"):
            self.secrets.setdefault(file.name.removeprefix("created-"), json.loads(file.read_text())["stringData"])
        for file in place.glob("deleted-*"):
            self.delete(int(file.name.split("-")[1]))
        return code, container.log()

    def start(self, number, pod=None):
        """Starts a pod of the StatefulSet, or `pod` in its place."""
        pod = pod or pod_of(self.stateful_set, number)
        self.specs[number] = pod
        self.addresses[number] = next(self.unused)
        self.pods[number] = self.run(pod, self.addresses[number])

    def delete(self, number):
        """Stops a pod, and returns its exit code. Its address no longer responds."""
        container = self.pods.pop(number)
        code = container.engine.poll()
        if code is None:
            code = container.stop(harness.READY_SECONDS * harness.SLOWNESS)
        container.network.run("ip", "link", "delete", "eth0")
        return code

    def delete_claim(self, number):
        shutil.rmtree(self.claim(f"data-{self.stateful_set['metadata']['name']}-{number}"))

    def passes(self, number, kind):
        """Runs the probe `startup`, `liveness` or `readiness` once."""
        container, [spec] = self.pods[number], self.specs[number]["spec"]["containers"]
        assert container.engine.poll() is None, f"pod {number} has exited"
        probe = spec[f"{kind}Probe"]
        if "exec" in probe:
            return container.run(*probe["exec"]["command"]).returncode == 0
        ports = {port["name"]: port["containerPort"] for port in spec["ports"]}
        request = probe["httpGet"]
        return self.machines.wire.run(
            "curl", "-sf", "--noproxy", "*", "-m", str(probe["timeoutSeconds"]),
            f"http://{self.addresses[number]}:{ports[request['port']]}{request['path']}"
        ).returncode == 0

    def wait_for(self, number, kind):
        harness.eventually(lambda: self.passes(number, kind), 90, f"{kind} of pod {number}", 0.5)

    def close(self):
        for container in self.containers:
            # pytest shows this only for a test that has failed.
            print("---", *container.options.e[:1], *container.log().splitlines()[-25:], sep="\n")
            container.close()
        self.machines.close()
