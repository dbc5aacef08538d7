global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: margay
    scheme: https
    tls_config: { ca_file: /var/lib/margay/ca.crt }
    authorization: { credentials_file: /var/lib/margay/metrics.key }
    static_configs:
      - targets: ["n1:7421", "n2:7421", "n3:7421"] # brokers and gateways
      - targets: ["n1:7423", "n2:7423", "n3:7423"] # control plane instances
