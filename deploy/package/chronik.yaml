# Settings of this broker. Restart it after a change: systemctl restart chronik
# All settings, Kafka's included: docs/reference/configs.md in Chronik's repository.

# Only this machine can connect. For other clients, set kafka_addr to 0.0.0.0:9092, and advertised_addr to an address
# that they can reach. There is no authentication, so the network must be one that you trust.
kafka_addr: 127.0.0.1:9092
# advertised_addr: broker.example.org:9092

# Health and metrics: /livez, /readyz, /metrics.
http_addr: 127.0.0.1:9491

# Backups and tiered topics: docs/operate/object-stores.md.
# chronik.remote.url: s3://bucket/prefix
# chronik.remote.region: eu-west-1
# chronik.remote.credentials: keys
# chronik.remote.keys.dir: /etc/chronik/store-keys

# Settings with Kafka's names.
config:
  log.retention.hours: 168
