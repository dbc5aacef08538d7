{{- $quic := dict "name" "quic" "port" 7420 "protocol" "UDP" }}
{{- $tls := dict "name" "tls" "port" 7420 "protocol" "TCP" }}
{{- $https := dict "name" "https" "port" 7421 "protocol" "TCP" }}
{{- $tcp := list $tls }}
{{- if (.Values.kafka).enabled }}
{{- if and .Values.external.domain (eq (toString .Values.external.protocol) "UDP") }}
{{- fail "kafka.enabled needs TCP on the load balancers: set external.protocol to both or TCP" }}
{{- end }}
{{- $tcp = append $tcp (dict "name" "kafka" "port" 9092 "protocol" "TCP") }}
{{- end }}
{{- $services := dict "broker" (prepend $tcp $quic) "controlplane" (list $https) }}
{{- if include "margay.joined" . }}
{{- $control := dict "name" "control" "port" 7423 "protocol" "TCP" }}
{{- $services = dict "node" (concat (list $quic) $tcp (list $https $control)) }}
{{- end }}
{{- range $role, $ports := $services }}
{{- $c := dict "root" $ "role" $role }}
---
apiVersion: v1
kind: Service
metadata: {{- include "margay.metadata" $c | nindent 2 }}
spec:
  clusterIP: None
  # An unready broker may still lead shards, and an unready instance still issues tokens.
  # Joined nodes turn ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {{- include "margay.labels" $c | nindent 4 }}
  ports: {{ toJson $ports }}
{{- if $.Values.external.domain }}
{{- range $i := until (int (get $.Values (include "margay.section" $c)).replicas) }}
{{- $pod := printf "%s-%d" (include "margay.name" $c) $i }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "margay.labels" $c | nindent 4 }}
  annotations:
    external-dns.alpha.kubernetes.io/hostname: {{ $pod }}.{{ $.Values.external.domain }}
    {{- with $.Values.external.annotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  type: LoadBalancer
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: {{ $pod }} }
  {{- $one := get (dict "UDP" (list $quic) "TCP" $tcp) (toString $.Values.external.protocol) }}
  ports: {{ toJson (ternary $one $ports (and (eq $role "broker") (not (empty $one)))) }}
{{- end }}
{{- end }}
{{- end }}
