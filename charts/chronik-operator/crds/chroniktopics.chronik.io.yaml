# Generated from operator/src/crd. Run `make crds` to update it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    chronik.io/version: 0.4.0
  name: chroniktopics.chronik.io
spec:
  group: chronik.io
  names:
    kind: ChronikTopic
    plural: chroniktopics
    shortNames:
    - cht
    singular: chroniktopic
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: Cluster
      type: string
    - jsonPath: .status.partitions
      name: Partitions
      type: integer
    - jsonPath: .status.replicas
      name: Replicas
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Why the topic is not ready
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A topic of a cluster.
        properties:
          spec:
            description: Desired state of the topic.
            properties:
              cluster:
                description: Name of the `ChronikCluster`, in the same namespace. It is fixed once the resource was applied.
                maxLength: 63
                minLength: 1
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
              config:
                additionalProperties:
                  x-kubernetes-preserve-unknown-fields: true
                description: |-
                  Topic settings under Kafka's names, such as `retention.ms`. A value is a string, a number, a
                  boolean, or a list of these. A setting that is removed from this map returns to its default.
                  Other settings that were made with tools such as `kafka-configs` are kept.
                maxProperties: 100
                type: object
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the topic when this resource is deleted. `Retain`, the default, keeps it.
                  `Delete` deletes the topic and its records.
                enum:
                - Retain
                - Delete
                type: string
              partitions:
                description: |-
                  Number of partitions. Without it a new topic gets the cluster's `num.partitions`, and an
                  existing one keeps its partitions.
                format: int32
                maximum: 1000000.0
                minimum: 1.0
                nullable: true
                type: integer
              replicas:
                description: |-
                  Number of replicas of each partition. A change adds or removes replicas. Without it a new
                  topic gets the cluster's `default.replication.factor`, and an existing one keeps its replicas.
                format: int32
                maximum: 32767.0
                minimum: 1.0
                nullable: true
                type: integer
              topicName:
                description: Name of the topic. Defaults to the name of the resource, which can't have capitals or `_`.
                maxLength: 249
                minLength: 1
                nullable: true
                pattern: ^[-A-Za-z0-9_.]+$
                type: string
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - message: topicName can't change, because a topic can't be renamed. Create another ChronikTopic.
              rule: has(self.topicName) == has(oldSelf.topicName) && (!has(self.topicName) || self.topicName == oldSelf.topicName)
          status:
            default:
              conditions:
              - lastTransitionTime: 1970-01-01T00:00:00Z
                message: The operator has not seen the resource yet.
                reason: Pending
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: Observed state of the topic.
            nullable: true
            properties:
              conditions:
                default: []
                description: 'Conditions of the topic. `Ready`: the cluster has the topic as the spec describes it.'
                items:
                  properties:
                    lastTransitionTime:
                      format: date-time
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}[Tt][0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?([Zz]|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                      type: string
                    message:
                      type: string
                    observedGeneration:
                      format: int64
                      type: integer
                    reason:
                      type: string
                    status:
                      type: string
                    type:
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              partitions:
                description: Number of partitions.
                format: int32
                maximum: 2147483647.0
                minimum: -2147483648.0
                nullable: true
                type: integer
              replicas:
                description: Number of replicas of each partition, after the reassignments in progress.
                format: int32
                maximum: 2147483647.0
                minimum: -2147483648.0
                nullable: true
                type: integer
              topicId:
                description: Id of the topic, as Kafka's tools print it.
                nullable: true
                type: string
              topicName:
                description: Name of the topic.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: ChronikTopic
        type: object
        x-kubernetes-validations:
        - message: The name of a topic may have at most 249 characters.
          rule: has(self.spec.topicName) || size(self.metadata.name) <= 249
        - message: The number of partitions can only grow. For fewer partitions, create another topic.
          rule: '!has(self.spec.partitions) || !has(oldSelf.status) || !has(oldSelf.status.partitions) || self.spec.partitions >= oldSelf.status.partitions || (has(oldSelf.spec.partitions) && self.spec.partitions >= oldSelf.spec.partitions)'
        - message: cluster can't change once the resource was applied. Create another ChronikTopic.
          rule: self.spec.cluster == oldSelf.spec.cluster || !has(oldSelf.status) || !has(oldSelf.status.topicId)
    served: true
    storage: true
    subresources:
      status: {}
