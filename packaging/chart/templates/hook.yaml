{{- /* The checks run in a hook, because a rollback renders no templates, and Argo CD has no `lookup` (Kubernetes.md). */ -}}
{{- if .Values.hook.enabled }}
{{- $name := print (include "etcd-swift.name" .) "-hook" }}
{{- $secrets := include "etcd-swift.secrets" . | fromYaml }}
{{- $generates := and .Values.tls.peerAuto (not .Values.tls.peerSecret) }}
{{- $password := include "etcd-swift.passwordSecret" . }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade,pre-rollback" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $access := dict "root" . "name" $name "annotations" (merge (dict "helm.sh/hook-weight" "-2") $hook) }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "etcd-swift.metadata" $access | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "etcd-swift.metadata" $access | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], verbs: [list]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - apiGroups: [""]
    resources: [pods]
    verbs: [delete]
    resourceNames:
      {{- range until (int .Values.replicaCount) }}
      - {{ include "etcd-swift.name" $ }}-{{ . }}
      {{- end }}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get]}
  - {apiGroups: [batch], resources: [jobs], verbs: [get]}
  {{- if or $generates $password }}
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  {{- end }}
  {{- with $password }}
  - {apiGroups: [""], resources: [secrets], verbs: [get, update], resourceNames: [{{ . }}]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "etcd-swift.metadata" (dict "root" . "name" $name "annotations" (merge (dict "helm.sh/hook-weight" "-1") $hook)) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "etcd-swift.metadata" (dict "root" . "name" $name "annotations" (merge (dict "helm.sh/hook-output-log-policy" "hook-failed") $hook)) | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ .Values.hook.timeoutSeconds }}
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      # A job with a sidecar would never end.
      labels: {{- merge (include "etcd-swift.hookSelector" . | fromYaml) (dict "sidecar.istio.io/inject" "false") (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        linkerd.io/inject: disabled
    spec:
      {{- include "etcd-swift.pod" . | nindent 6 }}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity:
        nodeAffinity: {{ toJson . }}
      {{- end }}
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      containers:
        - name: hook
          {{- include "etcd-swift.container" . | nindent 10 }}
          resources: {{- toYaml .Values.hook.resources | nindent 12 }}
          args:
            - etcd-swift
            - helm-hook
            {{- if $generates }}
            - --peer-secret={{ include "etcd-swift.peerSecret" . }}
            {{- end }}
            {{- with $password }}
            - --password-secret={{ . }}
            {{- end }}
            {{- /* Kubernetes reads $$ as $. */}}
            - {{ include "etcd-swift.statefulSet" . | fromYaml | toJson | replace "$" "$$" | quote }}
          volumeMounts:
            {{- range $volume, $_ := $secrets }}
            - {name: {{ $volume }}, mountPath: /etc/etcd-swift/{{ $volume }}, readOnly: true}
            {{- end }}
      # The secrets are optional, because they may not exist yet at the installation.
      volumes:
        {{- range $volume, $secret := $secrets }}
        - {name: {{ $volume }}, secret: {{ set $secret "optional" true | toJson }}}
        {{- end }}
{{- end }}
