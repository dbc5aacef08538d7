{{/* Most helpers take a component: (dict "root" $ "role" "broker"). */}}

{{/* "true" in the joined mode, and otherwise empty. Takes the root. --reuse-values may omit mode. */}}
{{- define "margay.joined" -}}
{{- if eq (toString .Values.mode) "joined" }}true{{ end }}
{{- end }}

{{/* The section of the values that configures the component. */}}
{{- define "margay.section" -}}
{{- ternary "broker" .role (eq .role "node") }}
{{- end }}

{{- define "margay.name" -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,38}$" .root.Release.Name) }}
{{- fail "the release name must start with a letter and have at most 39 letters, digits and hyphens" }}
{{- end }}
{{- .root.Release.Name }}-{{ .role }}
{{- end }}

{{- define "margay.labels" -}}
app.kubernetes.io/name: margay
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
{{- with .role }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{- define "margay.metadata" -}}
name: {{ include "margay.name" . }}
namespace: {{ .root.Release.Namespace | quote }}
labels: {{- include "margay.labels" . | nindent 2 }}
{{- end }}

{{/* The DNS name of the component's service. */}}
{{- define "margay.domain" -}}
{{ include "margay.name" . }}.{{ .root.Release.Namespace }}.svc.{{ .root.Values.clusterDomain }}
{{- end }}

{{/* The URLs of all control plane instances. Takes root and an optional domain. */}}
{{- define "margay.controlplanes" -}}
{{- $c := dict "root" .root "role" "controlplane" }}
{{- $domain := .domain | default (include "margay.domain" $c) }}
{{- range $i := until (int .root.Values.controlplane.replicas) }}
{{- if $i }},{{ end }}https://{{ include "margay.name" $c }}-{{ $i }}.{{ $domain }}:7421
{{- end }}
{{- end }}

{{/*
With Parallel pod management, a rolling update can stop a pod while another is unready, and before
Kubernetes 1.34 it ignores minReadySeconds. deploy/helm/update.sh replaces the pods instead.
OrderedReady would deadlock, because the first pod turns ready only together with others.
*/}}
{{- define "margay.updates" -}}
podManagementPolicy: Parallel
updateStrategy: { type: OnDelete, rollingUpdate: null }
minReadySeconds: {{ .Values.minReadySeconds }}
{{- end }}

{{/* Fields of every container. Ends with the list env, which the caller may continue. */}}
{{- define "margay.container" -}}
image: {{ .root.Values.image | quote }}
resources: {{ toJson (get .root.Values (include "margay.section" .)).resources }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
env:
  - name: POD_NAME
    valueFrom: { fieldRef: { fieldPath: metadata.name } }
{{- end }}

{{/* Fields of every pod. */}}
{{- define "margay.pod" -}}
{{- $values := get .root.Values (include "margay.section" .) }}
{{- $selector := dict "matchLabels" (include "margay.labels" . | fromYaml) }}
{{- $node := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector -}}
automountServiceAccountToken: false
enableServiceLinks: false # they would add MARGAY_* variables
imagePullSecrets: {{ toJson .root.Values.imagePullSecrets }}
securityContext: {{ toJson .root.Values.podSecurityContext }}
{{- with $values.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with pick $values "nodeSelector" "tolerations" "priorityClassName" }}
{{ toYaml . }}
{{- end }}
affinity:
  podAntiAffinity:
    {{- if $values.onePerNode }}
    requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $node }}]
    {{- end }}
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm: {{ toJson $node }}
      - weight: 100
        podAffinityTerm:
          topologyKey: topology.kubernetes.io/zone
          labelSelector: {{ toJson $selector }}
{{- end }}

