# The values of the etcd-swift chart. The manual (packaging/manual/kubernetes.md) shows how to
# install, upgrade, scale and restore a cluster.

# The number of members. Change it with `helm upgrade`, and never with `kubectl scale`. New members
# join automatically, and the hook removes members when you lower the number.
replicaCount: 3

# Values that a parent chart can set for all its subcharts.
global:
  # If set, this replaces the registry in image.repository.
  imageRegistry: ""
  imagePullSecrets: []
  # Used if persistence.storageClass is empty. global.defaultStorageClass is accepted, too.
  storageClass: ""

image:
  # Required. The repository to which you have pushed the image, such as
  # registry.example.com/etcd-swift.
  repository: ""
  # If set, this replaces the registry in image.repository.
  registry: ""
  # The image's tag. If empty, the chart's appVersion is used.
  tag: ""
  # A digest, such as sha256:…. If set, it is used instead of the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # The names of the secrets that are needed to pull the image.
  pullSecrets: []

# The name and the domain are part of the members' addresses, so you cannot change them after the
# installation.
# The default name is RELEASE-etcd, or just RELEASE if the release name contains "etcd".
# nameOverride replaces the word "etcd" in this rule; so does the chart's alias in a parent chart,
# unless nameOverride is set. fullnameOverride sets the whole name.
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local

# The data volumes. Kubernetes does not allow changes to these values after the installation. For a
# larger size, see kubernetes.md#grow-the-volumes.
persistence:
  # If false, a member loses its data when its pod is deleted, and copies the data from the other
  # members again. If all pods are deleted at once, all data is lost.
  enabled: true
  size: 8Gi
  # If empty, the default storage class is used. "-" means no storage class.
  storageClass: ""
  accessModes: [ReadWriteOnce]
  annotations: {}

auth:
  # If true and existingSecret is empty, a new cluster has authentication. The hook generates the
  # password of the user root in the secret NAME-generated-password. This value neither enables nor
  # disables authentication in a cluster that exists.
  generatePassword: true
  # The name of your own secret with the password of the user root. Setting it enables
  # authentication, also in a cluster that exists.
  existingSecret: ""
  # The key of the password in that secret.
  existingSecretPasswordKey: etcd-root-password

# Each TLS secret must contain tls.crt, tls.key and ca.crt. Use different CAs for clientSecret and
# peerSecret, because every certificate from the peer CA can act as a member.
tls:
  # The name of the secret for the client port. If empty, clients connect without TLS.
  clientSecret: ""
  # If true, clients must present a certificate from the CA in clientSecret (mTLS).
  requireClientCertificates: false
  # If true and peerSecret is empty, the hook generates a certificate for the peer port. If false
  # and peerSecret is empty, the members talk to each other without TLS. You cannot turn TLS for
  # peers on or off after the installation.
  peerAuto: true
  # The name of your own secret for the peer port.
  peerSecret: ""

backup:
  # Where the cluster stores its scheduled backups: s3://BUCKET/PREFIX, or file:///backups together
  # with existingClaim. If empty, the cluster makes no backups.
  url: ""
  # The time between two backups.
  interval: 1h
  # Which backups are kept: a number of backups, or a maximum age such as 720h.
  retention: 168
  # The time between two uploads to the archive, such as 10s. If empty, the cluster has no archive.
  # See point-in-time.md.
  archiveInterval: ""
  # The public keys (age1…) to which the members encrypt the backups. If empty, the backups are not
  # encrypted. See kubernetes.md#encrypt-the-backups.
  recipients: []
  # The name of a secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. It can also contain
  # AWS_ENDPOINT_URL and AWS_REGION. For a role instead of keys, see kubernetes.md#schedule-backups.
  existingSecret: ""
  # The name of a ReadWriteMany volume claim. All members mount it at /backups.
  existingClaim: ""

