apiVersion: v2
name: chronik-cluster
description: A Kafka-compatible cluster of Chronik brokers, managed by chronik-operator
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.31.0-0"
