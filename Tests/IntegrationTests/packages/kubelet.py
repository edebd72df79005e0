"""Runs the pods of a rendered chart as containers of `image_engine`, with their variables, volumes,
secrets, security context and probes. Each start has a new address, and the pod's name leads to the
previous one, or to none, until the test publishes it. A container that exits is not restarted."""

import itertools
import os
import re
import shlex
import shutil

import harness
import image_engine

SUBNET = "10.244.0"
HOSTS_BYTES = 2048


def of_kind(objects, kind):
    return [item for item in objects if item["kind"] == kind]


def pod_of(stateful_set, number):
    """Returns the pod that the controller of a StatefulSet creates."""
    name, spec = f"{stateful_set['metadata']['name']}-{number}", stateful_set["spec"]
    template = spec["template"]
    claims = [{"name": volume, "persistentVolumeClaim": {"claimName": f"{volume}-{name}"}}
              for volume in (claim["metadata"]["name"] for claim in spec["volumeClaimTemplates"])]
    return {"metadata": {**template["metadata"], "name": name},
            "spec": {**template["spec"], "volumes": claims + (template["spec"].get("volumes") or [])}}


class Kubelet:
    """The pods of one StatefulSet, by their numbers. `secrets` has the keys and texts of each secret."""

    def __init__(self, image, directory):
        self.image, self.directory = image, directory
        self.secrets, self.pods, self.specs, self.addresses = {}, {}, {}, {}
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
            place = self.claim(volume["persistentVolumeClaim"]["claimName"])
            (place / "lost+found").mkdir(0o700, parents=True, exist_ok=True)
            os.chown(place, 0, group)
            place.chmod(0o2775)
            return place
        secret = volume["secret"]
        texts = self.secrets[secret["secretName"]]
        place = self.directory / f"secret-{len(self.containers)}-{volume['name']}"
        place.mkdir()
        place.chmod(0o755)
        for item in secret.get("items") or [{"key": key, "path": key} for key in texts]:
            file = place / item["path"]
            file.write_text(texts[item["key"]])
            os.chown(file, 0, group)
            file.chmod(secret["defaultMode"])
        return place

    def run(self, pod, address=None):
        """Starts the container of any pod, and returns it."""
        [container] = pod["spec"]["containers"]
        assert not {"command", "lifecycle", "envFrom"} & set(container), "not carried out"
        assert "initContainers" not in pod["spec"], "not carried out"
        assert container["securityContext"] == {
            "allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]}}
        context = pod["spec"]["securityContext"]
        words = ["docker", "run", "--user", f"{context['runAsUser']}:{context['runAsGroup']}",
                 "--read-only", "--cap-drop", "ALL", "--security-opt", "no-new-privileges",
                 "-v", f"{self.hosts}:/etc/hosts"]
        variables = {}
        for variable in container.get("env", ()):
            if "valueFrom" in variable:
                assert variable["valueFrom"] == {"fieldRef": {"fieldPath": "metadata.name"}}
                value = pod["metadata"]["name"]
            else:
                value = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], variable["value"])
            variables[variable["name"]] = value
            words += ["-e", f"{variable['name']}={value}"]
        volumes = {volume["name"]: volume for volume in pod["spec"]["volumes"]}
        for mount in container["volumeMounts"]:
            place = self._provide(volumes[mount["name"]], context["fsGroup"])
            words += ["-v", f"{place}:{mount['mountPath']}"]
        address = address or next(self.unused)
        self.containers.append(image_engine.Container(
            self.image, self.machines.attach(address, address),
            shlex.join([*words, "IMAGE", *container.get("args", ())])))
        return self.containers[-1]

    def start(self, number, pod=None):
        """Starts a pod of the StatefulSet, or `pod` in its place."""
        pod = pod or pod_of(self.stateful_set, number)
        self.specs[number] = pod["spec"]["containers"][0]
        self.addresses[number] = next(self.unused)
        self.pods[number] = self.run(pod, self.addresses[number])

    def delete(self, number):
        """Stops a pod, and returns its exit code. Its address no longer responds."""
        container = self.pods.pop(number)
        code = container.stop(harness.READY_SECONDS * harness.SLOWNESS)
        container.network.run("ip", "link", "delete", "eth0")
        return code

    def delete_claim(self, number):
        shutil.rmtree(self.claim(f"data-{self.stateful_set['metadata']['name']}-{number}"))

    def passes(self, number, kind):
        """Runs the probe `startup`, `liveness` or `readiness` once."""
        container, spec = self.pods[number], self.specs[number]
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
