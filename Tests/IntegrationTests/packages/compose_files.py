"""The etcd services of public compose files and `docker run` lines, reduced to the volumes, variables
and arguments that matter, with one member. V stands for a directory of the host."""

import dataclasses


@dataclasses.dataclass(frozen=True)
class Service:
    line: str
    # Where the original image keeps the data, below V; None if that is on no volume.
    data: str | None
    # The user of the original image.
    owner: int = 0
    # The content of V/settings.
    settings: str = ""
    # The name and the password of root, if clients need them.
    user: tuple = ()
    # What the member list must show. The peer URL counts only without `data`.
    name: str = "default"
    peer: str = "http://localhost:2380"


FLAGS = "--listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://etcd:2379"
URLS = "-e ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 -e ETCD_ADVERTISE_CLIENT_URLS=http://etcd:2379"
YAML = "listen-client-urls: http://0.0.0.0:2379\nadvertise-client-urls: http://etcd:2379\n"
OPEN = "-e ALLOW_NONE_AUTHENTICATION=yes"
SCRIPTS = "/opt/bitnami/scripts/etcd"
BITNAMI = 1001

SERVICES = {
    # The images of etcd and of Kubernetes. etcd's run in / until 3.5.6, and in /var/lib/etcd since.
    "Milvus and Dify": Service(
        "-v V/etcd:/etcd -e ETCD_AUTO_COMPACTION_MODE=revision -e ETCD_AUTO_COMPACTION_RETENTION=1000 "
        "IMAGE etcd -advertise-client-urls=http://127.0.0.1:2379 -listen-client-urls http://0.0.0.0:2379 "
        "--data-dir /etcd", "etcd"),
    "etcd's release notes": Service(
        f"-v V/data:/etcd-data IMAGE /usr/local/bin/etcd --name s1 --data-dir /etcd-data {FLAGS} "
        "--logger zap --log-outputs stderr", "data", name="s1"),
    "OpenIM": Service(
        f"-v V/data:/etcd-data -e ETCD_NAME=s1 -e ETCD_DATA_DIR=/etcd-data {URLS} IMAGE", "data", name="s1"),
    "a compose file for Vitess": Service(f"-e ETCD_DATA_DIR=/etcd-data {URLS} IMAGE", None),
    "Patroni": Service(
        f"{URLS} -e ETCD_UNSUPPORTED_ARCH=arm64 -e ETCD_INITIAL_CLUSTER=etcd1=http://etcd:2380 IMAGE "
        "etcd --name etcd1 --initial-advertise-peer-urls http://etcd:2380", None,
        name="etcd1", peer="http://etcd:2380"),
    "APISIX for Arm": Service(
        f"--user 0 -v V/data:/etcd-data {OPEN} {URLS} -e ETCD_DATA_DIR=/etcd-data -e ETCD_ENABLE_V2=true IMAGE",
        "data"),
    "tutorial with the default directory": Service(f"-v V/data:/default.etcd {URLS} IMAGE", "data"),
    "tutorial with a relative directory": Service(
        f"-v V/data:/data.etcd IMAGE etcd --name=etcd-00 --data-dir=data.etcd {FLAGS}", "data", name="etcd-00"),
    "tutorial with a settings file": Service(
        "-v V/data:/var/etcd -v V/settings:/var/lib/etcd/conf/etcd.conf.yml IMAGE /usr/local/bin/etcd "
        "--config-file=/var/lib/etcd/conf/etcd.conf.yml", "data",
        settings=f"name: etcd-s1\ndata-dir: /var/etcd\n{YAML}", name="etcd-s1"),
    "tutorial with an unused volume": Service(
        f"-v V/data:/etcd_data --entrypoint /usr/local/bin/etcd IMAGE --name=etcd-1 {FLAGS}", None, name="etcd-1"),

    # Bitnami's image, and that of Milvus.
    "APISIX": Service(f"-v V/etcd:/bitnami/etcd {OPEN} {URLS} -e ETCD_ENABLE_V2=true IMAGE", "etcd/data", BITNAMI),
    "Dynamo, M3 and a generator for go-zero": Service(f"{OPEN} IMAGE", None),
    "Coze Studio": Service(
        f"--user 0 -v V/etcd:/bitnami/etcd {OPEN} IMAGE bash -c '{SCRIPTS}/setup.sh; "
        f"chown -R etcd:etcd /bitnami/etcd; exec {SCRIPTS}/entrypoint.sh {SCRIPTS}/run.sh'", "etcd/data", 999),
    "Aperture": Service(
        f"-v V/etcd:/bitnami/etcd:rw {OPEN} {URLS} -e ETCD_DATA_DIR=/bitnami/etcd/data -e ETCD_ON_K8S=no "
        "-e ETCD_AUTO_COMPACTION_RETENTION=24 IMAGE", "etcd/data", BITNAMI),
    "tutorial with a password": Service(
        "-v V/etcd:/bitnami/etcd -v V/settings:/opt/bitnami/etcd/conf/etcd.conf.yml "
        "-e ETCD_ROOT_PASSWORD=s3cret IMAGE", "etcd/data", BITNAMI, settings=f"bcrypt-cost: 4\n{YAML}",
        user=("root", "s3cret")),
    "tutorial with ETCD_CONFIG_FILE": Service(
        f"-v V/data:/data -v V/settings:/opt/bitnami/etcd/conf/etcd.yml {OPEN} "
        "-e ETCD_CONFIG_FILE=/opt/bitnami/etcd/conf/etcd.yml IMAGE", "data", BITNAMI,
        settings=f"name: etcd01\ndata-dir: /data\n{YAML}", name="etcd01"),
    "bug report with a volume for the data only": Service(
        f"-v V/data:/bitnami/etcd/data {OPEN} IMAGE", "data", BITNAMI),

    # Variations of the services above.
    "newer etcd, without our entrypoint": Service(
        f"-v V/etcd:/var/lib/etcd --entrypoint etcd IMAGE --name one {FLAGS}", "etcd/one.etcd", name="one"),
    "older etcd, from a shell": Service(f"-v V/data:/default.etcd IMAGE sh -c 'exec etcd {FLAGS}'", "data"),
    "shared volume": Service(
        f"-v V:/data IMAGE --data-dir /data/etcd --wal-dir /data/etcd-wal {FLAGS} "
        "--log-outputs /data/logs/etcd.log --backup-url file:///data/backups --backup-interval 1s", "etcd"),
    "all of /bitnami": Service(
        f"-v V/bitnami:/bitnami -v V/logs:/logs -v V/backups:/backups {OPEN} -e ETCD_LOG_OUTPUTS=/logs/etcd.log "
        "-e ETCD_BACKUP_URL=file:///backups -e ETCD_BACKUP_INTERVAL=1s IMAGE", "bitnami/etcd/data", BITNAMI),
    "variable that Bitnami ignores": Service(
        f"--user 1001 -v V/etcd:/bitnami/etcd {OPEN} -e ETCD_DATA_DIR=/etcd-data IMAGE", "etcd/data", BITNAMI),
}
