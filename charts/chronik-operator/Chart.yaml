apiVersion: v2
name: chronik-operator
description: The Kubernetes operator for Chronik, a Kafka-compatible broker
type: application
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.31.0-0"
