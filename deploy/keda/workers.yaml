# Scales the Deployment "mailers" by the work of the group "mailers" of the queue "emails", down to zero.
# See docs/reference/deploy.md#scale-workers-to-zero.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: mailers
spec:
  scaleTargetRef:
    name: mailers
  minReplicaCount: 0
  maxReplicaCount: 20
  pollingInterval: 10 # seconds
  cooldownPeriod: 300 # seconds without work until the last worker stops
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus-operated.monitoring.svc:9090
        threshold: "8" # messages for each worker
        ignoreNullValues: "false"
        # The second term adds 1 unless every shard has reported an exact count, so that a failover
        # or a missing scrape cannot stop the last worker.
        query: |
          (sum(margay_group_work{log="default/default/emails", group="mailers"}) or vector(0))
          + ((sum(margay_group_exact_ratio{log="default/default/emails", group="mailers"}) or vector(0)) < bool 0.9999)
