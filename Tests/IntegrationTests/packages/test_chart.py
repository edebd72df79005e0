"""The Helm chart: its values, its acceptance by a real API server, and the life of its pods, which run
the image in namespaces (kubelet.py). No controller, scheduler or kubelet of Kubernetes takes part."""

import base64
import concurrent.futures
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import re
import shutil
import ssl
import subprocess
import time

import pytest
import yaml

import documents
import harness
import kubelet
from backup_tools import archiving, await_archive, now, restored
from kubelet import of_kind, pod_of
from recovery import assert_recovered
import tls_certs
import v3_reference
from v3_client import Client, grpc

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="the chart runs our program only")

CHART = str(harness.ROOT / "packaging/chart")
IMAGE = "image.repository=registry.example.com/etcd-swift"
RELEASE, NAMESPACE = "shop", "store"
DOMAIN = "shop-etcd-headless.store.svc.cluster.local"
PASSWORD = "s3cret"
KEPT = {"kept": "value"}
USERS = ["auth.existingSecret=root"]
OPEN = "auth.generatePassword=false"
GENERATED = "shop-etcd-generated-password"
PEERS = "tls.peerSecret=peer"
TLS = ["tls.clientSecret=client", PEERS]
BACKUPS = ["backup.url=file:///backups", "backup.existingClaim=backups"]
MONITORING = ["metrics.serviceMonitor=true", "metrics.alerts=true", "metrics.labels.release=prometheus"]
# All features that need no custom resources.
EVERYTHING = [
    *USERS, *TLS, *BACKUPS, "tls.requireClientCertificates=true", "backup.existingSecret=s3",
    "image.pullSecrets={registry}", "persistence.storageClass=fast", "podAnnotations.team=shop",
    "nodeSelector.disk=ssd", "tolerations[0].operator=Exists", "env.ETCD_MAX_TXN_OPS=256",
    "networkPolicy.enabled=true", "networkPolicy.clients[0].podSelector.matchLabels.app=shop",
    "serviceAccount.create=true", "service.type=NodePort", "commonLabels.team=shop", "podLabels.tier=data",
    "commonAnnotations.owner=shop", "extraVolumes[0].name=extra", "extraVolumes[0].emptyDir.medium=Memory",
    "extraVolumeMounts[0].name=extra", "extraVolumeMounts[0].mountPath=/extra"]


def without_hook():
    """Returns the blocks of that section of the manual, for our release: the certificate, the values, the command."""
    manual = (harness.ROOT / "packaging/manual/kubernetes.md").read_text()
    section = manual.partition("## Install without the hook")[2].split("\n## ")[0]
    section = section.replace("name=etcd namespace=default", f"name={RELEASE}-etcd namespace={NAMESPACE}")
    section = section.replace("etcd packaging/chart -n default", f"{RELEASE} {CHART} -n {NAMESPACE}")
    return re.findall(r"```\w+\n(.*?)```", section, re.S)


def assert_shows(name, printed):
    """Compares output with the manual, whose release is etcd in the namespace default."""
    documents.assert_shows(name, printed.replace(f"{RELEASE}-etcd", "etcd").replace(f".{NAMESPACE}.", ".default.")
                           .replace(f"-n {NAMESPACE}", "-n default"))


def in_pod(node, name):
    """Runs a block of the manual that consists of `kubectl exec` commands, and compares its output."""
    commands = re.findall(r"(?m)^kubectl exec etcd-(\d) -- sh -c '(.*)'$", documents.NAMED[name].commands)
    assert len(commands) == len(documents.NAMED[name].commands.splitlines())
    assert_shows(name, "".join(until_success(node, int(number), "sh", "-c", script) for number, script in commands))


def tool(name):
    """Returns the program that scripts/test.sh has installed, or else one of the PATH."""
    path = shutil.which(name, path=f"{harness.ROOT}/.build/kubernetes/bin:{os.environ['PATH']}")
    return path or pytest.skip(f"needs {name}, or micromamba for scripts/test.sh to install it")


def helm(*words, values=(), configuration=os.devnull):
    """Runs Helm, which never sees the clusters of the machine's user."""
    return harness.run(
        [tool("helm"), *words, "--namespace", NAMESPACE, *(f"--set={value}" for value in values)],
        seconds=300, environment={"KUBECONFIG": str(configuration), "HELM_KUBEAPISERVER": ""})


def succeeded(done):
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def render(*values, options=(), chart=CHART):
    text = succeeded(helm("template", RELEASE, chart, *options, values=[IMAGE, *values]))
    return [item for item in yaml.safe_load_all(text) if item]


def parent_chart(directory, *aliases):
    """Returns a chart that contains ours under each alias, if `ALIAS.enabled` is not false."""
    parent = directory / "parent"
    shutil.copytree(CHART, parent / "charts/etcd-swift")
    (parent / "Chart.yaml").write_text(json.dumps({
        "apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [
            {"name": "etcd-swift", "version": "*", "alias": alias, "condition": f"{alias}.enabled"}
            for alias in aliases]}))
    (parent / "values.yaml").write_text(json.dumps(
        {alias: {"image": {"repository": IMAGE.split("=")[1]}} for alias in aliases}))
    return parent


def labels_in(value):
    """Returns all sets of labels and all selectors below a value."""
    if isinstance(value, dict):
        return [value] if "app.kubernetes.io/name" in value else labels_in(list(value.values()))
    return [found for element in value for found in labels_in(element)] if isinstance(value, list) else []


# The values

def test_lint():
    for values in ([], [*EVERYTHING, *MONITORING, "restore.from=/backups/a.db"]):
        succeeded(helm("lint", "--strict", CHART, values=[IMAGE, *values]))


def test_copy_of_the_folder_is_complete(tmp_path):
    """`cp -r` and `git archive` keep a link as it is."""
    copy = shutil.copytree(CHART, tmp_path / "copy", symlinks=True)
    succeeded(helm("package", copy, "--destination", tmp_path))
    [archive] = tmp_path.glob("*.tgz")
    assert render(*MONITORING, chart=archive) == render(*MONITORING)


