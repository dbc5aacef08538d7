tenants:
  - name: shop
    quota: {bytes_in: 10MiB}
    roles: [{name: reader, grants: "subscribe:prod/orders"}]
    namespaces:
      - name: prod
        streams: [{name: orders, max_age: 7d}]
        queues:
          - name: jobs
            groups:
              - {name: workers, ack_wait: 2m, fair_keys: true, filter: {prefixes: [report]}}
            schedules:
              - {name: report, every: 1m, value: sales, headers: [{key: region, value: east}]}