restore:
  # The backup to restore into a new installation: s3://BUCKET/PREFIX/NAME.db or /backups/NAME.db.
  # While this is set, no member runs, and one job for each member restores the backup onto its
  # volume. See kubernetes.md#restore-a-backup.
  from: ""
  # To restore from the archive, set these to a backup line and a Raft index, and `from` to the URL
  # of the store. See kubernetes.md#restore-a-point-in-time.
  line: ""
  index: 0
  # Required for an encrypted backup, NAME.db.age: the name of a secret that has the file of
  # age-keygen under the key "identity". Only the restore jobs mount it.
  identitySecret: ""
  # The restore adds this number to the revision, so that clients never see a revision that they
  # already know with different content.
  bumpRevision: 1000000000

# The hook is a job that runs before each installation, upgrade and rollback. It refuses changes
# that would lose the quorum or data, and removes members when replicaCount is lowered.
hook:
  # Set this to false, and set tls.peerSecret and auth.existingSecret, if you use `helm template |
  # kubectl apply` or `helm install --no-hooks`, or if you may not create a Role. Then no change is
  # checked, and you must remove members yourself. See kubernetes.md#install-without-the-hook.
  enabled: true
  # The time limit of the job. Keep it below Helm's --timeout, so that the job changes nothing after
  # Helm has given up.
  timeoutSeconds: 280
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {cpu: "1", memory: 128Mi}

# The Service through which clients connect.
service:
  type: ClusterIP
  annotations: {}
  # Used with the types NodePort and LoadBalancer. With 0, Kubernetes chooses the port.
  nodePort: 0
  loadBalancerSourceRanges: []

# A NetworkPolicy that lets only the members and the hook connect to the peer port.
networkPolicy:
  enabled: false
  # Who else may connect to the client port, in the format of `from` in a NetworkPolicy. If empty,
  # every client may connect.
  clients: []

# The PodDisruptionBudget, which limits how many members a node drain stops at the same time.
pdb:
  create: true
  maxUnavailable: 1
  # If set, this is used instead of maxUnavailable.
  minAvailable: ""

# The service account of the members and the restore jobs. They do not use the Kubernetes API, but
# an annotation such as eks.amazonaws.com/role-arn can give them a role for the backup store.
serviceAccount:
  create: false
  # If empty, a created account gets the name of the StatefulSet. If empty and create is false, the
  # members use the namespace's default account.
  name: ""
  annotations: {}
  automountServiceAccountToken: false

# Monitoring. These values need the Prometheus operator.
metrics:
  # If true, the chart creates a ServiceMonitor that scrapes all members.
  serviceMonitor: false
  # If true, the chart creates a PrometheusRule with alerts. This needs serviceMonitor.
  alerts: false
  # The labels by which your Prometheus selects these two objects.
  labels: {}

# More settings for the members, as environment variables. They override the settings of the chart.
# Example: {ETCD_QUOTA_BACKEND_BYTES: 8589934592}
# By default, the cluster compacts history that is older than 10 minutes when half of the quota is
# in use. If you set any ETCD_AUTO_COMPACTION_… variable, that default is not used.
# A value can refer to any other variable as $(NAME); $$(NAME) is a literal text.
# The restore jobs get env and extraEnvVars, too, but of the ETCD_… settings only ETCD_BACKUP_S3_….
env: {}
# More environment variables, in the format of a container's `env`. Use this for valueFrom.
extraEnvVars: []
extraVolumes: []
extraVolumeMounts: []

# A member divides its memory limit, and stays within it. Without one, it plans with the whole node's
# memory, and may be evicted. For production, set the limit and the request to the same size; see
# production.md, "Provide enough memory and CPU".
resources:
  requests: {cpu: 100m, memory: 128Mi}
  # limits: {memory: 1Gi}

# The user and the group are the same as in Bitnami's chart, so that the members can use its
# volumes. On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1001
  runAsGroup: 1001
  fsGroup: 1001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# Labels and annotations for all objects of the chart. The pods get these labels, too.
commonLabels: {}
commonAnnotations: {}
podLabels: {}
podAnnotations: {}
priorityClassName: ""
# The time that a member has to stop. The pod gets 10 seconds more, in which the member still serves.
terminationGracePeriodSeconds: 30
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
# If empty, the members prefer to run on different nodes, but may share a node.
affinity: {}
