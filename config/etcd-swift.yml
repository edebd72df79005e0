# The configuration of etcd-swift in YAML. Start a member with:
#   etcd-swift --config-file /etc/etcd-swift/etcd-swift.yml
#
# With a YAML file, the member ignores all flags and ETCD_ variables. An empty value means the
# default. A duration is a text such as 100ms, or a number of nanoseconds, as in etcd.
#
# Check this file before you restart the member:
#   etcd-swift config check --config-file /etc/etcd-swift/etcd-swift.yml

# Name of this member, as it appears in initial-cluster. It must be unique in the cluster.
name: 'default'

# Path of the data directory. It is created with mode 0700. If empty, it is the name followed by
# ".etcd".
data-dir: /var/lib/etcd-swift

# Separate directory for the WAL. If empty, the WAL is in the data directory. A separate disk is
# best.
wal-dir:

# URLs to listen on for connections from other members. The host must be an IP address or localhost;
# 0.0.0.0 means all addresses of this machine.
listen-peer-urls: http://localhost:2380

# URLs to listen on for connections from clients. Separate several URLs with commas. If you set
# this, set advertise-client-urls, too.
listen-client-urls: http://localhost:2379

# URLs to listen on for HTTP clients only, without gRPC.
listen-client-http-urls:

# Time in milliseconds between heartbeats of the leader. Choose about the round-trip time between
# members.
heartbeat-interval: 100

# Time in milliseconds without a heartbeat before an election; at least 5 heartbeat intervals.
# Choose at least 10 round-trip times, at most 50000, and the same value on all members.
election-timeout: 1000

# Shorten the election timeout once at startup, so that a leader is elected sooner.
initial-election-tick-advance: true

# Preference for this member as leader, from -100 to 100. A healthy voting member with the highest
# value leads.
leader-priority: 0

# Replace a dead, slow or lower-priority leader sooner than etcd does.
proactive-leader-changes: true

# Repair corrupted files automatically, from this member's WAL or from the other members.
auto-repair: true

# Maximum number of automatic repairs in 24 hours. After that, corruption stops the member.
auto-repair-limit: 5

# Time between background scans of the WAL and the database for corruption. 0 turns them off.
scrub-interval: 1h

# Number of applied entries after which a snapshot is written to disk.
snapshot-count: 100000

# If set, a member that lacks more entries gets a snapshot, even if that is larger.
snapshot-catchup-entries:

# Number of WAL files to keep. 0 keeps all.
max-wals: 5

# Maximum size of a client request in bytes.
max-request-bytes: 1572864

# Maximum number of learners (non-voting members) in the cluster.
max-learners: 1

# The etcd release that the member acts as, 3.3 to 3.7; auto keeps the version of an existing
# cluster. To upgrade the cluster version, set a newer release on all members. As long as the
# cluster version stays the same, a rollback to etcd is possible.
emulated-version: auto

# URLs at which the other members connect to this member. Use the same URLs as in initial-cluster,
# and never 0.0.0.0.
initial-advertise-peer-urls: http://localhost:2380

# URLs at which clients connect to this member. Required with listen-client-urls. Never use 0.0.0.0.
advertise-client-urls: http://localhost:2379

# All members as NAME=URL, comma separated. Applies only to an empty data directory. Include this
# member, as in "infra0=http://10.0.0.1:2380,infra1=http://10.0.0.2:2380". If empty, the cluster has
# only this member.
initial-cluster:

# How a member without data starts: 'new' bootstraps a cluster, 'existing' joins one, and 'auto'
# asks the other members whether to bootstrap, join or replace its old membership.
initial-cluster-state: 'new'

# Unique name for the bootstrap, which separates clusters that use the same addresses.
initial-cluster-token: 'etcd-cluster'

# Client URLs of a running cluster. A member without data adds itself to that cluster. Use this
# instead of initial-cluster, as in "http://10.0.0.1:2379,http://10.0.0.2:2379".
join:

