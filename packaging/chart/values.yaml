# The manual's page "Run it on Kubernetes" explains the tasks.

# The number of members. They join and leave by themselves when it changes.
replicaCount: 3

# Values of a parent chart.
global:
  # Replaces the registry in image.repository.
  imageRegistry: ""
  imagePullSecrets: []
  # Counts if persistence.storageClass is empty. So does defaultStorageClass.
  storageClass: ""

image:
  # Required: where you have pushed the image, such as registry.example.com/etcd-swift.
  repository: ""
  # Replaces the registry in repository.
  registry: ""
  # The chart's appVersion if empty.
  tag: ""
  # Such as sha256:…; takes the place of the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of secrets.
  pullSecrets: []

# These are part of the members' addresses, and cannot change later. The name is RELEASE-etcd by
# default, or RELEASE if that contains "etcd"; nameOverride takes the place of "etcd", and without it
# the chart's alias in a parent chart.
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local

# Kubernetes does not let these change later. The manual shows how to grow the volumes.
persistence:
  # Without claims, a member loses its data with its pod, and gets it again from the others.
  enabled: true
  size: 8Gi
  # The default class if empty; none with "-".
  storageClass: ""
  accessModes: [ReadWriteOnce]
  annotations: {}

auth:
  # A secret with the password of the user root, without blanks. Enables authentication.
  existingSecret: ""
  existingSecretPasswordKey: etcd-root-password

# Secrets with tls.crt, tls.key and ca.crt. Use different CAs for the two.
tls:
  clientSecret: ""
  # Whether clients need a certificate from the CA of clientSecret.
  requireClientCertificates: false
  # Without peerSecret, the installation generates a certificate that only the members have. With
  # false, they use http. Decide at the installation: the scheme is part of their addresses.
  peerAuto: true
  peerSecret: ""

backup:
  # s3://BUCKET/PREFIX, or file:///backups with existingClaim. No backups if empty.
  url: ""
  interval: 1h
  # A number of backups, or an age such as 720h.
  retention: 168
  # A secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and if needed AWS_ENDPOINT_URL and
  # AWS_REGION.
  existingSecret: ""
  # A ReadWriteMany claim, which all members mount at /backups.
  existingClaim: ""

restore:
  # One backup: s3://BUCKET/PREFIX/NAME.db or /backups/NAME.db. While this is set, no member runs,
  # and a job fills each volume.
  from: ""
  # Added to the revision, so that clients do not see old revisions with new content.
  bumpRevision: 1000000000

# The job that checks each installation, upgrade and rollback, and removes members.
hook:
  # For `helm template | kubectl apply`, `helm install --no-hooks` or a user who may not create a Role, set
  # this to false, and set tls.peerSecret. No change is checked then, and you remove members yourself:
  # see "Install without the hook" in the manual.
  enabled: true
  # Keep it below Helm's --timeout, so that the job does nothing after Helm has given up.
  timeoutSeconds: 280
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {cpu: "1", memory: 128Mi}

# The service for clients.
service:
  type: ClusterIP
  annotations: {}
  # For the types NodePort and LoadBalancer; 0 lets Kubernetes choose.
  nodePort: 0
  loadBalancerSourceRanges: []

# Only members reach the peer port then.
networkPolicy:
  enabled: false
  # Who else reaches the client port, as in `from` of a NetworkPolicy; everybody if empty.
  clients: []

pdb:
  create: true
  maxUnavailable: 1
  # Takes the place of maxUnavailable.
  minAvailable: ""

# The members do not use the API of Kubernetes.
serviceAccount:
  create: false
  # If empty, the name of the StatefulSet, or without create the namespace's default account.
  name: ""
  annotations: {}
  automountServiceAccountToken: false

# Both need the Prometheus operator.
metrics:
  serviceMonitor: false
  alerts: false
  # The labels by which your Prometheus selects them.
  labels: {}

# Further variables of the members, such as ETCD_QUOTA_BACKEND_BYTES: 8589934592. They override those of
# the chart. Unless one of ETCD_AUTO_COMPACTION_… is here, history older than 10 minutes is dropped when
# half of the quota is in use.
env: {}
# The same as a list of Kubernetes, for valueFrom.
extraEnvVars: []
extraVolumes: []
extraVolumeMounts: []

resources:
  requests: {cpu: 100m, memory: 128Mi}

# User and group are those of Bitnami's chart, so that its volumes work. On OpenShift, set the three
# numbers to null.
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

# For all objects. The labels are also those of the pods.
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