def test_version_is_that_of_the_program():
    chart = yaml.safe_load(pathlib.Path(CHART, "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"]
    assert f"etcd-swift Version: {chart['version']}\n" in harness.run([harness.OURS, "--version"]).stdout


@pytest.mark.parametrize("value, complaint", [
    ("image.repository=", "set image.repository"),
    ("auth.rbac.rootPassword=secret", "rbac"),
    ("env.ETCD_FORCE_NEW_CLUSTER=true", "split the cluster"),
    ("env.ETCD_INITIAL_CLUSTER_STATE=new", "a second cluster"),
    ("env.A=$(B),env.B=$(A)", "cycle of references: A, B"),
    ("env.ETCD_DATA_DIR=/var/lib/etcd/$(A),env.A=$(hostname)", "A refers to $(hostname)"),
    ("env.ETCD_WAL_DIR=$(ETCD_WAL_DIR)/wal", "ETCD_WAL_DIR refers to $(ETCD_WAL_DIR)"),
    ("hook.enabled=false", "tls.peerAuto=false"),
    (f"hook.enabled=false,{PEERS}", "nothing generates the password"),
    ("replicaCount=0", "replicaCount"),
    ("fullnameOverride=" + "a" * 53, "at most 52"),
    ("tls.requireClientCertificates=true", "needs tls.clientSecret"),
    ("backup.url=file:///backups", "need backup.existingClaim"),
    ("metrics.alerts=true", "needs metrics.serviceMonitor"),
    # The jobs could choose different backups.
    ("restore.from=s3://bucket/prefix", "needs restore.line and restore.index"),
    ("restore.from=s3://bucket/a.db,restore.index=7", "need the URL of a store"),
    ("restore.from=file:///backups", "need backup.existingClaim"),
    ("backup.recipients={AGE-SECRET-KEY-1" + "Q" * 58 + "}", "not match pattern"),
    ("restore.from=s3://bucket/a.db.age", "needs restore.identitySecret"),
    ("restore.from=s3://bucket/a.db", "for a new installation")])
def test_invalid_value(value, complaint):
    done = helm("template", RELEASE, CHART, "--is-upgrade", values=[IMAGE, value])
    assert done.returncode != 0 and complaint in done.stderr, done


def test_result_does_not_vary():
    """Argo CD renders the chart again and again, without `lookup`."""
    assert render() == render() == render(options=["--is-upgrade"])


def test_values_without_hook_need_only_their_secret(tmp_path):
    (tmp_path / "values").write_text(without_hook()[1])
    objects = render(options=["-f", tmp_path / "values"])
    assert {item["kind"] for item in objects} == {"ConfigMap", "PodDisruptionBudget", "Service", "StatefulSet"}
    assert "helm.sh/hook" not in json.dumps(objects)
    assert re.findall(r'"secretName": "(.*?)"', json.dumps(objects)) == ["etcd-root", "etcd-peer"]


@pytest.mark.parametrize("value", [OPEN, *USERS, "env.ETCD_ROOT_PASSWORD_FILE=/extra/password",
                                   "extraEnvVars[0].name=ETCD_ROOT_PASSWORD,extraEnvVars[0].valueFrom.secretKeyRef.name=a"])
def test_own_choice_replaces_the_generated_password(value):
    assert GENERATED not in json.dumps(render(value))


def test_notes_explain_pods_that_wait_for_the_hook():
    notes = succeeded(helm("install", RELEASE, CHART, "--no-hooks", "--dry-run=client", values=[IMAGE]))
    assert re.search(r"wait for the secret shop-etcd-peer-.*#install-without-the-hook", notes.split("NOTES:")[1], re.S)
    assert_shows("helm-install", notes[notes.index("NOTES:"):])


def test_clusters_of_one_release_share_nothing(tmp_path):
    names = {"etcd": [], "meta": [], "second": ["nameOverride=locks"], "third": ["fullnameOverride=" + "a" * 52]}
    objects = render(*(f"{alias}.{value}" for alias in names
                       for value in [*names[alias], *EVERYTHING, *MONITORING, "tls.peerSecret="]),
                     chart=parent_chart(tmp_path, *names))
    clusters = {name: [item for item in objects if item["metadata"]["name"].startswith(name)]
                for name in ("shop-etcd", "shop-meta", "shop-locks", "a" * 52)}
    # `helm template` accepts the name of a release twice.
    clusters["shop-other"] = render(*EVERYTHING, *MONITORING, "nameOverride=other")
    for one, other in itertools.permutations(clusters.values(), 2):
        for selector, labels in itertools.product(labels_in(one), labels_in(other)):
            assert not selector.items() <= labels.items()
    for name, cluster in clusters.items():
        assert [item["kind"] for item in cluster] == [item["kind"] for item in clusters["shop-other"]]
        assert set(re.findall(r"shop-(?:etcd|meta|locks|other)|a{52}", json.dumps(cluster))) == {name}
        assert max(len(value) for labels in labels_in(cluster) for value in labels.values()) <= 63
    # Kubernetes does not let the selector of an existing release change.
    [members] = of_kind(clusters["shop-etcd"], "StatefulSet")
    assert members["spec"]["selector"] == {"matchLabels": {
        "app.kubernetes.io/name": "etcd-swift", "app.kubernetes.io/instance": RELEASE}}


def test_two_clusters_with_one_name_are_refused(tmp_path):
    parent = parent_chart(tmp_path, "config", "locks")
    for release, values in (("config-and-locks", []), (RELEASE, ["locks.nameOverride=config"])):
        done = helm("template", release, parent, values=values)
        assert done.returncode != 0 and "would both name their cluster" in done.stderr, done


def test_size_restarts_no_pod():
    [one], [three] = (of_kind(render(f"replicaCount={size}"), "StatefulSet") for size in (1, 3))
    assert one["spec"]["template"] == three["spec"]["template"]


def test_usual_values_take_effect():
    digest = "sha256:" + "0" * 64
    objects = render(
        *EVERYTHING, "persistence.storageClass=", "global.storageClass=slow", "global.imageRegistry=mirror:5000",
        "global.imagePullSecrets[0].name=mirror", f"image.digest={digest}", "pdb.minAvailable=2",
        "restore.from=/backups/a.db")
    assert {item["metadata"]["labels"]["team"] for item in objects} == {"shop"}
    assert {item["metadata"]["annotations"]["owner"] for item in objects} == {"shop"}
    [members], [budget] = of_kind(objects, "StatefulSet"), of_kind(objects, "PodDisruptionBudget")
    assert budget["spec"]["minAvailable"] == 2 and "maxUnavailable" not in budget["spec"]
    for claim in [*members["spec"]["volumeClaimTemplates"], *of_kind(objects, "PersistentVolumeClaim")]:
        assert claim["spec"]["storageClassName"] == "slow"
    for item in [members, *of_kind(objects, "Job")]:
        pod = item["spec"]["template"]["spec"]
        assert pod["imagePullSecrets"] == [{"name": "mirror"}, {"name": "registry"}]
        assert {container["image"] for container in pod["containers"] + pod.get("initContainers", [])} == {
            f"mirror:5000/etcd-swift@{digest}"}
    pod = members["spec"]["template"]
    assert pod["metadata"]["labels"]["tier"] == "data" and pod["spec"]["serviceAccountName"] == "shop-etcd"
    assert {"/extra", "/tmp"} < {mount["mountPath"] for mount in pod["spec"]["containers"][0]["volumeMounts"]}
    objects = render("persistence.enabled=false", "pdb.create=false", *(f"{name}=null" for name in (
        "commonLabels", "commonAnnotations", "podLabels", "podAnnotations", "env", "affinity", "extraEnvVars")))
    [members] = of_kind(objects, "StatefulSet")
    assert "volumeClaimTemplates" not in members["spec"] and not of_kind(objects, "PodDisruptionBudget")


def test_tools_use_the_directories_of_the_members():
    objects = render(*BACKUPS, "restore.from=/backups/a.db", "env.ETCD_DATA_DIR=/var/lib/etcd/other",
                     "env.ETCD_WAL_DIR=/var/lib/etcd/log", "hook.enabled=false", PEERS, OPEN)
    [members] = of_kind(objects, "StatefulSet")
    for container in [*members["spec"]["template"]["spec"]["initContainers"],
                      *(job["spec"]["template"]["spec"]["containers"][0] for job in of_kind(objects, "Job"))]:
        assert {"--data-dir=/var/lib/etcd/other", "--wal-dir=/var/lib/etcd/log"} < set(container["args"])


@pytest.mark.parametrize("url", ["", "s3://other/prefix"])
def test_restore_jobs_get_the_store_settings_and_the_identity(url):
    objects = render(
        *EVERYTHING, f"backup.url={url}", "restore.from=s3://bucket/prefix/a.db.age", "restore.identitySecret=age-key",
        "env.ETCD_BACKUP_S3_INSTANCE_METADATA=true", "extraEnvVars[0].name=HTTPS_PROXY",
        "extraEnvVars[0].valueFrom.secretKeyRef.name=proxy")
    jobs = [item for item in objects if "age-key" in json.dumps(item)]
    assert [job["metadata"]["name"] for job in jobs] == [f"shop-etcd-{number}-restore" for number in range(3)]
    pod = jobs[0]["spec"]["template"]["spec"]
    assert pod["serviceAccountName"] == "shop-etcd"
    assert {item["name"]: item.get("value") or item["valueFrom"] for item in pod["containers"][0]["env"]} == {
        "ETCD_NAME": "shop-etcd-0", "ETCD_BACKUP_URL": "s3://bucket", "ETCD_BACKUP_S3_INSTANCE_METADATA": "true",
        "HTTPS_PROXY": {"secretKeyRef": {"name": "proxy"}}}


def test_archive_and_restore_of_a_point_in_time():
    def arguments(index):
        objects = render(PEERS, OPEN, *BACKUPS, "hook.enabled=false", "restore.from=file:///backups",
                         "restore.line=c6d2370f", options=[f"--set-json=restore.index={index}"])
        return set.intersection(*(set(job["spec"]["template"]["spec"]["containers"][0]["args"])
                                  for job in of_kind(objects, "Job")))
    shared = arguments(51200000)
    assert {"file:///backups", "--line=c6d2370f", "--index=51200000"} <= shared
    assert {word.split("=")[0] for word in shared - arguments(7)} == {"--index", "--initial-cluster-token"}
    assert "ARCHIVE" not in json.dumps(render(*BACKUPS))
    assert '"ETCD_BACKUP_ARCHIVE_INTERVAL", "value": "10s"' in json.dumps(
        render(*BACKUPS, "backup.archiveInterval=10s"))


def test_compaction_is_that_of_the_packages_unless_it_is_set():
    def compaction(*values):
        [members] = of_kind(render(*values), "StatefulSet")
        return {f'{item["name"]}="{item["value"]}"' for item in pod_of(members, 0)["spec"]["containers"][0]["env"]
                if "COMPACTION" in item["name"]}
    packaged = (harness.ROOT / "config/etcd-swift.conf").read_text()
    assert compaction() == set(re.findall(r"(?m)^ETCD_AUTO_COMPACTION.*", packaged))
    assert compaction("env.ETCD_AUTO_COMPACTION_RETENTION=1h") == {'ETCD_AUTO_COMPACTION_RETENTION="1h"'}


def test_variables_override_those_of_the_chart(tmp_path):
    wanted = {"ETCD_QUOTA_BACKEND_BYTES": "8589934592", "ETCD_BACKUP_RETENTION": "0",
              "ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION": "false"}
    # Without quotes, so that Helm reads numbers and booleans.
    (tmp_path / "values").write_text("env:\n" + "".join(f"  {n}: {v}\n" for n, v in wanted.items()))
    [members] = of_kind(render(*TLS, *BACKUPS, options=["-f", tmp_path / "values"]), "StatefulSet")
    variables = pod_of(members, 0)["spec"]["containers"][0]["env"]
    for name, value in wanted.items():
        assert [item["value"] for item in variables if item["name"] == name] == [value]


def field(name, path):
    return {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}


def started(env, extra):
    """Returns the variables and the arguments that the member of pod 1, its init container and its restore job get."""
    objects = render(*BACKUPS, "restore.from=s3://bucket/a.db", options=[
        f"--set-json=env={json.dumps(env)}", f"--set-json=extraEnvVars={json.dumps(extra)}"])
    maps = {item["metadata"]["name"]: item["data"] for item in of_kind(objects, "ConfigMap")}
    maps["site"] = {"zone": "east"}
    member = pod_of(of_kind(objects, "StatefulSet")[0], 1)
    [job] = [{**job["spec"]["template"], "metadata": {"name": "shop-etcd-1-restore-x7k2p"}}
             for job in of_kind(objects, "Job") if job["metadata"]["name"] == "shop-etcd-1-restore"]
    results = []
    for pod, kind in [(member, "containers"), (member, "initContainers"), (job, "containers")]:
        [container] = pod["spec"][kind]
        variables = kubelet.variables_of(container, pod, maps)
        # Server-side apply refuses a name that occurs twice.
        assert len({item["name"] for item in container["env"]}) == len(container["env"])
        results.append((variables, [kubelet.expanded(word, variables) for word in container["args"]]))
    return results


ZONE = {"name": "ZONE", "valueFrom": {"configMapKeyRef": {"name": "site", "key": "zone"}}}


def test_variables_follow_those_that_they_refer_to():
    extra = [{"name": "Z", "value": "z"}, ZONE, {"name": "Y", "value": "$(Z)-$(ZONE)"}, {"name": "X", "value": 7}]
    env = {"A": "$(B)", "B": "$(X)$(my.y)", "my.y": "$(Y)", "X": "replaced", "SELF": "$(SELF):$(UNKNOWN)",
           "C": "$$(D)", "D": "$$$(C)", "E": "$(ETCD_DATA_DIR) $$(ETCD_DATA_DIR) $(ETCD_BACKUP_URL) $(ETCD_NAME)",
           "ETCD_BACKUP_S3_REGION": "$(ETCD_LOG_LEVEL)", "ETCD_LOG_LEVEL": "$(A)"}
    (member, _), _, (job, _) = started(env, [field("Z", "metadata.name"), *extra, {"name": "W", "value": "$(V)"},
                                             {"name": "V", "value": "v"}])
    for variables in (member, job):
        assert variables.items() >= {
            "A": "7z-east", "SELF": "$(SELF):$(UNKNOWN)", "C": "$(D)", "D": "$$(D)", "W": "v",
            "E": "/var/lib/etcd/data $(ETCD_DATA_DIR) file:///backups shop-etcd-1",
            "ETCD_BACKUP_S3_REGION": "7z-east"}.items()
        assert [name for name in variables if name in ("X", "Y", "Z", "ZONE")] == [item["name"] for item in extra]
    assert {name for name in job if name.startswith("ETCD")} == {
        "ETCD_NAME", "ETCD_BACKUP_URL", "ETCD_BACKUP_S3_REGION"}
    assert job["ETCD_BACKUP_URL"] == "s3://bucket"


def test_tools_expand_the_directories_as_the_members_do():
    (member, _), *tools = started(
        {"ETCD_DATA_DIR": "$(POD)/$(MY_NAME)", "ETCD_WAL_DIR": "$(ETCD_DATA_DIR)/$(ETCD_NAME)-$$(ETCD_NAME)",
         "POD": "/var/lib/etcd/$(ZONE)"}, [ZONE, field("MY_NAME", "metadata.name")])
    data = "/var/lib/etcd/east/shop-etcd-1"
    wal = f"{data}/shop-etcd-1-$(ETCD_NAME)"
    for _, arguments in tools:
        assert {f"--data-dir={data}", f"--wal-dir={wal}"} < set(arguments)
    assert (member["ETCD_DATA_DIR"], member["ETCD_WAL_DIR"]) == (data, wal)
    assert tools[0][0]["POD"] == "shop-etcd-1"


def test_restore_refuses_a_directory_that_only_the_member_knows():
    options = ["--set=env.ETCD_DATA_DIR=/var/lib/etcd/$(NODE)",
               f"--set-json=extraEnvVars={json.dumps([field('NODE', 'spec.nodeName')])}"]
    render(options=options)
    done = helm("template", RELEASE, CHART, *options, values=[IMAGE, "restore.from=s3://bucket/a.db"])
    assert done.returncode != 0 and "NODE has another value in a restore job" in done.stderr, done


def test_member_serves_for_a_while_before_it_stops():
    """Kubernetes before 1.34 ignores minReadySeconds for pods that start in parallel."""
    [members] = of_kind(render("terminationGracePeriodSeconds=8"), "StatefulSet")
    pod = members["spec"]["template"]["spec"]
    assert kubelet.pause_of(pod["containers"][0]) == 10
    # The pause counts against the grace period.
    assert pod["terminationGracePeriodSeconds"] == 10 + 8


def test_alerts_watch_what_the_monitor_scrapes(tmp_path):
    objects = render(*MONITORING)
    [monitor], [rules] = of_kind(objects, "ServiceMonitor"), of_kind(objects, "PrometheusRule")
    [endpoint] = monitor["spec"]["endpoints"]
    [scraped] = [
        service for service in of_kind(objects, "Service")
        if monitor["spec"]["selector"]["matchLabels"].items() <= service["metadata"]["labels"].items()
        and endpoint["port"] in [port["name"] for port in service["spec"]["ports"]]]
    assert scraped["spec"]["publishNotReadyAddresses"]
    (tmp_path / "rules").write_text(yaml.safe_dump(rules["spec"]))
    count = pathlib.Path(CHART, "prometheus-alerts.yml").read_text().count("- alert:")
    assert f" {count} rules" in succeeded(harness.run(["promtool", "check", "rules", tmp_path / "rules"]))
    job = endpoint["relabelings"][0]["replacement"]
    for group in rules["spec"]["groups"]:
        for rule in group["rules"]:
            assert set(re.findall(r'job=~?"(.*?)"', rule["expr"])) == {job}, rule


# The API server

class APIServer:
    """A kube-apiserver on the loopback, which keeps its objects in `member`."""

    def __init__(self, program, member, directory):
        ca = tls_certs.CA(directory, "ca")
        pair = ca.leaf("server", san="IP:127.0.0.1", usage="serverAuth")
        self.ca_file = ca.cert
        self.context = ssl.create_default_context(cafile=ca.cert)
        self.port, self.log = harness.free_port(), directory / "log"
        (directory / "tokens").write_text("token,admin,1,system:masters\neditor,editor,2\n")
        # The kubeconfig of the administrator, and that of a user who has no permissions yet.
        self.configuration, self.editor = directory / "kubeconfig", directory / "editor"
        for file, token in [(self.configuration, "token"), (self.editor, "editor")]:
            file.write_text(json.dumps({
                "apiVersion": "v1", "kind": "Config", "current-context": "test",
                "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
                "users": [{"name": "test", "user": {"token": token}}],
                "clusters": [{"name": "test", "cluster": {
                    "server": f"https://127.0.0.1:{self.port}", "certificate-authority": ca.cert}}]}))
        with self.log.open("wb") as log:
            self.process = subprocess.Popen([
                program, f"--etcd-servers={member.client}", "--bind-address=127.0.0.1",
                f"--secure-port={self.port}", "--advertise-address=127.0.0.1",
                f"--tls-cert-file={pair.cert}", f"--tls-private-key-file={pair.key}",
                f"--token-auth-file={directory}/tokens", "--service-account-issuer=test",
                "--authorization-mode=RBAC",
                f"--service-account-key-file={pair.cert}",
                f"--service-account-signing-key-file={pair.key}",
                "--service-cluster-ip-range=10.96.0.0/24", "--endpoint-reconciler-type=none",
                "--enable-priority-and-fairness=false", "--watch-cache=false",
                # No controller creates the default account.
                "--disable-admission-plugins=ServiceAccount",
            ], stdout=log, stderr=log, preexec_fn=harness._die_with_parent)

    def request(self, path, body=None, method="POST"):
        """Sends a GET, or `body` with `method`. Returns status and text."""
        assert self.process.poll() is None, self.log.read_text()[-4000:]
        connection = http.client.HTTPSConnection(
            "127.0.0.1", self.port, context=self.context, timeout=120)
        try:
            connection.request(method if body else "GET", path, body and json.dumps(body), {
                "Authorization": "Bearer token", "Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def list(self, group, resource):
        return json.loads(self.request(f"/{group}/namespaces/{NAMESPACE}/{resource}")[1])["items"]

    def run_hook(self, objects, directory):
        """Runs the command of the hook on this machine, with the rights that the chart gives it."""
        *access, job = [item for item in objects if "helm.sh/hook" in item["metadata"].get("annotations", {})]
        for item in access:
            group = "api/v1" if item["apiVersion"] == "v1" else f"apis/{item['apiVersion']}"
            path = f"/{group}/namespaces/{NAMESPACE}/{item['kind'].lower()}s"
            status, text = self.request(path, item)
            if status == 409:
                status, text = self.request(f"{path}/{item['metadata']['name']}", item, "PUT")
            assert status in (200, 201), text
        pod = job["spec"]["template"]["spec"]
        _, text = self.request(f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts/{pod['serviceAccountName']}/token",
                               {"spec": {}})
        (directory / "token").write_text(json.loads(text)["status"]["token"])
        shutil.copy(self.ca_file, directory / "ca.crt")
        _, *arguments = (kubelet.expanded(word, {}) for word in pod["containers"][0]["args"])
        return harness.run([harness.OURS, *arguments, f"--service-account={directory}"], seconds=120, environment={
            "KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(self.port)})

    def admit(self, pod):
        return self.request(f"/api/v1/namespaces/{NAMESPACE}/pods?dryRun=All", {
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "pod"}, "spec": pod["spec"]})


@pytest.fixture(scope="module")
def shared_server(tmp_path_factory):
    """An API server and its member. The server exits if a step of its startup takes half a minute,
    so its tests must run alone."""
    tool("helm")
    program = tool("kube-apiserver")
    with contextlib.closing(harness.single()) as member:
        made = APIServer(program, member, tmp_path_factory.mktemp("api-server"))
        try:
            harness.eventually(lambda: made.request("/readyz")[0] == 200, 600, "the API server", 1)
            assert made.request("/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": {
                "pod-security.kubernetes.io/enforce": "restricted"}}})[0] == 201
            yield made, member
        finally:
            made.process.kill()
            made.process.wait()


@pytest.fixture
def server(shared_server):
    """The API server with an empty namespace. No controller would empty it, so its keys are deleted."""
    made, member = shared_server
    with Client(member.client) as client:
        for item in client.prefix("/registry/", keys_only=True).kvs:
            if f"/{NAMESPACE}/".encode() in item.key:
                client.delete(item.key)
    return made


@pytest.mark.long
@pytest.mark.alone
def test_objects_return_after_a_restore_to_a_point_in_time(start, closing, tmp_path):
    def serve(member):
        (tmp_path / member.name).mkdir()
        made = APIServer(tool("kube-apiserver"), member, tmp_path / member.name)
        closing(made.process)
        harness.eventually(lambda: made.request("/readyz")[0] == 200, 600, "the API server", 1)
        return made
    url, path = f"file://{tmp_path}/backups", f"/api/v1/namespaces/{NAMESPACE}/configmaps"
    member = start(flags=archiving(url))
    await_archive(member)
    api = serve(member)
    assert api.request("/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})[0] == 201
    for name in "abc":
        assert api.request(path, {"metadata": {"name": name}, "data": {"color": name}})[0] == 201
    before, moment = api.list("api/v1", "configmaps"), now()
    api.request(path, {"kind": "DeleteOptions", "apiVersion": "v1"}, "DELETE")
    assert len(before) == 3 and not api.list("api/v1", "configmaps")
    api.process.kill()
    with Client(member.client) as client:
        assert client.call("Compact", revision=client.get("a").header.revision, physical=True).ok
    await_archive(member)
    copy = restored(closing, url, "--at", moment)
    assert serve(copy).list("api/v1", "configmaps") == before
    assert_recovered([copy], {})


@pytest.mark.alone
def test_api_server_accepts_the_chart_and_the_hook_guards_upgrades(server, tmp_path):
    def run(*words, values):
        succeeded(helm(*words, "--no-hooks", CHART, values=values, configuration=server.configuration))

    account = tmp_path / "account"
    account.mkdir()

    def refusal(*values):
        done = server.run_hook(render(*values), account)
        assert done.returncode == 1, done
        return done.stderr

    # The certificate of the peers is generated once.
    secrets = []
    for _ in range(2):
        succeeded(server.run_hook(render(), account))
        secrets += [item["data"] for item in server.list("api/v1", "secrets?fieldSelector=type=kubernetes.io/tls")]
    assert secrets == [secrets[0]] * 2 and set(secrets[0]) == {"tls.crt", "tls.key", "ca.crt"}
    assert "would not start" in refusal("env.ETCD_HEARTBEAT_INTERVAL=often")

    restore = [*EVERYTHING, "restore.from=/backups/a.db.age", "restore.identitySecret=age"]
    succeeded(server.run_hook(render(*restore), account))
    run("install", RELEASE, values=[IMAGE, *restore])
    jobs = server.list("apis/batch/v1", "jobs")
    assert len(jobs) == 3
    assert [item["spec"]["replicas"] for item in server.list("apis/apps/v1", "statefulsets")] == [0]
    for job in jobs:
        name = job["metadata"]["name"]
        assert f"{name} has not succeeded" in refusal(*EVERYTHING)
        status, text = server.request(f"/apis/batch/v1/namespaces/{NAMESPACE}/jobs/{name}/status",
                                      {**job, "status": {"succeeded": 1}}, "PUT")
        assert status == 200, text
    succeeded(server.run_hook(render(*EVERYTHING), account))
    run("upgrade", "--reuse-values", RELEASE, values=["restore.from="])
    # A rollback runs the hook of its revision.
    assert "a revision from after the restore" in refusal(*restore)
    renamed = refusal("fullnameOverride=other")
    assert "fullnameOverride=shop-etcd" in renamed
    assert_shows("helm-refusal", renamed)
    assert "kubernetes.md#grow-the-volumes" in refusal(*EVERYTHING, "persistence.size=9Gi")
    claims = server.list("api/v1", "persistentvolumeclaims")
    assert [claim["metadata"].get("deletionTimestamp") for claim in claims] == [None] * 3
    run("install", "plain", values=[IMAGE, "persistence.enabled=false"])
    sets = server.list("apis/apps/v1", "statefulsets")
    assert [item["spec"]["replicas"] for item in sets] == [3, 3]
    assert len(server.list("apis/policy/v1", "poddisruptionbudgets")) == 2
    [hook] = of_kind(render(*EVERYTHING), "Job")
    # The level is enforced for pods only.
    for pod in [hook["spec"]["template"], jobs[0]["spec"]["template"], *(pod_of(item, 0) for item in sets)]:
        status, text = server.admit(pod)
        assert status == 201, text
        del pod["spec"]["securityContext"]
        status, text = server.admit(pod)
        assert status == 403 and "violates PodSecurity" in text, text


@pytest.mark.alone
def test_each_alias_has_a_hook_of_its_own(server, tmp_path):
    parent, account = parent_chart(tmp_path, "etcd", "meta"), tmp_path / "account"
    account.mkdir()

    def hook(*values):
        return server.run_hook(render(*values, chart=parent), account)

    for _ in range(2):
        succeeded(helm("upgrade", "--install", "--no-hooks", RELEASE, parent, configuration=server.configuration))
    for members in server.list("apis/apps/v1", "statefulsets"):
        pod = pod_of(members, 0)
        pod["metadata"]["labels"]["statefulset.kubernetes.io/pod-name"] = pod["metadata"]["name"]
        status, text = server.request(f"/api/v1/namespaces/{NAMESPACE}/pods", pod)
        assert status == 201, text
    for alias, other in itertools.permutations(["etcd", "meta"]):
        succeeded(hook(f"{other}.enabled=false"))
        assert f"fullnameOverride=shop-{alias}" in hook(f"{other}.enabled=false", f"{alias}.nameOverride=other").stderr
    assert len(server.list("api/v1", "secrets?fieldSelector=type=kubernetes.io/tls")) == 2
    # Only the pod still has the previous directory.
    path = f"/apis/apps/v1/namespaces/{NAMESPACE}/statefulsets/shop-meta"
    assert server.request(path, {"kind": "DeleteOptions"}, "DELETE")[0] == 200
    assert "cannot change" in hook("etcd.enabled=false", "meta.env.ETCD_DATA_DIR=/other").stderr


@pytest.mark.alone
def test_role_edit_installs_without_hook(server, tmp_path):
    # No controller combines these two into the role `edit`.
    for role in ("system:aggregate-to-edit", "system:aggregate-to-view"):
        assert server.request(f"/apis/rbac.authorization.k8s.io/v1/namespaces/{NAMESPACE}/rolebindings", {
            "metadata": {"name": role}, "roleRef": {"kind": "ClusterRole", "name": role},
            "subjects": [{"kind": "User", "name": "editor"}]})[0] == 201
    certificate, values, command = without_hook()
    path = ":".join([os.path.dirname(tool("kubectl")), os.path.dirname(tool("helm")), os.environ["PATH"]])

    def shell(script):
        return harness.run(["bash", "-eo", "pipefail", "-c", f"cd {tmp_path}\n{script}"], seconds=300, environment={
            "PATH": path, "HOME": str(tmp_path), "KUBECONFIG": str(server.editor), "HELM_KUBEAPISERVER": ""})

    succeeded(shell(certificate))
    assert "forbidden" in helm("install", "guarded", CHART, values=[IMAGE], configuration=server.editor).stderr
    for size, tag in [(3, "one"), (3, "one"), (5, "two")]:
        (tmp_path / "values.yaml").write_text(
            f"{values}replicaCount: {size}\nimage: {{repository: etcd-swift, tag: {tag}}}\n"
            "networkPolicy: {enabled: true}\nserviceAccount: {create: true}\n")
        succeeded(shell(command))
        for release, *options in [["plain"], ["skipping", "--no-hooks"]]:
            succeeded(helm("upgrade", "--install", release, CHART, "-f", tmp_path / "values.yaml", *options,
                           configuration=server.editor))
        assert [item["spec"]["replicas"] for item in server.list("apis/apps/v1", "statefulsets")] == [size] * 3
    for members in server.list("apis/apps/v1", "statefulsets"):
        secrets = [json.loads(server.request(f"/api/v1/namespaces/{NAMESPACE}/secrets/{name}")[1])
                   for name in re.findall(r'"secretName": "(.*?)"', json.dumps(members["spec"]))]
        assert [set(secret["data"]) for secret in secrets] == [{"etcd-root-password"}, {"tls.crt", "tls.key", "ca.crt"}]


@pytest.mark.alone
def test_only_a_new_cluster_gets_a_password(server, tmp_path):
    base = f"/api/v1/namespaces/{NAMESPACE}"

    def run(*words, values=()):
        return succeeded(helm(*words, "--no-hooks", values=values, configuration=server.configuration))

    def synced(*values):
        """Runs the hook as a templating tool renders it, and returns the password."""
        succeeded(server.run_hook(render(*values), tmp_path))
        data = json.loads(server.request(f"{base}/secrets/{GENERATED}")[1])["data"]
        return base64.b64decode(data["etcd-root-password"]).decode()

    def delete(path):
        assert server.request(f"{base}/{path}", {"kind": "DeleteOptions"}, "DELETE")[0] == 200

    def template():
        return server.list("apis/apps/v1", "statefulsets")[0]["spec"]["template"]

    # A release from a chart whose values have no generatePassword.
    old = shutil.copytree(CHART, tmp_path / "old")
    (old / "values.yaml").write_text(re.sub(r"  generatePassword: .*\n", "", (old / "values.yaml").read_text()))
    run("install", RELEASE, old, values=[IMAGE, PEERS])
    before, [members] = template(), server.list("apis/apps/v1", "statefulsets")
    assert server.request(f"{base}/persistentvolumeclaims", {
        "metadata": {"name": "data-shop-etcd-0", "labels": members["spec"]["selector"]["matchLabels"]},
        "spec": members["spec"]["volumeClaimTemplates"][0]["spec"]})[0] == 201
    for options, values in [(["--reuse-values"], []), ([], [IMAGE, PEERS]), ([], [IMAGE, PEERS, "hook.enabled=false"])]:
        assert "Authentication is off" in run("upgrade", RELEASE, CHART, *options, values=values)
        assert template() == before
    assert synced(PEERS) == ""
    # Only the claim tells of the earlier cluster.
    run("uninstall", RELEASE)
    delete(f"secrets/{GENERATED}")
    assert "stays as it was" in run("install", RELEASE, CHART, "--dry-run=server", values=[IMAGE]).split("NOTES:")[1]
    assert synced() == synced() == ""
    delete("persistentvolumeclaims/data-shop-etcd-0")
    password = synced()
    assert re.fullmatch("[0-9a-f]{32}", password)
    notes = run("install", RELEASE, CHART, values=[IMAGE])
    command = re.search("kubectl .* get secret .*", notes)[0]
    assert password == succeeded(harness.run(["sh", "-c", command], environment={
        "PATH": f"{os.path.dirname(tool('kubectl'))}:{os.environ['PATH']}", "HOME": str(tmp_path),
        "KUBECONFIG": str(server.configuration)}))
    before = template()
    run("upgrade", RELEASE, CHART, values=[IMAGE, "replicaCount=5"])
    assert template() == before and synced("replicaCount=5") == password
    delete(f"secrets/{GENERATED}")
    assert f"{GENERATED} is missing" in server.run_hook(render("replicaCount=5"), tmp_path).stderr
    run("uninstall", RELEASE)
    restore = render("restore.from=s3://bucket/a.db", "fullnameOverride=restored")
    assert "users of its backup" in server.run_hook(restore, tmp_path).stderr
    # The pods of an installation without hooks wait for the secret.
    run("install", RELEASE, CHART, values=[IMAGE])
    assert synced() not in ("", password)
    [rules] = [role["rules"] for role in of_kind(render(), "Role")]
    assert [(rule["verbs"], rule.get("resourceNames")) for rule in rules if "secrets" in rule["resources"]] == [
        (["create"], None), (["get", "update"], [GENERATED])]


# The pods

@pytest.fixture
def node(image, closing, tmp_path):
    """A kubelet with the secrets that USERS and TLS name, `other` from a third CA, and the secret that the hook leaves
    for a cluster without authentication."""
    made = closing(kubelet.Kubelet(image, tmp_path))
    made.secrets["root"] = {"etcd-root-password": PASSWORD}
    made.secrets[GENERATED] = {"etcd-root-password": ""}
    for side in ("client", "peer", "other"):
        ca = tls_certs.CA(tmp_path, f"{side}-ca")
        pair = ca.leaf(side, san=f"DNS:*.{DOMAIN}", usage="serverAuth,clientAuth")
        files = {"tls.crt": pair.cert, "tls.key": pair.key, "ca.crt": ca.cert}
        made.secrets[side] = {key: pathlib.Path(path).read_text() for key, path in files.items()}
    return made


def bring_up(node, *numbers):
    """Starts pods, publishes their names once their members run, and waits until they are ready."""
    for number in numbers:
        node.start(number)
    for number in numbers:
        pod = node.pods[number]
        harness.eventually(lambda: pod.pid() and "starting an etcd server" in pod.log(), 60,
                           f"the start of pod {number}", 0.5)
    # The first lookups of these members, and of their peers, must fail or find old addresses.
    time.sleep(1)
    node.publish()
    for number in numbers:
        for probe in ("startup", "readiness", "liveness"):
            node.wait_for(number, probe)


def until_success(node, number, *words):
    """Runs a command in a pod until it succeeds, because an election may interrupt any of them."""
    def attempt():
        done = node.pods[number].run(*words)
        if done.returncode != 0:
            raise ValueError(done.stderr)
        return done
    return harness.eventually(attempt, 60, " ".join(words), 0.5).stdout


def password_of(node):
    return node.secrets[GENERATED]["etcd-root-password"] or PASSWORD


def etcdctl(node, number, *words, as_root=False):
    return until_success(node, number, "etcdctl", *[f"--user=root:{password_of(node)}"] * as_root, *words)


def recovered(node, writes, as_root=False, has_tls=False, peer_scheme="https", only=None):
    """Asserts that all pods have recovered as one cluster. Returns the IDs of the members by name."""
    files = (node.secrets["client"][key].encode() for key in ("ca.crt", "tls.key", "tls.crt"))
    members = [pod.member(name=f"shop-etcd-{number}", address=node.addresses[number],
                          client=f"{'https' if has_tls else 'http'}://{node.host(number)}:2379",
                          peer=f"{peer_scheme}://{node.host(number)}:2380") for number, pod in node.pods.items()]
    assert_recovered(members, writes, only=only, tls=grpc.ssl_channel_credentials(*files) if has_tls else None,
                     user=("root", password_of(node)) if as_root else None)
    listed = json.loads(etcdctl(node, 0, "member", "list", "-w", "json", as_root=as_root))["members"]
    return {member["name"]: member["ID"] for member in listed}


def age_key():
    """Returns the text of a new identity file, and its recipient."""
    identity = succeeded(harness.run(["age-keygen"]))
    return identity, re.search(r"age1\w+", identity)[0]


def other_pod(node, arguments, claims):
    """Returns a pod with the restrictions of a member, and with `claims` by their mount paths."""
    spec = pod_of(node.stateful_set, 0)["spec"]
    mounts = [{"name": claim, "mountPath": path} for path, claim in claims.items()]
    return {"spec": {
        **spec, "initContainers": [],
        "containers": [{**spec["containers"][0], "args": arguments, "env": [], "volumeMounts": mounts}],
        "volumes": [{"name": claim, "persistentVolumeClaim": {"claimName": claim}}
                    for claim in claims.values()]}}


@pytest.mark.long
def test_growth_and_rolling_update_under_writes(node):
    node.apply(render(PEERS))
    bring_up(node, 2, 0, 1)
    first = recovered(node, {})
    endpoints = ",".join(f"{node.host(number)}:2379" for number in range(3))
    writer = node.run(other_pod(node, ["sh", "-c", f"""
        for n in $(seq 100000); do
            etcdctl --endpoints={endpoints} put key-$n x >/dev/null && echo key-$n written
            sleep 0.2
        done"""], {}))

    def acknowledged():
        return dict.fromkeys(re.findall(r"(key-\d+) written", writer.log()), "x")

    def wait_for_writes():
        before = len(acknowledged())
        harness.eventually(lambda: len(acknowledged()) > before + 1, 60, "writes continue")

    def roll():
        for number in (2, 1, 0):
            assert node.delete(number) == 0
            wait_for_writes()
            bring_up(node, number)

    wait_for_writes()
    node.apply(render(PEERS, "env.ETCD_MAX_TXN_OPS=256"))
    roll()
    assert recovered(node, acknowledged()) == first
    # The controller starts the new pods together, and then updates the old ones.
    node.apply(render(PEERS, "replicaCount=5"))
    bring_up(node, 3, 4)
    roll()
    assert recovered(node, acknowledged()).items() > first.items()


@pytest.mark.long
def test_shrinking_and_growing_again(node):
    one, three = (render(*TLS, f"replicaCount={size}") for size in (1, 3))
    node.secrets |= {GENERATED: node.secrets["root"], "wrong": {"etcd-root-password": "wrong"}}
    node.apply(three)
    bring_up(node, 0, 1, 2)
    etcdctl(node, 0, "put", "kept", "value", as_root=True)
    for value, reason in [("tls.peerSecret=other", "could not work with shop-etcd-0"),
                          ("extraVolumeMounts[0].name=tmp,extraVolumeMounts[0].mountPath=/var/lib/etcd/data",
                           "the mounts at the data directory"),
                          ("clusterDomain=other", "could no longer reach each other"),
                          ("auth.existingSecret=wrong", "lack its password"), (OPEN, "lack its password")]:
        code, log = node.run_hook(render(*TLS, value))
        assert code == 1 and reason in log, log
    assert node.run_hook(render(*TLS, *USERS))[0] == 0
    code, log = node.run_hook(one)
    assert code == 0, log
    assert_shows("helm-shrink", log)
    for number in (2, 1):
        assert node.pods[number].engine.wait(60) == 3
        assert f"kubectl delete pod shop-etcd-{number}" in node.pods[number].log()
        node.delete(number)
    node.apply(one)
    recovered(node, KEPT, as_root=True, has_tls=True)
    etcdctl(node, 0, "put", "alone", "value", as_root=True)
    # The claims still hold the data directories of the removed members.
    assert node.run_hook(three)[0] == 0
    node.apply(three)
    bring_up(node, 1, 2)
    assert len(recovered(node, KEPT | {"alone": "value"}, as_root=True, has_tls=True, only="")) == 3
    assert [*node.claim("data-shop-etcd-2").glob("data/member/damaged/*/snap/db")]


class Release:
    """Runs commands against the API server, and acts as the controllers of jobs and StatefulSets for `node`."""

    def __init__(self, server, node, directory):
        self.server, self.node, self.directory = server, node, directory

    def run(self, command, size):
        """Runs a command of the manual with this `replicaCount` in `values.yaml`."""
        (self.directory / "values.yaml").write_text(json.dumps(
            {"replicaCount": size, "image": {"repository": "etcd-swift"}, "tls": {"peerSecret": "peer"}}))
        program, *words = command.replace("etcd packaging/chart", f"{RELEASE} {CHART}").replace(
            "values.yaml", f"{self.directory}/values.yaml").split()
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            running = pool.submit(harness.run, [tool(program), *words, "-n", NAMESPACE], seconds=300, environment={
                "HOME": str(self.directory), "KUBECONFIG": str(self.server.configuration), "HELM_KUBEAPISERVER": ""})
            while concurrent.futures.wait([running], 0.2).not_done:
                for job in self.server.list("apis/batch/v1", "jobs"):
                    if not job["status"]:
                        self._complete(job)
        self._reconcile()
        return running.result()

    def _complete(self, job):
        code, log = self.node.run_hook([{**job, "kind": "Job"}])
        assert code == 0, log
        # A pod that the hook has deleted returns before Helm applies anything.
        self._reconcile()
        moment = job["metadata"]["creationTimestamp"]
        job["status"] = {"succeeded": 1, "startTime": moment, "completionTime": moment, "conditions": [
            {"type": kind, "status": "True"} for kind in ("SuccessCriteriaMet", "Complete")]}
        status, text = self.server.request(
            f"/apis/batch/v1/namespaces/{NAMESPACE}/jobs/{job['metadata']['name']}/status", job, "PUT")
        assert status == 200, text

    def _reconcile(self):
        kinds = {"StatefulSet": "apis/apps/v1", "ConfigMap": "api/v1", "Service": "api/v1"}
        self.node.apply([{**item, "kind": kind} for kind, group in kinds.items()
                         for item in self.server.list(group, f"{kind.lower()}s")])
        wanted = set(range(self.node.stateful_set["spec"]["replicas"]))
        for number in set(self.node.pods) - wanted:
            self.node.delete(number)
        for number in wanted - set(self.node.pods):
            self.node.start(number)
        self.node.publish()


@pytest.mark.alone
def test_upgrade_that_fails_after_kubectl_scale(server, node, tmp_path):
    """Follows the steps of the manual."""
    release, upgrade = Release(server, node, tmp_path), "helm upgrade etcd packaging/chart -f values.yaml"
    succeeded(release.run(f"{upgrade} --install --no-hooks", 3))
    for number in range(3):
        node.wait_for(number, "readiness")
    etcdctl(node, 0, "put", "kept", "value")
    succeeded(release.run("kubectl scale statefulset shop-etcd --replicas=2", 3))
    assert_shows("helm-conflict", release.run(upgrade, 1).stderr)
    assert node.pods[1].engine.wait(60) == 3
    assert len(etcdctl(node, 0, "member", "list").splitlines()) == 1
    etcdctl(node, 0, "put", "alone", "value")
    succeeded(release.run(documents.NAMED["helm-force"].commands, 3))
    # Pod 1 has started with the member list of the failed upgrade. Pod 2 was down while it was removed.
    for number, code in ((1, 1), (2, 3)):
        assert node.pods[number].engine.wait(90) == code
        node.delete(number)
    bring_up(node, 1, 2)
    assert len(recovered(node, KEPT | {"alone": "value"}, only="")) == 3
    # Helm owns the field again.
    succeeded(release.run(upgrade, 2))
    assert len(recovered(node, KEPT)) == 2


@pytest.mark.long
def test_scaling_without_hook(node, tmp_path):
    """Follows the steps of the manual, with the certificate that it creates."""
    certificate, values, _ = without_hook()
    succeeded(harness.run(["sh", "-ec", f"cd {tmp_path}\n{certificate.split('kubectl')[0]}"]))
    node.secrets["etcd-peer"] = {
        key: (tmp_path / key.replace("ca.", "tls.")).read_text() for key in ("tls.crt", "tls.key", "ca.crt")}
    node.secrets["etcd-root"] = node.secrets["root"]
    (tmp_path / "values").write_text(values)
    one, three = (render(f"replicaCount={size}", options=["-f", tmp_path / "values"]) for size in (1, 3))
    node.apply(three)
    bring_up(node, 0, 1, 2)
    etcdctl(node, 0, "put", "kept", "value", as_root=True)
    members = recovered(node, KEPT, as_root=True)
    for number in (2, 1):
        etcdctl(node, 0, "member", "remove", f"{members[f'shop-etcd-{number}']:x}", as_root=True)
        assert node.pods[number].engine.wait(60) == 3
    node.apply(one)
    for number in (2, 1):
        node.delete(number)
    recovered(node, KEPT, as_root=True)
    etcdctl(node, 0, "put", "alone", "value", as_root=True)
    node.apply(three)
    bring_up(node, 1, 2)
    assert len(recovered(node, KEPT | {"alone": "value"}, as_root=True, only="")) == 3


@pytest.mark.long
def test_two_lost_volumes(node):
    """Follows the steps of the manual."""
    recover = ["etcd-swift", "recover", "--data-dir", "/var/lib/etcd/data"]
    node.secrets[GENERATED] = node.secrets["root"]
    node.apply(render(PEERS))
    bring_up(node, 0, 1, 2)
    in_pod(node, "helm-members")
    in_pod(node, "helm-put")
    etcdctl(node, 1, "put", "kept", "value", as_root=True)
    for number in (0, 2):
        node.delete(number)
        node.delete_claim(number)
        node.start(number)
    node.publish()
    harness.eventually(lambda: "configmap shop-etcd-hold" in node.pods[0].log(), 90, "the advice", 0.5)
    assert "configmap shop-etcd-hold" in node.pods[1].run(*recover).stderr
    node.config_maps["shop-etcd-hold"] = {"pods": "shop-etcd-1"}
    node.delete(1)
    node.start(1)
    assert_shows("helm-recover", succeeded(node.pods[1].run(*recover)))
    del node.config_maps["shop-etcd-hold"]
    node.delete(1)
    bring_up(node, 1)
    for number in (0, 2):
        node.wait_for(number, "readiness")
    assert len(recovered(node, KEPT | {"message": "hello"}, as_root=True)) == 3
    in_pod(node, "helm-members")


@pytest.mark.parametrize("certificates", ["false", "true"], ids=["password", "client certificates"])
@pytest.mark.long_except("password")
def test_deleted_volume_with_tls_and_users(node, certificates):
    objects = render(*TLS, f"tls.requireClientCertificates={certificates}")
    del node.secrets[GENERATED]
    code, log = node.run_hook(objects)
    assert code == 0 and password_of(node) not in log, log
    node.apply(objects)
    bring_up(node, 0, 1, 2)
    etcdctl(node, 0, "put", "kept", "value", as_root=True)
    before = recovered(node, KEPT, as_root=True, has_tls=True)
    # The pause before a stop needs this program.
    succeeded(node.pods[0].run("sleep", "0"))
    assert node.delete(0) == 0
    node.delete_claim(0)
    bring_up(node, 0)
    after = recovered(node, KEPT, as_root=True, has_tls=True)
    assert [name for name in before if before[name] != after[name]] == ["shop-etcd-0"]

    def is_refused():
        done = node.pods[0].run("etcdctl", "get", "kept")
        assert done.returncode != 0
        return re.search("user name is empty|permission denied", done.stderr)
    harness.eventually(is_refused, 60, "the refusal of a client without the password")
    assert node.pods[0].run("etcdctl", "lease", "grant", "60").returncode != 0
    assert not any(password_of(node) in container.log() for container in node.containers)


@pytest.mark.long
def test_restore_and_restart_of_all_pods(node):
    identity, recipient = age_key()
    node.secrets["age"] = {"identity": identity}
    node.apply(render(PEERS, *BACKUPS, "replicaCount=1", "backup.interval=1s", "backup.retention=0",
                      f"backup.recipients={{{age_key()[1]},{recipient}}}"))
    bring_up(node, 0)
    etcdctl(node, 0, "put", "kept", "value")

    def backup_with_key():
        drill = node.pods[0].run(
            "sh", "-c", 'echo "$0" | etcd-swift snapshot restore --dry-run --identity-file /dev/stdin', identity)
        return re.search(r"(/backups/\S+\.db\.age)\nv3 keys: +1\n", drill.stdout)
    backup = harness.eventually(backup_with_key, 60, "a backup", 0.5)[1]
    assert os.path.basename(backup) in succeeded(node.pods[0].run("etcd-swift", "snapshot", "list"))
    assert node.delete(0) == 0
    node.delete_claim(0)
    restore = [f"restore.from={backup}", "restore.identitySecret=age"]
    for job in of_kind(render(PEERS, OPEN, *BACKUPS, *restore, "hook.enabled=false"), "Job"):
        assert node.run(job["spec"]["template"]).engine.wait(300) == 0
    node.apply(render(PEERS, *BACKUPS))
    bring_up(node, 0, 1, 2)
    before = recovered(node, KEPT)

    for number in range(3):
        assert node.delete(number) == 0
    # Without a quorum, Kubernetes must neither restart a member nor send it clients.
    node.start(0)
    node.wait_for(0, "liveness")
    assert not node.passes(0, "readiness")
    bring_up(node, 1, 2)
    assert recovered(node, KEPT) == before
    read = json.loads(etcdctl(node, 0, "get", "kept", "-w", "json"))
    assert read["count"] == 1 and read["header"]["revision"] > 1_000_000_000


def test_volumes_of_bitnami(node):
    """etcd 3.5 writes the volumes, with the names, paths and user that Bitnami's chart gives it."""
    node.apply(render(*USERS, "tls.peerAuto=false"))
    node.claim("programs").mkdir(parents=True)
    shutil.copy(v3_reference.ETCD35, node.claim("programs"))
    peers = {f"shop-etcd-{number}": f"http://shop-etcd-{number}.{DOMAIN}:2380" for number in range(3)}
    for number, (name, url) in enumerate(peers.items()):
        pod = other_pod(node, [
            "/programs/etcd", f"--name={name}", "--data-dir=/bitnami/etcd/data",
            "--listen-peer-urls=http://0.0.0.0:2380", "--listen-client-urls=http://0.0.0.0:2379",
            f"--initial-advertise-peer-urls={url}", "--initial-cluster-token=etcd-cluster-k8s",
            f"--advertise-client-urls=http://{name}.{DOMAIN}:2379", "--bcrypt-cost=4",
            "--initial-cluster=" + ",".join(map("=".join, peers.items()))
        ], {"/programs": "programs", "/bitnami/etcd": f"data-{name}"})
        pod["spec"]["securityContext"] = {"runAsUser": 1001, "runAsGroup": 1001, "fsGroup": 1001}
        node.start(number, pod)
        node.publish()
    etcdctl(node, 0, "put", "kept", "value")
    before = recovered(node, KEPT, peer_scheme="http")
    for command in (f"user add root:{PASSWORD}", "user grant-role root root", "auth enable"):
        succeeded(node.pods[0].run("etcdctl", *command.split()))
    for number in range(3):
        node.delete(number)
    bring_up(node, 0, 1, 2)
    assert recovered(node, KEPT, as_root=True, peer_scheme="http") == before
