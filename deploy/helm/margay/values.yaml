# No image is published. Build deploy/Dockerfile and push it to your registry.
image: margay:dev
imagePullSecrets: []

# joined: one StatefulSet of nodes that need nothing else. The section broker configures them.
# separate: brokers, a control plane over Postgres, and gateways.
# A release keeps the mode that it was installed with.
mode: separate

# For the joined mode: a secret whose key "secret" admits nodes, with at least 32 characters.
joinSecret: "" # if empty, the chart generates one

# For the separate mode. docs/reference/deploy.md shows how to create these two.
caSecret: margay-ca # ca.crt, ca.key and controlplane.secret, from `margay cert`
# The key url. Without an sslmode, Postgres needs a certificate that verifies. All of the secret's keys are
# also files in /etc/margay/postgres, such as a CA for sslrootcert.
postgresSecret: margay-postgres

clusterDomain: cluster.local

# deploy/helm/update.sh waits this long before each pod. Keep it above the TTL of the cluster's DNS.
minReadySeconds: 35

# On OpenShift, set the three ids to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }

# Each of the next three sections also accepts args (additional flags), podAnnotations,
# nodeSelector, tolerations and priorityClassName.
broker:
  replicas: 3 # drain and remove a broker before you lower this
  onePerNode: true # false only prefers separate nodes
  storage: 20Gi
  storageClass: ""
  # The pods' grace period follows shutdown.timeout and shutdown.grace, so set those here, not in args.
  config: {} # see docs/reference/configuration.md; the chart sets the addresses and directories
  # A secret with the keys access_key_id and secret_access_key, for an S3 store in config.tier.
  tierSecret: ""
  serviceAccountName: "" # an existing account, such as one that has a role for the store
  # Added to the broker's container and pod, in Kubernetes' own format. Mount outside /etc/margay.
  env: []
  volumes: []
  volumeMounts: []
  resources:
    requests: { cpu: 1, memory: 2Gi }
    limits: { memory: 2Gi }

controlplane: # separate mode only
  replicas: 2
  onePerNode: false
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 1Gi }

kafka:
  enabled: false # serves Kafka clients on port 9092 of each broker; see docs/guide/kafka.md
  # Set create_topics, default_partitions and default_retention under broker.config.kafka.

gateway: # separate mode only
  replicas: 1 # 0 for none
  onePerNode: false
  plainHTTP: false # for an ingress that cannot use TLS to its backends
  shutdownDelay: 10s # serves this long after SIGTERM; keep it below the pod's grace period of 30s
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 1Gi }

# For clients outside Kubernetes. If domain is set, each node, broker and control plane pod gets a
# LoadBalancer service and advertises POD.DOMAIN. Those names must also resolve inside the cluster.
external:
  domain: ""
  protocol: both # of the brokers' load balancers; in the separate mode, also UDP or TCP
  annotations: {}

monitoring:
  # A secret whose "key" is a metrics key; creates a PodMonitor. In the joined mode it also needs "ca.crt".
  keySecret: ""
  rules: "" # --set-file with deploy/monitoring/alerts.yaml; creates a PrometheusRule
  dashboard: "" # --set-file with deploy/monitoring/dashboard.json; creates a ConfigMap
  repositoryURL: "" # prefix for the runbook links, such as https://git.example.com/margay/blob/main
  labels: {} # the labels that your Prometheus Operator selects
