{{ include "etcd-swift.statefulSet" . }}
---
# The member list is not part of the pod template, so that a change of replicaCount restarts no pod.
apiVersion: v1
kind: ConfigMap
metadata: {{- include "etcd-swift.metadata" (dict "root" . "suffix" "-members") | nindent 2 }}
data:
  initial-cluster: {{ include "etcd-swift.initialCluster" . }}
