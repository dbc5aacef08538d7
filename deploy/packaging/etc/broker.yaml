# Configuration of margay-broker.service. `margay config print` lists every key.
data: /var/lib/margay/broker

# To accept other machines, listen on 0.0.0.0 and set the name that they dial.
listen: 127.0.0.1:7420
# advertise: b1.example.com

cluster:
  name: b1
  certs: /etc/margay/certs
  controlplanes: ["https://127.0.0.1:7421"]
