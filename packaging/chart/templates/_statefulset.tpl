{{/* The hook gets the StatefulSet, too, and reads the annotations etcd-swift/… (ReleaseObjects.swift). */}}
{{- define "etcd-swift.statefulSet" -}}
{{- $annotations := dict "etcd-swift/members" (int .Values.replicaCount | toString) }}
{{- $claim := ternary (include "etcd-swift.claim" . | fromYaml) dict .Values.persistence.enabled }}
{{- $_ := set $annotations "etcd-swift/claims" (toJson (list $claim (.Values.persistence.annotations | default dict)) | sha256sum | trunc 16) }}
{{- if .Values.restore.from }}
{{- $_ := set $annotations "etcd-swift/restore" (include "etcd-swift.restoreToken" .) }}
{{- end }}
{{- with regexFind "/charts/.*" (dir .Template.BasePath) }}
{{- $_ := set $annotations "etcd-swift/subchart" . }}
{{- end }}
{{- $labels := include "etcd-swift.podLabels" . }}
{{- $spec := include "etcd-swift.podSpec" . }}
{{- $checksum := toJson (list $labels .Values.podAnnotations (fromYaml $spec)) | sha256sum | trunc 16 -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "etcd-swift.metadata" (dict "root" . "annotations" $annotations) | nindent 2 }}
spec:
  replicas: {{ empty .Values.restore.from | ternary .Values.replicaCount 0 }}
  serviceName: {{ include "etcd-swift.name" . }}-headless
  # No member becomes ready without the others.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "etcd-swift.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      annotations: {{- merge (dict "etcd-swift/checksum" $checksum) (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec: {{- $spec | nindent 6 }}
  {{- if .Values.persistence.enabled }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- with .Values.persistence.annotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec: {{- include "etcd-swift.claim" . | nindent 8 }}
  {{- end }}
{{- end }}

{{- define "etcd-swift.podSpec" -}}
{{- $name := include "etcd-swift.name" . }}
{{- $secrets := include "etcd-swift.secrets" . | fromYaml }}
{{- $tool := include "etcd-swift.tool" (dict "root" .) | fromJson }}
{{- $pause := 10 -}}
{{ include "etcd-swift.memberPod" . }}
terminationGracePeriodSeconds: {{ add $pause (.Values.terminationGracePeriodSeconds | default 30) }}
initContainers:
  # Runs once for each pod. So a removed member stays away while its container restarts, and joins
  # again when replicaCount brings its pod back.
  - name: prepare
    {{- include "etcd-swift.memberContainer" . | nindent 4 }}
    args:
      - sh
      - -c
      - |
        case " $HELD " in *" $POD "*)
          echo "the ConfigMap {{ $name }}-hold keeps this member stopped; delete it and this pod to go on"
          trap 'exit 1' TERM
          sleep infinity & wait
          exit 1
        esac
        exec etcd-swift recover --from peers --if-removed "$@"
      - prepare
      {{- toYaml $tool.args | nindent 6 }}
    env:
      - name: POD
        valueFrom:
          fieldRef: {fieldPath: metadata.name}
      - name: HELD
        valueFrom:
          configMapKeyRef: {name: {{ $name }}-hold, key: pods, optional: true}
      {{- range $tool.env }}
      - {{ toJson . }}
      {{- end }}
containers:
  - name: etcd
    {{- include "etcd-swift.memberContainer" . | nindent 4 }}
      {{- range $volume, $_ := $secrets }}
      - {name: {{ $volume }}, mountPath: /etc/etcd-swift/{{ $volume }}, readOnly: true}
      {{- end }}
    {{- if include "etcd-swift.passwordSecret" . }}
    # The hook leaves the password empty for a cluster that existed before.
    args:
      - sh
      - -c
      - |
        file=/etc/etcd-swift/auth/password
        if [ -s $file ]; then
          export ETCD_ROOT_PASSWORD_FILE=$file
          [ -n "$ETCD_JOIN_USER" ] || export ETCD_JOIN_USER=root ETCD_JOIN_PASSWORD_FILE=$file
          {{- if and .Values.tls.clientSecret .Values.tls.requireClientCertificates }}
          [ -n "$ETCD_REQUIRE_AUTH" ] || export ETCD_REQUIRE_AUTH=true
          {{- end }}
        fi
        exec entrypoint
    {{- end }}
    env:
      {{- range include "etcd-swift.environment" . | fromJsonArray }}
      - {{ toJson . }}
      {{- end }}
    # Clients and DNS caches get time to find the previous new pod while this member still serves.
    # Kubernetes before 1.34 would ignore minReadySeconds, because the pods start in parallel.
    lifecycle:
      preStop:
        exec: {command: [sleep, {{ quote $pause }}]}
    ports:
      - {name: client, containerPort: 2379}
      - {name: peer, containerPort: 2380}
      - {name: metrics, containerPort: 2381}
    startupProbe:
      httpGet: {path: /livez, port: metrics}
      periodSeconds: 5
      timeoutSeconds: 10
      # A day: a restart does not help a member that waits for its peers.
      failureThreshold: 17280
    # Does not depend on a quorum.
    livenessProbe:
      httpGet: {path: /livez, port: metrics}
      timeoutSeconds: 10
      failureThreshold: 6
    readinessProbe:
      httpGet: {path: /readyz, port: metrics}
      periodSeconds: 5
      timeoutSeconds: 5
volumes:
  {{- include "etcd-swift.volumes" . | nindent 2 }}
  {{- if not .Values.persistence.enabled }}
  - {name: data, emptyDir: {}}
  {{- end }}
  {{- range $volume, $secret := $secrets }}
  - {name: {{ $volume }}, secret: {{ toJson $secret }}}
  {{- end }}
{{- end }}
