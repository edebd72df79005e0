{{/* The names of pods, services and claims are those of Bitnami's chart, so that its volumes and its
clients keep working. Below an alias, Helm gives the chart that name. */}}
{{- define "etcd-swift.name" -}}
{{- $word := .Values.nameOverride | default (eq .Chart.Name "etcd-swift" | ternary "etcd" .Chart.Name) -}}
{{- .Values.fullnameOverride | default (include "etcd-swift.withRelease" (list . $word)) -}}
{{- end }}

{{/* Takes a list of the root context and a word. */}}
{{- define "etcd-swift.withRelease" -}}
{{- $release := (first .).Release.Name -}}
{{ contains (last .) $release | ternary $release (print $release "-" (last .)) }}
{{- end }}

{{/* A suffix for labels, which distinguishes the clusters of one release. It is empty for the default name, because Kubernetes does not
let the selector of an existing release change. */}}
{{- define "etcd-swift.labelSuffix" -}}
{{- $name := include "etcd-swift.name" . -}}
{{ if ne $name (include "etcd-swift.withRelease" (list . "etcd")) }}.{{ $name }}{{ end }}
{{- end }}

{{/* The DNS domain of the pods, such as etcd-headless.default.svc.cluster.local. */}}
{{- define "etcd-swift.domain" -}}
{{ include "etcd-swift.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* Takes the name of a TLS secret, and returns https, or http if the name is empty. */}}
{{- define "etcd-swift.scheme" -}}
{{ empty . | ternary "http" "https" }}
{{- end }}

{{/* The secret with the certificate of the peers; nothing for http. A generated certificate is valid for
one domain, so the name of its secret depends on that. */}}
{{- define "etcd-swift.peerSecret" -}}
{{- if .Values.tls.peerSecret -}}
{{ .Values.tls.peerSecret }}
{{- else if .Values.tls.peerAuto -}}
{{ include "etcd-swift.name" . }}-peer-{{ include "etcd-swift.domain" . | sha256sum | trunc 8 }}
{{- end -}}
{{- end }}

{{/* Is not empty if the user provides the password of root, in a secret or in a variable. */}}
{{- define "etcd-swift.ownPassword" -}}
{{ .Values.auth.existingSecret }}{{ regexFind "\"ETCD_ROOT_PASSWORD(_FILE)?\"" (toJson (list .Values.env .Values.extraEnvVars)) }}
{{- end }}

{{/* The secret that the hook provides for the password of root; nothing if the pods do not use it. A StatefulSet
that exists without it stays so. Where `lookup` finds nothing, the hook decides (Kubernetes.md). */}}
{{- define "etcd-swift.passwordSecret" -}}
{{- if and .Values.auth.generatePassword (not (include "etcd-swift.ownPassword" .)) -}}
{{- $name := include "etcd-swift.name" . -}}
{{- $secret := print $name "-generated-password" -}}
{{- $present := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if or (not $present) (dig "metadata" "deletionTimestamp" "" $present) (contains (quote $secret) (toJson $present.spec)) -}}
{{ $secret }}
{{- end -}}
{{- end -}}
{{- end }}

{{/* Takes a list of the root context and the name of a pod. */}}
{{- define "etcd-swift.peerURL" -}}
{{ include "etcd-swift.peerSecret" (first .) | include "etcd-swift.scheme" }}://{{ last . }}.{{ include "etcd-swift.domain" (first .) }}:2380
{{- end }}

{{- define "etcd-swift.initialCluster" -}}
{{- range $number := until (int .Values.replicaCount) -}}
{{- $pod := printf "%s-%d" (include "etcd-swift.name" $) $number -}}
{{ if $number }},{{ end }}{{ $pod }}={{ include "etcd-swift.peerURL" (list $ $pod) }}
{{- end -}}
{{- end }}

{{/* The cluster token of a restore, derived from the values that determine the restored data. */}}
{{- define "etcd-swift.restoreToken" -}}
{{- $point := ternary dict (pick .Values.restore "line" "index") (empty .Values.restore.index) -}}
restored-{{ toJson (merge $point (pick .Values.restore "from" "bumpRevision")) | sha256sum | trunc 16 }}
{{- end }}

{{- define "etcd-swift.selector" -}}
app.kubernetes.io/name: etcd-swift{{ include "etcd-swift.labelSuffix" . }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The labels of the hook's pod. A different name label keeps the hook's pod out of the services and the disruption budget. A label has at most
63 characters. */}}
{{- define "etcd-swift.hookSelector" -}}
app.kubernetes.io/name: {{ with include "etcd-swift.labelSuffix" . }}etcd-hook{{ . }}{{ else }}etcd-swift-hook{{ end }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The metadata of an object. Takes a dictionary with the context as `root`, and optionally a `suffix` of
the name or a whole `name`, `labels` and `annotations`. */}}
{{- define "etcd-swift.metadata" -}}
{{- $root := .root -}}
{{- $own := dict "app.kubernetes.io/version" $root.Chart.AppVersion "app.kubernetes.io/managed-by" $root.Release.Service -}}
name: {{ .name | default (print (include "etcd-swift.name" $root) (.suffix | default "")) }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{- merge (include "etcd-swift.selector" $root | fromYaml) $own (.labels | default dict) ($root.Values.commonLabels | default dict) | toYaml | nindent 2 }}
{{- with merge dict (.annotations | default dict) ($root.Values.commonAnnotations | default dict) }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "etcd-swift.podLabels" -}}
{{ merge (include "etcd-swift.selector" . | fromYaml) (.Values.podLabels | default dict) (.Values.commonLabels | default dict) | toYaml }}
{{- end }}

