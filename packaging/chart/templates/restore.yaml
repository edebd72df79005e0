{{- /* The restore uses jobs. An init container would restore the old backup again whenever a volume is lost. */ -}}
{{- if .Values.restore.from }}
{{- /* A claim leaves the chart when the StatefulSet takes it over, and must not be deleted then. */}}
{{- $kept := merge (dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false") (.Values.persistence.annotations | default dict) }}
{{- range $number := until (int .Values.replicaCount) }}
{{- $pod := printf "%s-%d" (include "etcd-swift.name" $) $number }}
{{- $tool := include "etcd-swift.tool" (dict "root" $ "pod" $pod) | fromJson }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{- include "etcd-swift.metadata" (dict "root" $ "name" (print "data-" $pod) "annotations" $kept) | nindent 2 }}
spec: {{- include "etcd-swift.claim" $ | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "etcd-swift.metadata" (dict "root" $ "name" (print $pod "-restore")) | nindent 2 }}
spec:
  template:
    metadata:
      labels: {{- include "etcd-swift.podLabels" $ | nindent 8 }}
    spec:
      {{- include "etcd-swift.memberPod" $ | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "etcd-swift.memberContainer" $ | nindent 10 }}
            {{- if $.Values.restore.identitySecret }}
            - {name: restore-identity, mountPath: /etc/etcd-swift/restore, readOnly: true}
            {{- end }}
          env:
            - {name: ETCD_NAME, value: {{ $pod }}}
            {{- /* The restore applies ETCD_BACKUP_S3_… only to the bucket of ETCD_BACKUP_URL. */}}
            {{- with regexFind "^s3://[^/]+" $.Values.restore.from }}
            - {name: ETCD_BACKUP_URL, value: {{ quote . }}}
            {{- end }}
            {{- range $tool.env }}
            - {{ toJson . }}
            {{- end }}
          args:
            - etcd-swift
            - snapshot
            - restore
            - {{ quote $.Values.restore.from }}
            {{- if $.Values.restore.index }}
            - --line={{ $.Values.restore.line }}
            - --index={{ int64 $.Values.restore.index }}
            {{- end }}
            {{- toYaml $tool.args | nindent 12 }}
            - --name={{ $pod }}
            - --initial-advertise-peer-urls={{ include "etcd-swift.peerURL" (list $ $pod) }}
            - --initial-cluster={{ include "etcd-swift.initialCluster" $ }}
            # Gives the restored cluster a new cluster ID.
            - --initial-cluster-token={{ include "etcd-swift.restoreToken" $ }}
            - --bump-revision={{ int64 $.Values.restore.bumpRevision }}
            - --mark-compacted
            {{- if $.Values.restore.identitySecret }}
            - --identity-file=/etc/etcd-swift/restore/identity
            {{- end }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $pod }}}
        {{- include "etcd-swift.volumes" $ | nindent 8 }}
        {{- with $.Values.restore.identitySecret }}
        - name: restore-identity
          secret:
            secretName: {{ quote . }}
            defaultMode: 288  # 0440
            items: [{key: identity, path: identity}]
        {{- end }}
{{- end }}
{{- end }}
