{{- $c := dict "root" . "role" "monitoring" }}
{{- $m := .Values.monitoring }}
{{- if $m.keySecret }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- include "margay.metadata" $c | nindent 2 }}
    {{- with $m.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "margay.labels" (dict "root" .) | nindent 6 }}
  podMetricsEndpoints:
    {{- $joined := include "margay.joined" . }}
    {{- /* A joined node serves its control plane's metrics on a second port. */}}
    {{- range $port := ternary (list "http") (list "http" "control") (empty $joined) }}
    - port: {{ $port }}
      scheme: https
      authorization:
        credentials: { name: {{ quote $m.keySecret }}, key: key }
      tlsConfig:
        serverName: localhost # in every certificate, unlike the pod's IP address
        ca:
          secret: { name: {{ quote (ternary $.Values.caSecret $m.keySecret (empty $joined)) }}, key: ca.crt }
      relabelings:
        - { targetLabel: job, replacement: margay/{{ $.Release.Namespace }}/{{ $.Release.Name }} }
        {{- if eq $port "control" }}
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name], replacement: $1/control }
        {{- else }}
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
        {{- end }}
        {{- if $.Values.gateway.plainHTTP }}
        - sourceLabels: [__meta_kubernetes_pod_container_name]
          regex: gateway
          targetLabel: __scheme__
          replacement: http
        {{- end }}
    {{- end }}
{{- end }}
{{- with $m.rules }}
{{- if not (fromYaml .).groups }}{{ fail "monitoring.rules has no groups: set it with --set-file" }}{{ end }}
{{- $prefix := ternary "" (printf "%s/" (trimSuffix "/" $m.repositoryURL)) (empty $m.repositoryURL) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "margay.metadata" $c | nindent 2 }}
    {{- with $m.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- replace "runbook_url: docs/" (printf "runbook_url: %sdocs/" $prefix) . | nindent 2 }}
{{- end }}
{{- with $m.dashboard }}
{{- if not (fromJson .).panels }}{{ fail "monitoring.dashboard has no panels: set it with --set-file" }}{{ end }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "margay.metadata" $c | nindent 2 }}
    grafana_dashboard: "1"
data:
  margay.json: {{ toJson . }}
{{- end }}
