# Configuration of margay.service. `margay config print` lists every key.
data: /var/lib/margay/serve/data

# To accept other machines, listen on 0.0.0.0 and set the name that they dial.
listen: 127.0.0.1:7420
http: 127.0.0.1:7421
# advertise: margay.example.com

# To form a cluster, listen on 0.0.0.0 and give every host these settings and the same secret.
# cluster:
#   peers: [a.example.com, b.example.com, c.example.com]
#   secret_file: /etc/margay/secret
