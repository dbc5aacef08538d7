{{- if not (include "margay.joined" .) }}
{{- $c := dict "root" . "role" "broker" }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "margay.metadata" $c | nindent 2 }}
spec:
  replicas: {{ .Values.broker.replicas }}
  serviceName: {{ include "margay.name" $c }}
  {{- include "margay.updates" . | nindent 2 }}
  selector:
    matchLabels: {{- include "margay.labels" $c | nindent 6 }}
  template:
    metadata:
      labels: {{- include "margay.labels" $c | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: broker
        checksum/config: {{ toYaml .Values.broker.config | sha256sum | quote }}
        {{- with .Values.broker.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      terminationGracePeriodSeconds: {{ include "margay.stopSeconds" . }}
      {{- include "margay.podWithCertificate" $c | nindent 6 }}
        - name: config
          configMap: { name: {{ include "margay.name" $c }} }
        {{- with .Values.broker.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
      containers:
        - name: broker
          {{- include "margay.container" $c | nindent 10 }}
            {{- include "margay.brokerEnv" . | nindent 12 }}
          args:
            - broker
            - --config=/etc/margay/broker.yaml
            - --name=$(POD_NAME)
            - --certs=/run/margay
            - --data=/var/lib/margay/data
            - --listen=0.0.0.0:7420
            - --http=0.0.0.0:7423
            - --advertise=$(POD_NAME).{{ .Values.external.domain | default (include "margay.domain" $c) }}
            - --controlplane={{ include "margay.controlplanes" $c }}
            {{- if (.Values.kafka).enabled }}
            - --set=kafka.listen=0.0.0.0:9092
            {{- end }}
            {{- with .Values.broker.args }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: quic, containerPort: 7420, protocol: UDP }
            - { name: tls, containerPort: 7420, protocol: TCP }
            - { name: peer, containerPort: 7422, protocol: UDP }
            - { name: peer-tls, containerPort: 7422, protocol: TCP }
            - { name: http, containerPort: 7423, protocol: TCP }
            {{- if (.Values.kafka).enabled }}
            - { name: kafka, containerPort: 9092, protocol: TCP }
            {{- end }}
          {{- include "margay.probes" (dict "scheme" "HTTPS" "ready" "/readyz/replicas") | nindent 10 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/margay }
            - { name: run, mountPath: /run/margay, readOnly: true }
            - { name: config, mountPath: /etc/margay, readOnly: true }
            {{- with .Values.broker.volumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
  {{- include "margay.claims" . | nindent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "margay.metadata" $c | nindent 2 }}
data:
  broker.yaml: | {{- toYaml .Values.broker.config | nindent 4 }}
{{- end }}
