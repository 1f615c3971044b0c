# Copies the Strimzi cluster `old` in the same namespace to the ChronikCluster `events`. See docs/kubernetes/mirroring.md.
#
# The Secret `mirror` is that of a KafkaUser. Allow its use with:
#   kubectl label secret mirror chronik.io/password-source=true
apiVersion: chronik.io/v1alpha1
kind: ChronikMirror
metadata:
  name: old
spec:
  cluster: events
  source:
    bootstrapServers: old-kafka-bootstrap:9093
    tls:
      trustedCertificates:
        - { secretName: old-cluster-ca-cert, certificate: ca.crt }
    authentication:
      type: scram-sha-512
      username: mirror
      passwordSecret: { secretName: mirror, password: password }
  topics: { include: [".*"] }
  # All groups, the ACLs and min.insync.replicas are copied by default.
  quotas: true
  # When the producers have stopped:
  # promote: { all: true }
