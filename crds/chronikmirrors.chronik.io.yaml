# Generated from operator/src/crd. Run `make crds` to update it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    chronik.io/version: 0.4.0
  name: chronikmirrors.chronik.io
spec:
  group: chronik.io
  names:
    kind: ChronikMirror
    plural: chronikmirrors
    shortNames:
    - chm
    singular: chronikmirror
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: Cluster
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.topicCount
      name: Topics
      type: integer
    - description: Records that are not copied yet
      jsonPath: .status.lagRecords
      name: Lag
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Why the mirror is not ready
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A mirror, which copies another Kafka-compatible cluster at the same offsets. Deleting it leaves its topics read-only, unless they were promoted.
        properties:
          spec:
            description: What is copied, from where, and which topics this cluster takes over.
            properties:
              acls:
                description: |-
                  Whether ACLs are copied, except those of principals that have a `ChronikUser`. Topics with ACLs
                  then need a cluster with `authorization`. Defaults to true, or to false for a mirror that an
                  operator up to 0.4 has begun.
                nullable: true
                type: boolean
              adopt:
                description: |-
                  For a fail-back: makes topics of this cluster read-only copies of those with the same ids at the
                  source. Removing a name undoes nothing.
                nullable: true
                properties:
                  acceptLoss:
                    description: Whether topics are adopted of which the source keeps less. They lose those records here.
                    type: boolean
                  all:
                    description: Each topic that the mirror includes, and that has the same id at the source.
                    type: boolean
                  topics:
                    description: Names of the topics.
                    items:
                      maxLength: 249
                      minLength: 1
                      pattern: ^[-A-Za-z0-9_.]+$
                      type: string
                    maxItems: 1000
                    minItems: 1
                    type: array
                type: object
                x-kubernetes-validations:
                - message: 'Set either topics, or all: true.'
                  rule: has(self.topics) != self.?all.orValue(false)
              cluster:
                description: |-
                  Name of the `ChronikCluster` that gets the copy, in the same namespace. It is fixed once the
                  resource was applied.
                maxLength: 63
                minLength: 1
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
              failover:
                description: |-
                  Makes topics writable at once, without the source. Records that were not copied are lost.
                  Removing a name undoes nothing.
                nullable: true
                properties:
                  all:
                    description: All topics. A failover of all also promotes the groups, and ends the mirror.
                    type: boolean
                  topics:
                    description: Names of the topics.
                    items:
                      maxLength: 249
                      minLength: 1
                      pattern: ^[-A-Za-z0-9_.]+$
                      type: string
                    maxItems: 1000
                    minItems: 1
                    type: array
                type: object
                x-kubernetes-validations:
                - message: 'Set either topics, or all: true.'
                  rule: has(self.topics) != self.?all.orValue(false)
              forwardProduce:
                description: |-
                  Whether records that clients send to a mirror topic are passed on to the source. Otherwise they
                  are refused until the topic is promoted.
                type: boolean
              groups:
                description: |-
                  The groups whose offsets are copied. Defaults to all, or to none for a mirror that an operator up
                  to 0.4 has begun.
                nullable: true
                properties:
                  exclude:
                    description: The exceptions.
                    items:
                      maxLength: 1024
                      minLength: 1
                      type: string
                    maxItems: 100
                    type: array
                  include:
                    description: The names to copy. `.*` matches all, and an empty list none.
                    items:
                      maxLength: 1024
                      minLength: 1
                      type: string
                    maxItems: 100
                    type: array
                required:
                - include
                type: object
              minInsyncReplicas:
                description: |-
                  Whether topics get at least the `min.insync.replicas` that they have at the source. Needs cluster
                  version 7. Defaults to true, or to false for a mirror that an operator up to 0.4 has begun.
                nullable: true
                type: boolean
              paused:
                description: Whether nothing is copied for now.
                type: boolean
              promote:
                description: |-
                  Makes topics writable once they have all records of the source, whose producers must have
                  stopped. Removing a name undoes nothing.
                nullable: true
                properties:
                  acceptLoss:
                    description: |-
                      Whether the topics may lack older records that the source still has, and promoted groups without
                      members may lack offsets. Needs cluster version 5.
                    type: boolean
                  all:
                    description: All topics and groups. This ends the mirror.
                    type: boolean
                  attempt:
                    description: Change this number to repeat a refused promotion at once.
                    format: int32
                    maximum: 2147483647.0
                    minimum: 0.0
                    nullable: true
                    type: integer
                  fenceWithAcl:
                    description: |-
                      Whether an ACL at the source denies writes to the topics first. If unset, it does once the
                      producers have stopped, where the source allows that, unless an operator up to 0.4 has begun the mirror.
                    nullable: true
                    type: boolean
                  timeoutSeconds:
                    description: |-
                      Seconds after which the promotion is refused, and the topics go back to mirroring. Forwarded
                      producers wait meanwhile. Defaults to 60.
                    format: int32
                    maximum: 3600.0
                    minimum: 10.0
                    nullable: true
                    type: integer
                  topics:
                    description: Names of the topics. They are promoted together, or not at all.
                    items:
                      maxLength: 249
                      minLength: 1
                      pattern: ^[-A-Za-z0-9_.]+$
                      type: string
                    maxItems: 1000
                    minItems: 1
                    type: array
                type: object
                x-kubernetes-validations:
                - message: 'Set either topics, or all: true.'
                  rule: has(self.topics) != self.?all.orValue(false)
              quotas:
                description: Whether quotas are copied, except those of users that have a `ChronikUser`.
                type: boolean
              replicationFactor:
                description: Number of replicas of new mirror topics. Defaults to the source's, but at least `default.replication.factor`.
                format: int32
                maximum: 32767.0
                minimum: 1.0
                nullable: true
                type: integer
              source:
                description: |-
                  The cluster to copy. All Secrets are in the namespace of this resource. Those with a password or
                  a key need the label `chronik.io/password-source: "true"`.
                properties:
                  authentication:
                    description: How the nodes log in at the source.
                    nullable: true
                    properties:
                      certificateAndKey:
                        description: The client certificate.
                        nullable: true
                        properties:
                          certificate:
                            description: Key of the entry with the certificate and its chain, as PEM.
                            maxLength: 253
                            minLength: 1
                            type: string
                          key:
                            description: Key of the entry with the private key, as PEM without a password.
                            maxLength: 253
                            minLength: 1
                            type: string
                          secretName:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - certificate
                        - key
                        - secretName
                        type: object
                      clientId:
                        description: Id of the OAuth client.
                        maxLength: 1024
                        minLength: 1
                        nullable: true
                        type: string
                      clientSecret:
                        description: Secret of the OAuth client.
                        nullable: true
                        properties:
                          key:
                            description: Key of the entry.
                            maxLength: 253
                            minLength: 1
                            type: string
                          secretName:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - key
                        - secretName
                        type: object
                      passwordSecret:
                        description: The user's password.
                        nullable: true
                        properties:
                          password:
                            description: Key of the entry with the password.
                            maxLength: 253
                            minLength: 1
                            type: string
                          secretName:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                            type: string
                        required:
                        - password
                        - secretName
                        type: object
                      scope:
                        description: Scope to ask for.
                        maxLength: 1024
                        minLength: 1
                        nullable: true
                        type: string
                      tlsTrustedCertificates:
                        description: The CAs of the OAuth server. Without any, the public CAs are trusted.
                        items:
                          description: Certificates in a Secret.
                          properties:
                            certificate:
                              description: Key of the entry with the certificates, as PEM.
                              maxLength: 253
                              minLength: 1
                              type: string
                            secretName:
                              description: Name of the Secret.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                          required:
                          - certificate
                          - secretName
                          type: object
                        maxItems: 16
                        type: array
                      tokenEndpointUri:
                        description: URL at which the OAuth server gives out tokens.
                        maxLength: 2048
                        minLength: 8
                        nullable: true
                        pattern: ^https?://[!-~]+$
                        type: string
                      type:
                        description: |-
                          `scram-sha-256`, `scram-sha-512` and `plain`: with a password. `tls`: with a client certificate.
                          `oauth`: with OAUTHBEARER, and a token for the client's credentials.
                        enum:
                        - scram-sha-256
                        - scram-sha-512
                        - plain
                        - tls
                        - oauth
                        type: string
                      username:
                        description: Name of the user.
                        maxLength: 1024
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - type
                    type: object
                    x-kubernetes-validations:
                    - message: The types scram-sha-256, scram-sha-512 and plain need username and passwordSecret, and no others have them.
                      rule: 'self.type in [''tls'', ''oauth''] ? !has(self.username) && !has(self.passwordSecret) : has(self.username) && has(self.passwordSecret)'
                    - message: The type tls needs certificateAndKey, and no other has it.
                      rule: has(self.certificateAndKey) == (self.type == 'tls')
                    - message: The type oauth needs tokenEndpointUri, clientId and clientSecret.
                      rule: self.type != 'oauth' || (has(self.tokenEndpointUri) && has(self.clientId) && has(self.clientSecret))
                    - message: Only the type oauth has tokenEndpointUri, clientId, clientSecret, scope and tlsTrustedCertificates.
                      rule: self.type == 'oauth' || !(has(self.tokenEndpointUri) || has(self.clientId) || has(self.clientSecret) || has(self.scope) || has(self.tlsTrustedCertificates))
                  bootstrapServers:
                    description: |-
                      Addresses of the source's brokers, as `HOST:PORT`, separated by commas. The mirror stays with
                      the cluster that it has first found there.
                    maxLength: 4096
                    minLength: 3
                    pattern: ^[-A-Za-z0-9_.:\[\]]+:[0-9]{1,5}(, ?[-A-Za-z0-9_.:\[\]]+:[0-9]{1,5})*$
                    type: string
                  tls:
                    description: Connects with TLS. `{}` trusts the public CAs.
                    nullable: true
                    properties:
                      trustedCertificates:
                        description: The CAs of the source's brokers. Without any, the public CAs are trusted.
                        items:
                          description: Certificates in a Secret.
                          properties:
                            certificate:
                              description: Key of the entry with the certificates, as PEM.
                              maxLength: 253
                              minLength: 1
                              type: string
                            secretName:
                              description: Name of the Secret.
                              maxLength: 253
                              minLength: 1
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                          required:
                          - certificate
                          - secretName
                          type: object
                        maxItems: 16
                        type: array
                    type: object
                required:
                - bootstrapServers
                type: object
                x-kubernetes-validations:
                - message: Authentication of the type tls needs the field tls, which may be {}.
                  rule: '!has(self.authentication) || self.authentication.type != ''tls'' || has(self.tls)'
              topics:
                description: The topics to copy. Those that are no longer included are paused.
                properties:
                  exclude:
                    description: The exceptions.
                    items:
                      maxLength: 1024
                      minLength: 1
                      type: string
                    maxItems: 100
                    type: array
                  include:
                    description: The names to copy. `.*` matches all.
                    items:
                      maxLength: 1024
                      minLength: 1
                      type: string
                    maxItems: 100
                    minItems: 1
                    type: array
                required:
                - include
                type: object
            required:
            - cluster
            - source
            - topics
            type: object
            x-kubernetes-validations:
            - message: adopt makes topics read-only, and promote and failover make them writable. Remove adopt first.
              rule: '!has(self.adopt) || !(has(self.promote) || has(self.failover))'
            - message: A paused mirror can't verify a promotion. Remove paused or promote, or use failover.
              rule: '!(self.?paused.orValue(false) && has(self.promote))'
          status:
            default:
              conditions:
              - lastTransitionTime: 1970-01-01T00:00:00Z
                message: The operator has not seen the resource yet.
                reason: Pending
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: |-
              Observed state of the mirror. It is updated every 30 seconds, and numbers of lag are rounded up to two
              digits.
            nullable: true
            properties:
              acls:
                description: Number of ACLs that the mirror has created.
                format: int64
                nullable: true
                type: integer
              conditions:
                default: []
                description: |-
                  Conditions of the mirror. `Ready`: it works as the spec describes it, and the topics in `promote`
                  and `failover` are writable. It may lag.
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
              findings:
                description: What is not copied, and why. The 20 most severe.
                items:
                  description: Something that is not copied, or not as it is.
                  properties:
                    message:
                      default: ''
                      description: The cause, and what to do.
                      type: string
                    severity:
                      default: ''
                      description: '`Error`, `Warning` or `Note`.'
                      type: string
                    subject:
                      default: ''
                      description: What it is about, such as `topic orders`.
                      type: string
                  type: object
                nullable: true
                type: array
              groupCount:
                description: Number of groups, promoted ones included.
                format: int64
                nullable: true
                type: integer
              groups:
                description: Up to 100 groups. Those with waiting members come first, and promoted ones last.
                items:
                  description: A group of a mirror.
                  properties:
                    name:
                      default: ''
                      description: Name of the group.
                      type: string
                    reason:
                      description: What it waits for, or why its offsets are not copied.
                      nullable: true
                      type: string
                    state:
                      default: ''
                      description: |-
                        `InSync` if its offsets are those of the source, otherwise `Mirroring`. `Promoted` once it is
                        active in this cluster.
                      type: string
                    waitingMembers:
                      description: Clients that wait to join it in this cluster.
                      format: int64
                      nullable: true
                      type: integer
                  type: object
                nullable: true
                type: array
              lagRecords:
                description: Records that are not copied yet, in all topics. Absent while the lag of one is unknown.
                format: int64
                nullable: true
                type: integer
              lagSeconds:
                description: Seconds for which the oldest of these records has waited.
                format: int64
                nullable: true
                type: integer
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              phase:
                description: '`Running`, `Paused`, `Ended` after all was promoted or failed over, or `Deleted`.'
                nullable: true
                type: string
              promotion:
                description: The running promotion, or else the last one.
                nullable: true
                properties:
                  notes:
                    default: []
                    description: What to know about the promoted topics. Up to 20.
                    items:
                      type: string
                    type: array
                  obstacles:
                    default: []
                    description: What it waits for, or why it was refused. Up to 20.
                    items:
                      type: string
                    type: array
                  state:
                    default: ''
                    description: '`Verifying`, `Promoted`, `Refused` or `Cancelled`.'
                    type: string
                type: object
              quotas:
                description: Number of quotas that the mirror has set.
                format: int64
                nullable: true
                type: integer
              sourceClusterId:
                description: Id of the source.
                nullable: true
                type: string
              topicCount:
                description: Number of topics, promoted ones included.
                format: int64
                nullable: true
                type: integer
              topics:
                description: Up to 100 topics. Failed ones come first, and promoted ones last.
                items:
                  description: A topic of a mirror.
                  properties:
                    lagRecords:
                      description: Records that are not copied yet.
                      format: int64
                      nullable: true
                      type: integer
                    lagSeconds:
                      description: Seconds for which the oldest of these records has waited.
                      format: int64
                      nullable: true
                      type: integer
                    lateRecords:
                      description: Records that were written at the source after the promotion, and are missing here.
                      format: int64
                      nullable: true
                      type: integer
                    name:
                      default: ''
                      description: Name of the topic.
                      type: string
                    reason:
                      description: Why it has failed, and what to do.
                      nullable: true
                      type: string
                    state:
                      default: ''
                      description: '`Mirroring`, `Paused`, `Promoting`, `Promoted`, `FailedOver` or `Failed`.'
                      type: string
                  type: object
                nullable: true
                type: array
            type: object
        required:
        - spec
        title: ChronikMirror
        type: object
        x-kubernetes-validations:
        - message: The name of a mirror may have at most 63 characters.
          rule: size(self.metadata.name) <= 63
        - message: cluster can't change once the resource was applied. Create another ChronikMirror.
          rule: self.spec.cluster == oldSelf.spec.cluster || !has(oldSelf.status) || !has(oldSelf.status.sourceClusterId)
    served: true
    storage: true
    subresources:
      status: {}
