{{- if include "margay.joined" . }}
{{- $c := dict "root" . "role" "node" }}
{{- $gateway := dict "root" . "role" "gateway" }}
{{- $join := dict "root" . "role" "join" }}
{{- $domain := .Values.external.domain | default (include "margay.domain" $c) }}

{{- /* The nodes' certificates also cover the services. */}}
{{- $config := deepCopy (.Values.broker.config | default dict) }}
{{- $names := ($config.tls).names | default list }}
{{- if kindIs "string" $names }}{{ $names = splitList "," $names }}{{ end }}
{{- range list $c $gateway }}
{{- $name := include "margay.name" . }}
{{- $names = concat $names (list $name (printf "%s.%s.svc" $name $.Release.Namespace) (include "margay.domain" .)) }}
{{- end }}
{{- $_ := set $config "tls" (set ($config.tls | default dict) "names" $names) }}

{{- /* The checksum omits the peers, so that adding a node leaves the others up to date. */}}
{{- $checksum := toYaml $config | sha256sum }}
{{- $peers := list }}
{{- range $i := until (int .Values.broker.replicas) }}
{{- $peers = append $peers (printf "%s-%d.%s" (include "margay.name" $c) $i $domain) }}
{{- end }}
{{- $_ := set $config "cluster" (set ($config.cluster | default dict) "peers" $peers) }}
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
        checksum/config: {{ quote $checksum }}
        {{- with .Values.broker.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      terminationGracePeriodSeconds: {{ include "margay.stopSeconds" . }}
      {{- include "margay.pod" $c | nindent 6 }}
      volumes:
        - name: config
          configMap: { name: {{ include "margay.name" $c }} }
        - name: join
          secret:
            secretName: {{ .Values.joinSecret | default (include "margay.name" $join) | quote }}
            defaultMode: 0440 # owned by root and fsGroup
            items: [{ key: secret, path: secret }]
        {{- with .Values.broker.volumes }}{{ toYaml . | nindent 8 }}{{ end }}
      containers:
        - name: node
          {{- include "margay.container" $c | nindent 10 }}
            {{- include "margay.brokerEnv" . | nindent 12 }}
          args:
            - serve
            - --config=/etc/margay/node.yaml
            - --name=$(POD_NAME)
            - --secret-file=/run/margay/secret
            - --data=/var/lib/margay/data
            - --listen=0.0.0.0:7420
            - --http=0.0.0.0:7421
            - --advertise=$(POD_NAME).{{ $domain }}
            {{- if (.Values.kafka).enabled }}
            - --set=kafka.listen=0.0.0.0:9092
            {{- end }}
            {{- with .Values.broker.args }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - { name: quic, containerPort: 7420, protocol: UDP }
            - { name: tls, containerPort: 7420, protocol: TCP }
            - { name: http, containerPort: 7421, protocol: TCP }
            - { name: peer, containerPort: 7422, protocol: UDP }
            - { name: peer-tls, containerPort: 7422, protocol: TCP }
            - { name: control, containerPort: 7423, protocol: TCP }
            {{- if (.Values.kafka).enabled }}
            - { name: kafka, containerPort: 9092, protocol: TCP }
            {{- end }}
          {{- /* Only the control port is open while a node waits for the others. */}}
          {{- include "margay.probes" (dict "scheme" "HTTPS" "ready" "/readyz/replicas" "port" "control") | nindent 10 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/margay }
            - { name: join, mountPath: /run/margay, readOnly: true }
            - { name: config, mountPath: /etc/margay, readOnly: true }
            {{- with .Values.broker.volumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
  {{- include "margay.claims" . | nindent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "margay.metadata" $c | nindent 2 }}
data:
  node.yaml: | {{- toYaml $config | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata: {{- include "margay.metadata" $gateway | nindent 2 }}
spec:
  selector: {{- include "margay.labels" $c | nindent 4 }}
  sessionAffinity: ClientIP # a queue receipt works only at the gateway that issued it
  ports:
    - { name: https, port: 7424, targetPort: control }
{{- if not .Values.joinSecret }}
{{- /* Without a cluster, lookup finds nothing. A new value is harmless: nodes derive nothing from it. */}}
{{- $installed := lookup "v1" "Secret" .Release.Namespace (include "margay.name" $join) }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "margay.metadata" $join | nindent 2 }}
data:
  secret: {{ ($installed.data).secret | default (randAlphaNum 48 | b64enc) | quote }}
{{- end }}
{{- end }}