{{- define "etcd-swift.claim" -}}
accessModes: {{ toJson .Values.persistence.accessModes }}
resources:
  requests:
    storage: {{ .Values.persistence.size | quote }}
{{- with coalesce .Values.persistence.storageClass .Values.global.storageClass .Values.global.defaultStorageClass }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
{{- end }}

{{- define "etcd-swift.image" -}}
{{- $repository := required "set image.repository to the repository to which you have pushed the image" .Values.image.repository -}}
{{- with .Values.global.imageRegistry | default .Values.image.registry -}}
{{- $repository = print (trimSuffix "/" .) "/" (regexReplaceAll "^(localhost|[^/]*[.:][^/]*)/" $repository "") -}}
{{- end -}}
{{ $repository }}{{ with .Values.image.digest }}@{{ . }}{{ else }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{/* What all pods have in common. Service links are off, because the variables that Kubernetes adds for a
service named etcd begin with ETCD_, like settings. */}}
{{- define "etcd-swift.pod" -}}
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with concat (.Values.global.imagePullSecrets | default list) (.Values.image.pullSecrets | default list) }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "string" . }}{{ quote . }}{{ else }}{{ quote .name }}{{ end }}
  {{- end }}
{{- end }}
{{- range $field, $value := pick .Values "priorityClassName" "nodeSelector" "tolerations" }}
{{- with $value }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{/* What the pods with a member's volume have in common. */}}
{{- define "etcd-swift.memberPod" -}}
{{ include "etcd-swift.pod" . }}
{{- with .Values.serviceAccount }}
automountServiceAccountToken: {{ .automountServiceAccountToken }}
{{- if or .create .name }}
serviceAccountName: {{ .name | default (include "etcd-swift.name" $) | quote }}
{{- end }}
{{- end }}
{{- with .Values.topologySpreadConstraints }}
topologySpreadConstraints: {{ toJson . }}
{{- end }}
{{- with .Values.affinity }}
affinity: {{ toJson . }}
{{- else }}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "etcd-swift.selector" . | nindent 14 }}
{{- end }}
{{- end }}

{{/* The volumes of those pods, apart from the data and the secrets. */}}
{{- define "etcd-swift.volumes" -}}
- {name: tmp, emptyDir: {}}
{{- with .Values.backup.existingClaim }}
- {name: backups, persistentVolumeClaim: {claimName: {{ quote . }}}}
{{- end }}
{{- range .Values.extraVolumes }}
- {{ toJson . }}
{{- end }}
{{- end }}

{{/* What all containers have in common. */}}
{{- define "etcd-swift.container" -}}
image: {{ include "etcd-swift.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- toYaml .Values.containerSecurityContext | nindent 2 }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* What the containers with a member's volume have in common. Ends with the mounts, so that the caller can
add some. */}}
{{- define "etcd-swift.memberContainer" -}}
{{ include "etcd-swift.container" . }}
resources: {{- toYaml .Values.resources | nindent 2 }}
workingDir: /tmp
{{- with .Values.backup.existingSecret }}
envFrom:
  - secretRef: {name: {{ quote . }}}
{{- end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/etcd}
  - {name: tmp, mountPath: /tmp}
  {{- if .Values.backup.existingClaim }}
  - {name: backups, mountPath: /backups}
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{/* The secrets of the members, by the names of their volumes. */}}
{{- define "etcd-swift.secrets" -}}
{{- $generated := include "etcd-swift.passwordSecret" . }}
{{- $all := dict "auth" (.Values.auth.existingSecret | default $generated) "client" .Values.tls.clientSecret "peer" (include "etcd-swift.peerSecret" .) }}
{{- range $volume, $secret := $all }}
{{- if $secret }}
{{ $volume }}:
  secretName: {{ quote $secret }}
  defaultMode: 288  # 0440
  {{- if eq $volume "auth" }}
  items:
    - {key: {{ empty $generated | ternary $.Values.auth.existingSecretPasswordKey "etcd-root-password" | quote }}, path: password}
  {{- end }}
{{- end }}
{{- end }}
{{- end }}
