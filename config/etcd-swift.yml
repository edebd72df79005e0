# Settings of etcd-swift in YAML. Read by  etcd-swift --config-file /etc/etcd-swift/etcd-swift.yml
# This file replaces all flags and ETCD_ variables. Durations are nanoseconds, as in etcd, or texts
# such as 100ms. An empty value is the default.
# Check it with:  etcd-swift config check --config-file /etc/etcd-swift/etcd-swift.yml

# The name of this member. It must be unique in the cluster, and is used in initial-cluster.
name: 'default'
# The data directory. Empty: the name followed by ".etcd".
data-dir: /var/lib/etcd-swift
# A directory of its own for the log, best on its own disk. Empty: in the data directory.
wal-dir:

# What other members and clients connect to; IP addresses or localhost, comma separated.
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
# Further addresses that serve HTTP clients only.
listen-client-http-urls:

# Milliseconds between the leader's heartbeats, and without one before an election.
heartbeat-interval: 100
election-timeout: 1000
# Whether a member that starts waits less than a whole timeout before it takes part in elections.
initial-election-tick-advance: true
# From -100 to 100; of the healthy voters, one with the highest value leads.
leader-priority: 0
# Replace a leader that is dead, slow or not preferred sooner than etcd would.
proactive-leader-changes: true
# Replace damaged files, from its own log or from the other members.
auto-repair: true
# Most repairs in 24 hours; at further damage the member stops.
auto-repair-limit: 5

# Time between searches for damage in the log and the database (0 for none).
scrub-interval: 1h

# Time between searches for damage in the log and the database (0 for none).
scrub-interval: 1h

# Changes between two snapshots.
snapshot-count: 100000
# Applied changes kept in memory for members that fall behind.
snapshot-catchup-entries: 5000
# Old log files that are kept; 0 keeps all.
max-wals: 5

# Largest request in bytes; members without a vote at a time.
max-request-bytes: 1572864
max-learners: 1
# Release of etcd as which the member runs. auto keeps the version of an existing cluster, so that its
# etcd can return; 3.7 on all members raises it.
emulated-version: auto

# Under what addresses other members and clients reach this member; never 0.0.0.0.
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379

# All members, as in 'infra0=http://10.0.0.1:2380,infra1=http://10.0.0.2:2380'. Empty: this one alone.
# Counts at the first start only, like the next two.
initial-cluster:
# 'new' starts a cluster, 'existing' joins one, 'auto' asks the other members what to do.
initial-cluster-state: 'new'
initial-cluster-token: 'etcd-cluster'

# Instead of initial-cluster, at the first start: client URLs of a running cluster, to which this
# member adds itself; a user with the role root, if it has users; the lost member that this one
# replaces; whether it becomes a voter as soon as it has caught up.
join:
join-user:
join-password-file:
replace:
auto-promote-learners: true

# Instead of initial-cluster, at the first start: members that find each other by a token of a v2
# service (discovery), of a v3 service (discovery-config), or by SRV records of a domain.
# `etcd-swift discovery new` makes tokens.
discovery:
# The service's HTTP proxy; what to do if the cluster is full: proxy or exit.
discovery-proxy:
discovery-fallback: proxy
discovery-srv:
discovery-srv-name:
discovery-config:
  token:
  client:
    endpoints: []
    dial-timeout: 2s
    request-timeout: 5s
    keepalive-time: 2s
    keepalive-timeout: 6s
    secure:
      insecure-transport: true
      insecure-skip-tls-verify: false
      cert:
      key:
      cacert:
    auth:
      username:
      password:

# Reject membership changes that would lose the quorum.
strict-reconfig-check: true
# Run a pre-vote before elections, so that a returning member does not disrupt the cluster.
pre-vote: true
# Serve the v2 API, which is the default. Leave it unset unless you want false: an explicit true
# opens the v2 API to all clients even while v3 users are enabled.
enable-v2:

# TLS for clients on https URLs. Files are read again when they change.
client-transport-security:
  cert-file:
  key-file:
  # CA certificates for clients; if set, every client needs a certificate. The next line does
  # too, and makes the certificate's common name the user of gRPC calls.
  trusted-ca-file:
  client-cert-auth: false
  # Deprecated name of trusted-ca-file.
  ca-file:
  # Only these clients: by host names of their certificates, or by common names.
  allowed-hostname: []
  allowed-cn: []
  # Do not compare the addresses of metrics clients with their certificates.
  skip-client-san-verification: false
  # The certificate of this member as a client; empty for the one above.
  client-cert-file:
  client-key-file:
  # Create a self-signed certificate instead, in the data directory.
  auto-tls: false
# The same between members.
peer-transport-security:
  cert-file:
  key-file:
  # A CA for members only: any certificate that it signs gives full control over the cluster.
  trusted-ca-file:
  client-cert-auth: false
  ca-file:
  allowed-hostname: []
  allowed-cn: []
  skip-client-san-verification: false
  client-cert-file:
  client-key-file:
  auto-tls: false
