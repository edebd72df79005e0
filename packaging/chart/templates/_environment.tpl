{{/* The names that a text refers to with $(NAME), as JSON. Kubernetes reads $$ as $, so $$(NAME) is no reference. */}}
{{- define "etcd-swift.references" -}}
{{- $names := list }}
{{- range without (regexFindAll `\$\$|\$\([^)]*\)` . -1) "$$" }}
{{- $names = trimPrefix "$(" . | trimSuffix ")" | append $names }}
{{- end -}}
{{ toJson $names }}
{{- end }}

{{/* The `env` of a member, as JSON. Kubernetes expands $(NAME) only from earlier entries, so an entry waits for
those that it refers to. Otherwise, extraEnvVars keep their order. Of two entries with one name, the last counts. */}}
{{- define "etcd-swift.environment" -}}
{{- $list := dict "name" (print (include "etcd-swift.name" .) "-members") "key" "initial-cluster" }}
{{- $entries := dict
  "ETCD_NAME" (dict "name" "ETCD_NAME" "valueFrom" (dict "fieldRef" (dict "fieldPath" "metadata.name")))
  "ETCD_INITIAL_CLUSTER" (dict "name" "ETCD_INITIAL_CLUSTER" "valueFrom" (dict "configMapKeyRef" $list)) }}
{{- $variables := include "etcd-swift.variables" . | fromJson }}
{{- $waiting := concat (list "ETCD_NAME" "ETCD_INITIAL_CLUSTER") (keys $variables | sortAlpha) | uniq }}
{{- range .Values.extraEnvVars }}
{{- $_ := set $entries .name . }}
{{- $waiting = append (without $waiting .name) .name }}
{{- end }}
{{- $needs := dict }}
{{- range $name, $value := $variables }}
{{- /* Without toJson, a large number would get an exponent. */}}
{{- $text := kindIs "string" $value | ternary $value (toJson $value) }}
{{- $_ := set $entries $name (dict "name" $name "value" $text) }}
{{- $_ := set $needs $name (without (include "etcd-swift.references" $text | fromJsonArray) $name) }}
{{- end }}
{{- $placed := list }}
{{- range until (len $waiting) }}
{{- $next := "" }}
{{- range $name := $waiting }}
{{- if not $next }}
{{- $next = $name }}
{{- range get $needs $name | default list }}
{{- if has . $waiting }}{{ $next = "" }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- if not $next }}
{{- fail (printf "these variables depend on a cycle of references: %s. Delete one $(…) of the cycle, or write $$(…) for a literal text" (join ", " $waiting)) }}
{{- end }}
{{- $placed = append $placed (get $entries $next) }}
{{- $waiting = without $waiting $next }}
{{- end -}}
{{ toJson $placed }}
{{- end }}

{{/* Takes a list of a text and a dictionary with new names of variables. Returns the text with references to those. */}}
{{- define "etcd-swift.renamed" -}}
{{- range $number, $part := splitList "$$" (first .) }}
{{- range $old, $new := last $ }}
{{- $part = replace (print "$(" $old ")") (print "$(" $new ")") $part }}
{{- end }}
{{- if $number }}$${{ end }}{{ $part }}
{{- end }}
{{- end }}

{{/* What a tool on a member's volume needs, as JSON: the `args` that name the member's directories, and entries for
`env`. Takes a dictionary with the context as `root`. A restore job adds the name of the member's `pod`, and gets the
user's variables, too, but of the settings only ETCD_BACKUP_S3_….

A variable that the tool needs only for a reference gets the prefix _MEMBER_. So the tool does not read it as a
setting, and it cannot collide with the container's own variables. */}}
{{- define "etcd-swift.tool" -}}
{{- $values := .root.Values }}
{{- $all := include "etcd-swift.environment" .root | fromJsonArray }}
{{- $variables := include "etcd-swift.variables" .root | fromJson }}
{{- $given := keys ($values.env | default dict) }}
{{- range $values.extraEnvVars }}{{ $given = append $given .name }}{{ end }}
{{- $names := list }}
{{- range $all }}{{ $names = append $names .name }}{{ end }}
{{- $inDirectories := list "ETCD_DATA_DIR" "ETCD_WAL_DIR" }}
{{- $referred := list }}
{{- $entries := list }}
{{- $newNames := dict }}
{{- /* Backwards, an entry comes before those that it refers to. */}}
{{- range $entry := reverse $all }}
{{- $name := .name }}
{{- $references := include "etcd-swift.references" (.value | default "") | fromJsonArray }}
{{- $field := ((.valueFrom).fieldRef).fieldPath | default "" }}
{{- if has $name $inDirectories }}
{{- $inDirectories = concat $inDirectories $references }}
{{- $referred = concat $referred $references }}
{{- range $references }}
{{- /* The chart cannot see the variables of that secret, which all these containers get. */}}
{{- if not (or (has . (without $names $name)) $values.backup.existingSecret) }}
{{- fail (printf "the members' directories depend on an undefined variable: %s refers to $(%s). Define it in env or extraEnvVars, or write $$(%s) for a literal text" $name . .) }}
{{- end }}
{{- end }}
{{- if and $.pod (not (has $field (list "" "metadata.name" "metadata.namespace" "spec.serviceAccountName"))) }}
{{- fail (printf "%s has another value in a restore job than in the member's pod, so the members would not find the restored data. Use $(ETCD_NAME) in ETCD_DATA_DIR and ETCD_WAL_DIR instead" $name) }}
{{- end }}
{{- end }}
{{- if and $.pod (eq $field "metadata.name") }}
{{- $entry = dict "name" $name "value" $.pod }}
{{- end }}
{{- $isKept := and $.pod (has $name $given) (or (hasPrefix "ETCD_BACKUP_S3_" $name) (not (hasPrefix "ETCD_" $name))) }}
{{- if or $isKept (has $name $referred) }}
{{- $referred = concat $referred $references }}
{{- $entries = prepend $entries $entry }}
{{- if not $isKept }}{{ $_ := set $newNames $name (print "_MEMBER_" $name) }}{{ end }}
{{- end }}
{{- end }}
{{- range $entries }}
{{- if .value }}{{ $_ := set . "value" (include "etcd-swift.renamed" (list .value (omit $newNames .name))) }}{{ end }}
{{- $_ := set . "name" (get $newNames .name | default .name) }}
{{- end }}
{{- $arguments := list (include "etcd-swift.renamed" (list (print "--data-dir=" $variables.ETCD_DATA_DIR) $newNames)) }}
{{- with $variables.ETCD_WAL_DIR }}
{{- $arguments = append $arguments (include "etcd-swift.renamed" (list (print "--wal-dir=" .) $newNames)) }}
{{- end -}}
{{ toJson (dict "args" $arguments "env" $entries) }}
{{- end }}