# User with the role root, for joining or rejoining a cluster that has authentication enabled.
join-user:

# File with the password of join-user.
join-password-file:

# With join: name or ID of a lost member, which is removed when this member can take its place.
replace:

# Promote a learner that has added itself to a voting member as soon as it has caught up.
auto-promote-learners: true

# URL of a v2 discovery service, with its token, for the bootstrap.
discovery:

# HTTP proxy for requests to the v2 discovery service.
discovery-proxy:

# What to do if v2 discovery finds that the cluster is full: exit, or run as a v2 proxy.
discovery-fallback: proxy

# DNS domain whose SRV records list the members, for the bootstrap. The records are
# _etcd-server-ssl._tcp and _etcd-server._tcp.
discovery-srv:

# Suffix of the SRV service name, for several clusters in one domain. The records are then
# _etcd-server-NAME._tcp.
discovery-srv-name:

# Discovery with a token of a v3 service.
discovery-config:
  # Token of the v3 discovery service. Use discovery instead of initial-cluster. `etcd-swift
  # discovery new` creates a token.
  token:
  client:
    # Endpoints of the v3 discovery service.
    endpoints: []
    # Timeout for connecting to the v3 discovery service.
    dial-timeout: 2s
    # Timeout of one request to the v3 discovery service.
    request-timeout: 5s
    # Time between pings to the v3 discovery service.
    keepalive-time: 2s
    # Timeout of a ping to the v3 discovery service.
    keepalive-timeout: 6s
    secure:
      # Connect to the v3 discovery service without TLS.
      insecure-transport: true
      # Do not verify the v3 discovery service's certificate.
      insecure-skip-tls-verify: false
      # Client certificate to present to the v3 discovery service.
      cert:
      # Private key for cert.
      key:
      # CA certificates that verify the v3 discovery service.
      cacert:
    auth:
      # User name for the v3 discovery service, or user:password.
      username:
      # Password of username.
      password:

# Reject membership changes that would lose the quorum.
strict-reconfig-check: true

# Use Raft's pre-vote, so that a member that reconnects does not cause an election.
pre-vote: true

# Unset, the v2 API is served, and v3 authentication protects it. false turns it off. true opens it
# to all clients despite v3 authentication, as in etcd.
enable-v2:

# TLS for clients.
client-transport-security:
  # TLS certificate that this member presents to clients. It is a PEM file, and is reloaded when it
  # changes.
  cert-file:
  # Private key for cert-file.
  key-file:
  # CA certificates that verify client certificates. If this is set, every client needs a
  # certificate.
  trusted-ca-file:
  # Require clients to present a certificate (mTLS). The certificate's common name is then the user
  # of gRPC calls.
  client-cert-auth: false
  # Deprecated name of trusted-ca-file.
  ca-file:
  # Accept only client certificates that are valid for one of these host names.
  allowed-hostname: []
  # Accept only client certificates with one of these common names.
  allowed-cn: []
  # On metrics URLs, do not check a client's address against its certificate.
  skip-client-san-verification: false
  # TLS certificate that this member presents when it connects to a client URL. If empty, the
  # certificate above is used.
  client-cert-file:
  # Private key for client-cert-file.
  client-key-file:
  # Generate a self-signed certificate for the client URLs.
  auto-tls: false

# TLS between members.
peer-transport-security:
  # TLS certificate that this member presents on its peer URLs.
  cert-file:
  # Private key for cert-file.
  key-file:
  # CA certificates that verify the certificates of other members. Use a CA for members only: any
  # certificate that it signs gives full control over the cluster.
  trusted-ca-file:
  # Require other members to present a certificate (mTLS).
  client-cert-auth: false
  # Deprecated name of trusted-ca-file.
  ca-file:
  # Accept only peer certificates that are valid for one of these host names.
  allowed-hostname: []
  # Accept only peer certificates with one of these common names.
  allowed-cn: []
  # Do not check the address of a connecting member against its certificate.
  skip-client-san-verification: false
  # TLS certificate that this member presents when it connects to other members.
  client-cert-file:
  # Private key for client-cert-file.
  client-key-file:
  # Generate a self-signed certificate for the peer URLs.
  auto-tls: false

