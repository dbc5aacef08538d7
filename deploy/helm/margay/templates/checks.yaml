{{- /* Refuses what the chosen mode would ignore or destroy. This file renders no object. */}}
{{- $joined := include "margay.joined" . }}

{{- /* The other mode has other volumes, so its pods would start as a new, empty cluster. */}}
{{- $other := ternary "node" "broker" (empty $joined) }}
{{- $otherMode := ternary "joined" "separate" (empty $joined) }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "margay.name" (dict "root" . "role" $other)) }}
{{- if eq (dig "metadata" "labels" "app.kubernetes.io/name" "" $installed) "margay" }}
{{- fail (printf "release %s was installed with mode=%s, and its mode cannot change: pass --set mode=%s, or install another release" .Release.Name $otherMode $otherMode) }}
{{- end }}

{{- if $joined }}
{{- /* A template cannot read the defaults, so these repeat values.yaml. */}}
{{- $resources := dict "requests" (dict "cpu" "100m" "memory" "256Mi") "limits" (dict "memory" "1Gi") }}
{{- $defaults := dict "caSecret" "margay-ca" "postgresSecret" "margay-postgres" }}
{{- $_ := set $defaults "controlplane" (dict "replicas" 2 "onePerNode" false "resources" $resources) }}
{{- $_ := set $defaults "gateway" (dict "replicas" 1 "onePerNode" false "plainHTTP" false "shutdownDelay" "10s" "resources" $resources) }}
{{- range $key, $default := $defaults }}
{{- if and (get $.Values $key) (ne (toJson (get $.Values $key)) (toJson $default)) }}
{{- fail (printf "%s applies only to mode=separate: joined nodes have their own CA, control plane and gateway, and take their settings from the section broker" $key) }}
{{- end }}
{{- end }}
{{- if has (toString .Values.external.protocol) (list "UDP" "TCP") }}
{{- fail "external.protocol must be both with mode=joined: the control port needs TCP, and each node's gateway dials the others over UDP" }}
{{- end }}
{{- range $key := list "peers" "secret_file" }}
{{- if hasKey (($.Values.broker.config).cluster | default dict) $key }}
{{- fail (printf "the chart sets broker.config.cluster.%s: use broker.replicas and joinSecret" $key) }}
{{- end }}
{{- end }}
{{- else if .Values.joinSecret }}
{{- fail "joinSecret applies only to mode=joined" }}
{{- end }}