{{/*
Fields of every pod in the separate mode. Ends with the list volumes, which the caller may continue.
Only the init container mounts the CA. It writes the pod's certificate to memory.
*/}}
{{- define "margay.podWithCertificate" -}}
{{ include "margay.pod" . }}
initContainers:
  - name: cert
    {{- include "margay.container" . | nindent 4 }}
    args:
      - cert
      - $(POD_NAME)
      - --role={{ .role }}
      - --dir=/var/lib/margay-ca
      - --out=/run/margay
      - --host={{ include "margay.name" . }}
      - --host={{ include "margay.name" . }}.{{ .root.Release.Namespace }}.svc
      - --host={{ include "margay.domain" . }}
      - --host=$(POD_NAME).{{ include "margay.domain" . }}
      {{- with .root.Values.external.domain }}
      - --host=$(POD_NAME).{{ . }}
      {{- end }}
    volumeMounts:
      - { name: ca, mountPath: /var/lib/margay-ca, readOnly: true }
      - { name: run, mountPath: /run/margay }
volumes:
  - name: run
    emptyDir: { medium: Memory }
  - name: ca
    secret:
      secretName: {{ .root.Values.caSecret | quote }}
      defaultMode: 0440 # owned by root and fsGroup
      items:
        - { key: ca.crt, path: ca.crt }
        - { key: ca.key, path: ca.key }
        {{- if eq .role "controlplane" }}
        - { key: controlplane.secret, path: controlplane.secret }
        {{- end }}
{{- end }}

{{/* Takes the scheme, the path of the readiness probe, and an optional port. */}}
{{- define "margay.probes" -}}
startupProbe: # a new broker does not respond until it has reached the control plane
  httpGet: { path: /livez, port: {{ .port | default "http" }}, scheme: {{ .scheme }} }
  periodSeconds: 2
  timeoutSeconds: 2
  failureThreshold: 300
livenessProbe:
  httpGet: { path: /livez, port: {{ .port | default "http" }}, scheme: {{ .scheme }} }
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: { path: {{ .ready }}, port: {{ .port | default "http" }}, scheme: {{ .scheme }} }
  periodSeconds: 5
  timeoutSeconds: 5
  successThreshold: 2
{{- end }}

{{/* The seconds in a duration such as 1m30s. Helm parses durations only to add them to a date. */}}
{{- define "margay.seconds" -}}
{{- $zero := toDate "2006" "2000" }}
{{- sub (unixEpoch (mustDateModify (toString .) $zero)) (unixEpoch $zero) }}
{{- end }}

{{/* How long Kubernetes waits for a broker: 10s more than the broker's own limit can be. */}}
{{- define "margay.stopSeconds" -}}
{{- $shutdown := (.Values.broker.config).shutdown | default dict }}
{{- $timeout := include "margay.seconds" ($shutdown.timeout | default "0s") | int }}
{{- $automatic := add (include "margay.seconds" ($shutdown.grace | default "1s")) 80 }}
{{- add ($timeout | default $automatic) 10 }}
{{- end }}

{{/* The environment of a process that holds shards. Continues the list env. */}}
{{- define "margay.brokerEnv" -}}
# Brokers dial each other by IP address, so replication never waits for a DNS cache.
- name: MARGAY_CLUSTER_PEER_ADVERTISE
  valueFrom: { fieldRef: { fieldPath: status.podIP } }
- name: MARGAY_CLUSTER_RACK
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
{{- with .Values.broker.tierSecret }}
- name: MARGAY_TIER_ACCESS_KEY_ID
  valueFrom: { secretKeyRef: { name: {{ quote . }}, key: access_key_id } }
- name: MARGAY_TIER_SECRET_ACCESS_KEY
  valueFrom: { secretKeyRef: { name: {{ quote . }}, key: secret_access_key } }
{{- end }}
{{- with .Values.broker.env }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The volume of a process that holds shards. Takes the root. */}}
{{- define "margay.claims" -}}
volumeClaimTemplates:
  - metadata: { name: data }
    spec:
      accessModes: [ReadWriteOnce]
      {{- with .Values.broker.storageClass }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources:
        requests: { storage: {{ .Values.broker.storage }} }
{{- end }}
