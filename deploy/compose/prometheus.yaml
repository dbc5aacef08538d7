global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: margay
    scheme: https
    tls_config: { ca_file: /trust/ca.crt }
    authorization: { credentials_file: /var/lib/margay/metrics.key }
    static_configs:
      - targets: ["b1:7423", "b2:7423", "b3:7423", "cp1:7421", "cp2:7431", "gateway-tls:7434"]
      - targets: ["gateway:7424"]
        labels: { __scheme__: http }
