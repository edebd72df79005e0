{{- /* The rules that values.schema.json cannot explain. */ -}}
{{- $name := include "etcd-swift.name" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) }}
{{- fail (printf "%s cannot name the pods; set fullnameOverride to at most 52 lower-case letters, digits and dashes, with a letter first" $name) }}
{{- end }}
{{- /* Helm would merge two clusters with one name. All charts of a release share the dictionary .Release. */}}
{{- with get .Release (print "etcd-swift/" $name) }}
{{- fail (printf "the charts %s and %s would both name their cluster %s; set fullnameOverride for the new one" . $.Chart.Name $name) }}
{{- end }}
{{- $_ := set .Release (print "etcd-swift/" $name) .Chart.Name }}
{{- /* Helm would change the services before the StatefulSet fails, and they would lead to no pod. */}}
{{- $label := dig "spec" "selector" "matchLabels" "app.kubernetes.io/name" "" (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) }}
{{- if and (eq $label "etcd-swift") (include "etcd-swift.labelSuffix" .) }}
{{- fail (printf "the StatefulSet %s has the selector of an earlier chart, which cannot change. Stop its members with \"kubectl -n %s delete statefulset %s\", and repeat this command; see \"Several clusters in one release\" in the manual" $name .Release.Namespace $name) }}
{{- end }}
{{- if and .Values.tls.requireClientCertificates (not .Values.tls.clientSecret) }}
{{- fail "tls.requireClientCertificates needs tls.clientSecret" }}
{{- end }}
{{- if and (or (hasPrefix "file:" .Values.backup.url) (hasPrefix "/" .Values.restore.from)) (not .Values.backup.existingClaim) }}
{{- fail "files below /backups need backup.existingClaim" }}
{{- end }}
{{- if and .Values.metrics.alerts (not .Values.metrics.serviceMonitor) }}
{{- fail "metrics.alerts needs metrics.serviceMonitor" }}
{{- end }}
{{- if and .Values.restore.from .Release.IsUpgrade }}
{{- fail "restore.from is for a new installation; to start the restored members, set it to nothing" }}
{{- end }}
{{- if and .Values.restore.from (not .Values.persistence.enabled) }}
{{- fail "restore.from needs persistence.enabled" }}
{{- end }}
{{- if and .Values.tls.peerAuto (not .Values.tls.peerSecret) (not .Values.hook.enabled) }}
{{- fail "only the hook generates a certificate for the peers; without it, set tls.peerSecret, or tls.peerAuto=false; see \"Install without the hook\" in the manual" }}
{{- end }}
