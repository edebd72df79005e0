{{- /* Checks of the values that values.schema.json cannot express, or not with a helpful message. */ -}}
{{- $name := include "etcd-swift.name" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) }}
{{- fail (printf "%s is not a valid name for the pods; set fullnameOverride to a name of at most 52 lower-case letters, digits and dashes that begins with a letter" $name) }}
{{- end }}
{{- /* Helm would merge two clusters with one name. All charts of a release share the dictionary .Release. */}}
{{- with get .Release (print "etcd-swift/" $name) }}
{{- fail (printf "the charts %s and %s would both name their cluster %s; set fullnameOverride for the chart that you are adding" . $.Chart.Name $name) }}
{{- end }}
{{- $_ := set .Release (print "etcd-swift/" $name) .Chart.Name }}
{{- if and .Values.tls.requireClientCertificates (not .Values.tls.clientSecret) }}
{{- fail "tls.requireClientCertificates needs tls.clientSecret" }}
{{- end }}
{{- if and (or (hasPrefix "file:" .Values.backup.url) (regexMatch "^(file:|/)" .Values.restore.from)) (not .Values.backup.existingClaim) }}
{{- fail "backups in files need backup.existingClaim; set it to the volume claim to mount at /backups" }}
{{- end }}
{{- if and .Values.metrics.alerts (not .Values.metrics.serviceMonitor) }}
{{- fail "metrics.alerts needs metrics.serviceMonitor" }}
{{- end }}
{{- if and (contains "://" .Values.restore.from) (not (regexMatch "\\.db(\\.age)?$" .Values.restore.from)) }}
{{- if not (and .Values.restore.line .Values.restore.index) }}
{{- fail "the URL of a store in restore.from needs restore.line and restore.index, so that all members restore the same state; see kubernetes.md#restore-a-point-in-time" }}
{{- end }}
{{- else if and .Values.restore.from (or .Values.restore.line .Values.restore.index) }}
{{- fail "restore.line and restore.index need the URL of a store in restore.from, such as s3://BUCKET/PREFIX or file:///backups" }}
{{- end }}
{{- if and (hasSuffix ".age" .Values.restore.from) (not .Values.restore.identitySecret) }}
{{- fail "an encrypted backup needs restore.identitySecret; see kubernetes.md#restore-a-backup" }}
{{- end }}
{{- if and .Values.restore.from .Release.IsUpgrade }}
{{- fail "restore.from is only for a new installation; to start the restored members, upgrade with --set restore.from=" }}
{{- end }}
{{- if and .Values.restore.from (not .Values.persistence.enabled) }}
{{- fail "restore.from needs persistence.enabled" }}
{{- end }}
{{- if and .Values.tls.peerAuto (not .Values.tls.peerSecret) (not .Values.hook.enabled) }}
{{- fail "the hook is disabled, so nothing generates the peer certificate. Set tls.peerSecret, or tls.peerAuto=false for no TLS; see kubernetes.md#install-without-the-hook" }}
{{- end }}
{{- if and (not .Values.hook.enabled) (include "etcd-swift.passwordSecret" .) (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
{{- fail "the hook is disabled, so nothing generates the password of root. Set auth.existingSecret, or auth.generatePassword=false for a cluster without authentication; see kubernetes.md#install-without-the-hook" }}
{{- end }}
