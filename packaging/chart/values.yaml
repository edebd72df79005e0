# The values of the etcd-swift chart. The manual's page kubernetes.md shows how to use them.

# The number of members. If you change it, members join or leave the cluster automatically.
replicaCount: 3

# Values that a parent chart can set.
global:
  # Replaces the registry in image.repository.
  imageRegistry: ""
  imagePullSecrets: []
  # Used if persistence.storageClass is empty. global.defaultStorageClass works in the same way.
  storageClass: ""

image:
  # Required: the repository to which you have pushed the image, such as
  # registry.example.com/etcd-swift.
  repository: ""
  # Replaces the registry in repository.
  registry: ""
  # If empty, the chart's appVersion is used.
  tag: ""
  # A digest such as sha256:…, which is used instead of the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # The names of Secrets for pulling the image.
  pullSecrets: []

# These three values are part of the members' addresses, so you cannot change them after the
# installation. By default, objects are named RELEASE-etcd, or RELEASE if that contains "etcd".
# nameOverride replaces "etcd" in that name. Without it, the chart's alias in a parent chart does.
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local

# Kubernetes does not allow changing these values after the installation. The manual shows how to
# grow the volumes.
persistence:
  # If false, a member loses its data with its pod, and gets it again from the other members.
  enabled: true
  size: 8Gi
  # If empty, the default storage class is used. "-" means no storage class.
  storageClass: ""
  accessModes: [ReadWriteOnce]
  annotations: {}

auth:
  # A Secret with the password of the user root, which must not contain spaces. Setting this enables
  # authentication.
  existingSecret: ""
  existingSecretPasswordKey: etcd-root-password

# Each Secret needs the keys tls.crt, tls.key and ca.crt. Use different CAs for clients and for
# peers.
tls:
  clientSecret: ""
  # Whether clients must present a certificate signed by the CA in clientSecret (mTLS).
  requireClientCertificates: false
  # If true and peerSecret is empty, the installation generates a certificate for the members. If
  # false and peerSecret is empty, the members connect to each other without TLS. Decide this at the
  # installation, because http or https is part of their addresses.
  peerAuto: true
  peerSecret: ""

backup:
  # Where to save scheduled backups: s3://BUCKET/PREFIX, or file:///backups with existingClaim. If
  # empty, no backups are made.
  url: ""
  interval: 1h
  # The number of backups to keep, or their maximum age, such as 720h.
  retention: 168
  # A secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and if needed AWS_ENDPOINT_URL and
  # AWS_REGION.
  existingSecret: ""
  # A ReadWriteMany PersistentVolumeClaim, which all members mount at /backups.
  existingClaim: ""

restore:
  # The backup to restore: s3://BUCKET/PREFIX/NAME.db or /backups/NAME.db. While this is set, no
  # member runs, and a Job restores the backup to each member's volume.
  from: ""
  # Added to the revision, so that clients do not see old revisions with new content.
  bumpRevision: 1000000000

# The hook is a Job that checks each installation, upgrade and rollback, and removes members when
# you scale down.
hook:
  # Set this to false, and set tls.peerSecret, if you use `helm template | kubectl apply` or `helm
  # install --no-hooks`, or if you may not create a Role. Changes are then not checked, and you must
  # remove members yourself: see "Install without the hook" in the manual.
  enabled: true
  # Keep it below Helm's --timeout, so that the job does nothing after Helm has given up.
  timeoutSeconds: 280
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {cpu: "1", memory: 128Mi}

# The Service to which clients connect.
service:
  type: ClusterIP
  annotations: {}
  # For the types NodePort and LoadBalancer; 0 lets Kubernetes choose.
  nodePort: 0
  loadBalancerSourceRanges: []

# If enabled, a NetworkPolicy lets only members connect to the peer port.
networkPolicy:
  enabled: false
  # Who may connect to the client port besides the members, in the syntax of `from` in a
  # NetworkPolicy. If empty, everybody may.
  clients: []

pdb:
  create: true
  maxUnavailable: 1
  # If set, this is used instead of maxUnavailable.
  minAvailable: ""

# The ServiceAccount of the members. They do not use the Kubernetes API.
serviceAccount:
  create: false
  # If empty, the name of the StatefulSet is used, or the namespace's default account if create is
  # false.
  name: ""
  annotations: {}
  automountServiceAccountToken: false

# serviceMonitor and alerts need the Prometheus Operator.
metrics:
  serviceMonitor: false
  alerts: false
  # The labels by which your Prometheus selects these objects.
  labels: {}

# Additional environment variables of the members, such as ETCD_QUOTA_BACKEND_BYTES: 8589934592.
# They override those of the chart. Unless you set an ETCD_AUTO_COMPACTION_… variable here,
# revisions older than 10 minutes are compacted when half of the space quota is in use.
env: {}
# More variables, as a Kubernetes env list. Use this for valueFrom.
extraEnvVars: []
extraVolumes: []
extraVolumeMounts: []

resources:
  requests: {cpu: 100m, memory: 128Mi}

# The user and the group are the same as in Bitnami's chart, so that its volumes can be reused. On
# OpenShift, set the three IDs to null.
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

# Labels and annotations for all objects. The labels are added to the pods, too.
commonLabels: {}
commonAnnotations: {}
podLabels: {}
podAnnotations: {}
priorityClassName: ""
terminationGracePeriodSeconds: 30
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
# If empty, the members prefer different nodes.
affinity: {}