# Number of years for which generated certificates are valid.
self-signed-cert-validity: 1

# Minimum TLS version: TLS1.2 or TLS1.3.
tls-min-version: TLS1.2

# Maximum TLS version: TLS1.2 or TLS1.3. If empty, the highest supported version is allowed.
tls-max-version:

# Cipher suites for TLS 1.2 by IANA name, comma separated. If empty, the defaults are used.
cipher-suites: []

# Origins of other web pages that may send requests (CORS), comma separated; * allows all.
cors:

# Host names accepted in requests without TLS, comma separated; * allows all. If empty, only
# browsers are restricted, to the member's own names.
host-whitelist:

# Type of authentication token: simple, or jwt,sign-method=METHOD with the options pub-key, priv-key
# and ttl. Empty turns tokens off. Example: jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m.
# All members need the same keys.
auth-token: simple

# Seconds for which a simple token is valid after its last use.
auth-token-ttl: 300

# Enable authentication before serving clients, and refuse certificates that have no user.
require-auth: false

# bcrypt cost for hashing passwords of the v3 API, from 4 to 31. Each step doubles the time.
bcrypt-cost: 10

# File for the audit log of client requests, one JSON object per line. Empty turns it off.
audit-log: ''

# Which requests the audit log records: all, writes or denied. Denied requests are always recorded.
audit-log-events: all

# Maximum requests per second for each user, or for each client address without a user. 0 means no
# limit.
rate-limit-per-user: 0

# Maximum requests per second for keys with a prefix, such as /jobs/=100, comma separated.
rate-limit-per-prefix: ''

# Space quota: bytes in use in the v3 database at which the NOSPACE alarm is raised. 0 means 2 GiB.
# A negative value means no limit. The alarm stops further puts.
quota-backend-bytes: 0

# Defragment the v3 database at startup if that frees this many megabytes. 0 turns it off.
bootstrap-defrag-threshold-megabytes: 0

# Where to save scheduled backups: file:///PATH or s3://BUCKET/PREFIX. Empty turns them off.
backup-url: ''

# Time between scheduled backups.
backup-interval: 1h

# Number of backups to keep, or their maximum age, such as 720h. 0 keeps all.
backup-retention: '168'

# Time between uploads of Raft entries for point-in-time recovery, such as 10s. 0 turns them off.
backup-archive-interval: 0s

# Public age keys (age1...) to encrypt backups to, comma separated. To end the encryption, also
# change the backup URL.
backup-recipients: ''

# URL of the S3-compatible store. If empty, AWS_ENDPOINT_URL or Amazon S3 is used.
backup-s3-endpoint: ''

# Region of the S3 bucket. If empty, AWS_REGION or us-east-1 is used.
backup-s3-region: ''

# AWS credentials file for the S3 store. If empty, the credentials come from the environment, a
# shared profile or a role. The file has the lines "aws_access_key_id = ..." and
# "aws_secret_access_key = ...".
backup-s3-credentials-file: ''

# Use the role of the EC2 instance (IMDSv2) if there are no other S3 credentials.
backup-s3-instance-metadata: false

# Where requests name the bucket: path (HOST/BUCKET), virtual (BUCKET.HOST), or auto.
backup-s3-addressing-style: auto

# Maximum time between commits of the v3 database. 0 means 100ms.
backend-batch-interval: 0

# Maximum number of operations between commits of the v3 database. 0 means 10000.
backend-batch-limit: 0

# Maximum number of operations in one v3 transaction.
max-txn-ops: 128

# When old revisions are compacted: periodic (by age), revision (by count), or quota (by age, but
# only once half of the quota is in use).
auto-compaction-mode: quota

