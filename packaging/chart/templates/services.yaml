# The service for clients. It selects only the members that are ready.
apiVersion: v1
kind: Service
metadata: {{- include "etcd-swift.metadata" (dict "root" . "annotations" .Values.service.annotations) | nindent 2 }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "etcd-swift.selector" . | nindent 4 }}
  ports:
    - name: client
      port: 2379
      targetPort: client
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
---
# Gives each pod a DNS name, even before it is ready, because it needs its peers to become ready.
apiVersion: v1
kind: Service
metadata: {{- include "etcd-swift.metadata" (dict "root" . "suffix" "-headless") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "etcd-swift.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
    - {name: metrics, port: 2381, targetPort: metrics}
