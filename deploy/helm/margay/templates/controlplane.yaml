{{- if not (include "margay.joined" .) }}
{{- $c := dict "root" . "role" "controlplane" }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "margay.metadata" $c | nindent 2 }}
spec:
  replicas: {{ .Values.controlplane.replicas }}
  serviceName: {{ include "margay.name" $c }}
  {{- include "margay.updates" . | nindent 2 }}
  selector:
    matchLabels: {{- include "margay.labels" $c | nindent 6 }}
  template:
    metadata:
      labels: {{- include "margay.labels" $c | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: controlplane
        {{- with .Values.controlplane.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "margay.podWithCertificate" $c | nindent 6 }}
        - name: postgres
          secret: { secretName: {{ quote .Values.postgresSecret }}, defaultMode: 0440 }
      containers:
        - name: controlplane
          {{- include "margay.container" $c | nindent 10 }}
            - name: MARGAY_POSTGRES_FILE # read for each new connection, so the password can change
              value: /etc/margay/postgres/url
            - name: MARGAY_CONTEXT # for kubectl exec
              value: /run/margay/admin.yaml
            {{- if and .Values.gateway.replicas (not .Values.gateway.plainHTTP) }}
            - name: MARGAY_GATEWAYS
              value: https://{{ include "margay.domain" (dict "root" . "role" "gateway") }}:7424
            {{- end }}
          args:
            - controlplane
            - --name=$(POD_NAME)
            - --certs=/run/margay
            - --listen=0.0.0.0:7421
            - --advertise={{ include "margay.controlplanes" (dict "root" . "domain" .Values.external.domain) }}
            - --write-context=/run/margay/admin.yaml
            {{- with .Values.controlplane.args }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: http, containerPort: 7421, protocol: TCP }
          {{- include "margay.probes" (dict "scheme" "HTTPS" "ready" "/readyz") | nindent 10 }}
          volumeMounts:
            - { name: run, mountPath: /run/margay }
            - { name: postgres, mountPath: /etc/margay/postgres, readOnly: true }
{{- end }}