# Years for which generated certificates are valid.
self-signed-cert-validity: 1
# Versions of TLS, and cipher suites of TLS 1.2 by IANA name.
tls-min-version: TLS1.2
tls-max-version:
cipher-suites: []

# Other origins whose web pages may send requests; * is all.
cors:
# Host names that requests without TLS may be sent to; * is all. Empty is all, but from browsers
# only the member's own.
host-whitelist:
# Auth tokens: simple (in memory, valid for this many seconds after the last use), or signed ones:
# jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=5m with the same keys on every member.
auth-token: simple
auth-token-ttl: 300
# Cost of hashing passwords of the v3 API, 4 to 31; one more is twice the time.
bcrypt-cost: 10
# The audit log: a file for all requests, or only for writes or denied ones (all, writes, denied).
audit-log: ''
audit-log-events: all
# Requests a second of each user, and of all together for keys with a prefix: /jobs/=100,/locks/=20
rate-limit-per-user: 0
rate-limit-per-prefix: ''

# Bytes in use in the v3 database that stop further puts (0 is 2 GiB, negative is no limit).
quota-backend-bytes: 0
# Megabytes that defragmenting the database must free for it to happen at a start (0 is never).
bootstrap-defrag-threshold-megabytes: 0
# Backups, one for the cluster in each interval: file:///PATH or s3://BUCKET/PREFIX.
backup-url: ''
backup-interval: 1h
# Number of backups to keep, or their age, such as 720h.
backup-retention: '168'
# The S3-compatible store, if it is not Amazon's, and the file with its keys:
# aws_access_key_id = ... and aws_secret_access_key = ...
backup-s3-endpoint: ''
backup-s3-region: ''
backup-s3-credentials-file: ''
# Longest time and most operations before the database is committed (0 is 100ms and 10000).
backend-batch-interval: 0
backend-batch-limit: 0
# Most operations in one transaction.
max-txn-ops: 128
# Automatic compaction of the keys' history. quota: only when half of the quota is in use, and never
# what is younger than the retention. periodic: all that is older (hours, or 30m). revision: all but
# that number of revisions. A retention of '0' keeps everything, until puts fail.
auto-compaction-mode: quota
auto-compaction-retention: 10m
# Revisions that one step of a compaction removes, and the pause after it (0 is 1000 and 10ms).
compaction-batch-limit: 0
compaction-sleep-interval: 0
# Time between progress notifications to watchers that requested them (0 is 10m).
watch-progress-notify-interval: 0
# Interval of comparisons of the members' data (0 is never).
corrupt-check-time: 0
# Interval at which this member compares its keys with the majority, without an alarm (0 is never).
compare-interval: 1h
# Interval of comparisons of compacted data, which are cheap; with the gate CompactHashCheck below.
compact-hash-check-time: 1m
# Feature gates as NAME=true or NAME=false, comma separated, such as InitialCorruptCheck=true to
# compare data before serving clients. README.md lists them.
feature-gates:

# Serve the v3 API as JSON over HTTP.
enable-grpc-gateway: true
# Streams that one gRPC connection may have open.
max-concurrent-streams: 4294967295
# Pings: the minimum interval of clients, the interval of the server, and its timeout.
grpc-keepalive-min-time: 5s
grpc-keepalive-interval: 2h
grpc-keepalive-timeout: 20s

# Further addresses that serve metrics and health only.
listen-metrics-urls:
# basic, or extensive for histograms of how long gRPC calls take.
metrics: basic
# The web page at /console/ of the client addresses: off, read-only, or read-write.
console: read-only
# Let a crash write a core dump, which contains values, passwords and private keys.
core-dumps: false
# Time of applying a change beyond which a warning is logged: 100ms.
warning-apply-duration: 100000000
# Nanoseconds of a v3 request beyond which a warning is logged.
warning-unary-request-duration: 300000000

# debug, info, warn, error, panic, fatal
log-level: info
# json or console
log-format: json
# default (which is stderr), stderr, stdout, systemd/journal, or paths of files.
log-outputs: [default]
# Rotate the log file when it is full; log-outputs must be one path.
enable-log-rotation: false
# Megabytes of a file, days and number of old files that are kept (0 keeps all), gzip.
log-rotation-config-json: '{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}'
# Only zap is supported.
logger: zap
# Send traces of calls to an OpenTelemetry collector (OTLP over gRPC, without TLS): those that clients
# trace, and so many others per million.
enable-distributed-tracing: false
distributed-tracing-address: localhost:4317
distributed-tracing-sampling-rate: 0
# Names of the service and of this member in traces.
distributed-tracing-service-name: etcd
distributed-tracing-instance-id: ''

# Run as a proxy of the v2 API instead of a member: off, on, or readonly for GET alone. The members are
# those of initial-cluster; clients are served on listen-client-urls.
proxy: 'off'
# Milliseconds before a failed endpoint is retried, and between requests for the member list.
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
# Milliseconds for connecting to an endpoint, for writing to it and for reading from it; 0 for no limit.
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0

# Keep the data and create a new cluster with this member only: for one start.
force-new-cluster: false
