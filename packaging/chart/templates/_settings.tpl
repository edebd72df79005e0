{{/* The environment variables of a member. They are the same at the bootstrap and at every later startup. */}}
{{- define "etcd-swift.settings" -}}
{{- $scheme := include "etcd-swift.scheme" .Values.tls.clientSecret -}}
{{- $clientURL := printf "%s://$(ETCD_NAME).%s:2379" $scheme (include "etcd-swift.domain" .) -}}
ETCD_DATA_DIR: /var/lib/etcd/data
ETCD_LISTEN_CLIENT_URLS: {{ $scheme }}://0.0.0.0:2379
ETCD_LISTEN_PEER_URLS: {{ include "etcd-swift.peerSecret" . | include "etcd-swift.scheme" }}://0.0.0.0:2380
ETCD_LISTEN_METRICS_URLS: http://0.0.0.0:2381
ETCD_ADVERTISE_CLIENT_URLS: {{ $clientURL }}
ETCD_INITIAL_ADVERTISE_PEER_URLS: {{ include "etcd-swift.peerURL" (list . "$(ETCD_NAME)") }}
ETCD_INITIAL_CLUSTER_STATE: auto

{{- /* The same compaction as in the packages. If the user sets the mode or the retention, the chart sets neither. */}}
{{- if not (contains "ETCD_AUTO_COMPACTION_" (toJson (list .Values.env .Values.extraEnvVars))) }}
ETCD_AUTO_COMPACTION_MODE: quota
ETCD_AUTO_COMPACTION_RETENTION: 10m
{{- end }}

{{- if .Values.auth.existingSecret }}
ETCD_ROOT_PASSWORD_FILE: /etc/etcd-swift/auth/password
ETCD_JOIN_USER: root
ETCD_JOIN_PASSWORD_FILE: /etc/etcd-swift/auth/password
{{- end }}

{{- if .Values.tls.clientSecret }}
ETCD_CERT_FILE: /etc/etcd-swift/client/tls.crt
ETCD_KEY_FILE: /etc/etcd-swift/client/tls.key
ETCDCTL_ENDPOINTS: {{ $clientURL }}
ETCDCTL_CACERT: /etc/etcd-swift/client/ca.crt
{{- if .Values.tls.requireClientCertificates }}
ETCD_CLIENT_CERT_AUTH: true
{{- if .Values.auth.existingSecret }}
ETCD_REQUIRE_AUTH: true
{{- end }}
ETCD_TRUSTED_CA_FILE: /etc/etcd-swift/client/ca.crt
ETCDCTL_CERT: /etc/etcd-swift/client/tls.crt
ETCDCTL_KEY: /etc/etcd-swift/client/tls.key
{{- else }}
# A member that joins must trust the client ports of the others, but ETCD_TRUSTED_CA_FILE would require
# certificates of all clients. Backups keep trusting the public CAs.
SSL_CERT_FILE: /etc/etcd-swift/client/ca.crt
AWS_CA_BUNDLE: /etc/ssl/certs/ca-certificates.crt
{{- end }}
{{- end }}

{{- if include "etcd-swift.peerSecret" . }}
ETCD_PEER_CERT_FILE: /etc/etcd-swift/peer/tls.crt
ETCD_PEER_KEY_FILE: /etc/etcd-swift/peer/tls.key
ETCD_PEER_TRUSTED_CA_FILE: /etc/etcd-swift/peer/ca.crt
ETCD_PEER_CLIENT_CERT_AUTH: true
# DNS learns the address of a new pod late, so every certificate from the peer CA is accepted from any address.
ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION: true
{{- end }}

{{- if .Values.backup.url }}
ETCD_BACKUP_URL: {{ toJson .Values.backup.url }}
ETCD_BACKUP_INTERVAL: {{ toJson .Values.backup.interval }}
ETCD_BACKUP_RETENTION: {{ toJson .Values.backup.retention }}
{{- end }}
{{- /* Also without backup.url, because the URL may come from env. */}}
{{- with .Values.backup.archiveInterval }}
ETCD_BACKUP_ARCHIVE_INTERVAL: {{ toJson . }}
{{- end }}
{{- with .Values.backup.recipients }}
ETCD_BACKUP_RECIPIENTS: {{ join "," . | quote }}
{{- end }}
{{- end }}

{{/* The chart's variables merged with the user's, as JSON. Variables with valueFrom are left out. */}}
{{- define "etcd-swift.variables" -}}
{{- $variables := mergeOverwrite (include "etcd-swift.settings" . | fromYaml) (.Values.env | default dict) }}
{{- range .Values.extraEnvVars }}
{{- if not (hasKey . "valueFrom") }}
{{- $_ := set $variables .name (get . "value") }}
{{- else if has .name (list "ETCD_DATA_DIR" "ETCD_WAL_DIR" "ETCD_INITIAL_CLUSTER_STATE" "ETCD_FORCE_NEW_CLUSTER") }}
{{- fail (printf "the chart needs to read %s, so it cannot use valueFrom; set it in env instead" .name) }}
{{- else }}
{{- $_ := unset $variables .name }}
{{- end }}
{{- end }}
{{- range $variable := list "ETCD_NAME" "ETCD_FORCE_NEW_CLUSTER" }}
{{- if hasKey $variables $variable }}
{{- fail (printf "%s would apply to every pod, and split the cluster. Delete it from the values; to recover from a lost quorum, see kubernetes.md#lost-volumes" $variable) }}
{{- end }}
{{- end }}
{{- if not (has $variables.ETCD_INITIAL_CLUSTER_STATE (list "auto" "existing")) }}
{{- fail "with this ETCD_INITIAL_CLUSTER_STATE, new pods would bootstrap a second cluster; delete it from the values, because the members bootstrap or join automatically" }}
{{- end -}}
{{ toJson $variables }}
{{- end }}