# How much history automatic compaction keeps: an age, or a number of revisions. 0 keeps all. An age
# is a number of hours, or a duration such as 30m. With 0, the database grows until puts fail.
auto-compaction-retention: 10m

# Maximum number of revisions that one step of a compaction deletes. 0 means 1000.
compaction-batch-limit: 0

# Pause between the steps of a compaction. 0 means 10ms.
compaction-sleep-interval: 0

# Time between progress notifications to v3 watchers. 0 means 10m.
watch-progress-notify-interval: 0

# Time between etcd's corruption checks, which compare the members' data. 0 turns them off.
corrupt-check-time: 0

# Time between checks for data inconsistency, which compare this member's keys with the majority. 0
# turns them off. These checks raise no alarm.
compare-interval: 1h

# Time between checks for a compaction, which CompactHashCheck follows by a comparison.
compact-hash-check-time: 1m

# Feature gates as NAME=true or NAME=false, comma separated. For example, InitialCorruptCheck=true
# compares data before serving clients. config/README.md lists the gates.
feature-gates:

# Serve the v3 API as JSON over HTTP.
enable-grpc-gateway: true

# Maximum number of open gRPC streams on one client connection.
max-concurrent-streams: 4294967295

# Minimum time that a gRPC client must leave between its pings.
grpc-keepalive-min-time: 5s

# Time between pings to gRPC clients. 0 turns them off.
grpc-keepalive-interval: 2h

# Timeout of a ping to a gRPC client.
grpc-keepalive-timeout: 20s

# Additional URLs to listen on that serve only metrics and health checks.
listen-metrics-urls:

# Level of detail of the metrics: basic, or extensive to add latency histograms of gRPC calls.
metrics: basic

# Mode of the web console at /console/ on the client URLs: off, read-only or read-write.
console: read-only

# Allow a core dump after a crash. It contains values, passwords and private keys.
core-dumps: false

# Log a warning if applying an entry takes longer than this.
warning-apply-duration: 100000000

# Log a warning if a v3 request takes longer than this. 0 means 300ms.
warning-unary-request-duration: 300000000

# Lowest level that is logged: debug, info, warn, error, panic or fatal.
log-level: info

# Format of log messages: json or console.
log-format: json

# Where to write the log, comma separated: default, stderr, stdout, systemd/journal or file paths.
# The value default means stderr.
log-outputs: [default]

# Rotate the log file when it is full. log-outputs must name exactly one file.
enable-log-rotation: false

# Log rotation settings as JSON: maxsize in megabytes, maxage in days and maxbackups (0 keeps all),
# localtime for file names, and compress for gzip.
log-rotation-config-json: '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}'

# Logger to use; only zap is supported.
logger: zap

# Send traces of calls to an OpenTelemetry collector.
enable-distributed-tracing: false

# Host and port of the collector, for OTLP over gRPC without TLS.
distributed-tracing-address: localhost:4317

# Number of calls per million to trace, in addition to those that clients trace.
distributed-tracing-sampling-rate: 0

# Name of the service in traces.
distributed-tracing-service-name: etcd

# Name of this member in traces.
distributed-tracing-instance-id: ''

# Run as a proxy of the v2 API instead of a member: off, on, or readonly to allow only GET. The
# proxy forwards to the members in initial-cluster, and listens on listen-client-urls.
proxy: 'off'

# Time in milliseconds before a failed endpoint is retried.
proxy-failure-wait: 5000

# Time in milliseconds between requests for the member list.
proxy-refresh-interval: 30000

# Time in milliseconds for connecting to an endpoint; 0 for no limit.
proxy-dial-timeout: 1000

# Time in milliseconds for writing to an endpoint; 0 for no limit.
proxy-write-timeout: 5000

# Time in milliseconds for reading from an endpoint; 0 for no limit.
proxy-read-timeout: 0

# For disaster recovery: keep the data, and remove all other members from the cluster. Writes that
# this member has not received are lost. Set it for one start only, after the other members are
# permanently lost.
force-new-cluster: false
