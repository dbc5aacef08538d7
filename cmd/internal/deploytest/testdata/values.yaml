imagePullSecrets: [{ name: registry }]
broker:
  replicas: 4
  storageClass: fast
  config:
    log: { format: json }
    storage: { key_memory: 268435456 }
  podAnnotations: { team: data }
  nodeSelector: { disk: ssd }
  tolerations: [{ key: dedicated, operator: Exists }]
controlplane:
  args: [--heal-after=10m]
gateway:
  plainHTTP: true
  shutdownDelay: 1s
external:
  domain: margay.test
  annotations: { team: data }
monitoring:
  keySecret: metrics
  repositoryURL: https://git.example.com/margay/
  labels: { release: prometheus }
