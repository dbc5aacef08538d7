{{- $roles := list "broker" "controlplane" "gateway" }}
{{- if include "margay.joined" . }}{{ $roles = list "node" }}{{ end }}
{{- range $roles }}
{{- $c := dict "root" $ "role" . }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "margay.metadata" $c | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "margay.labels" $c | nindent 6 }}
{{- end }}
