apiVersion: 1
providers:
  - name: Margay
    type: file
    options: { path: /etc/grafana/dashboards }
