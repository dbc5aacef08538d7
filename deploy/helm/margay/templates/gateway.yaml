{{- if not (include "margay.joined" .) }}
{{- $c := dict "root" . "role" "gateway" }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "margay.metadata" $c | nindent 2 }}
spec:
  replicas: {{ .Values.gateway.replicas }}
  selector:
    matchLabels: {{- include "margay.labels" $c | nindent 6 }}
  template:
    metadata:
      labels: {{- include "margay.labels" $c | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: gateway
        {{- with .Values.gateway.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "margay.podWithCertificate" $c | nindent 6 }}
      containers:
        - name: gateway
          {{- include "margay.container" $c | nindent 10 }}
            - name: MARGAY_SHUTDOWN_DELAY # Kubernetes removes the endpoint concurrently with SIGTERM
              value: {{ .Values.gateway.shutdownDelay | default "10s" | quote }}
          args:
            - gateway
            - --listen=0.0.0.0:7424
            - --ca=/run/margay/ca.crt
            - --controlplane={{ include "margay.controlplanes" $c }}
            {{- $b := dict "root" . "role" "broker" }}
            {{- $seed := printf "%s-%%d.%s:7420" (include "margay.name" $b) (include "margay.domain" $b) }}
            {{- if and .Values.external.domain (eq (toString .Values.external.protocol) "TCP") }}
            {{- $seed = print "margay+tls://" $seed }}
            {{- end }}
            - --brokers={{ printf $seed 0 }},{{ printf $seed 1 }},{{ printf $seed 2 }}
            {{- if .Values.gateway.plainHTTP }}
            - --plain-http
            {{- else }}
            - --tls-cert=/run/margay/$(POD_NAME).crt
            - --tls-key=/run/margay/$(POD_NAME).key
            {{- end }}
            {{- with .Values.gateway.args }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: http, containerPort: 7424, protocol: TCP }
          {{- $scheme := ternary "HTTP" "HTTPS" .Values.gateway.plainHTTP }}
          {{- include "margay.probes" (dict "scheme" $scheme "ready" "/readyz") | nindent 10 }}
          volumeMounts:
            - { name: run, mountPath: /run/margay, readOnly: true }
---
apiVersion: v1
kind: Service
metadata: {{- include "margay.metadata" $c | nindent 2 }}
spec:
  selector: {{- include "margay.labels" $c | nindent 4 }}
  sessionAffinity: ClientIP # a queue receipt works only at the gateway that issued it
  ports:
    - { name: {{ lower $scheme }}, port: 7424 }
{{- end }}
