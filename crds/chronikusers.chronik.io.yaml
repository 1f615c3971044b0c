# Generated from operator/src/crd. Run `make crds` to update it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    chronik.io/version: 0.4.0
  name: chronikusers.chronik.io
spec:
  group: chronik.io
  names:
    kind: ChronikUser
    plural: chronikusers
    shortNames:
    - chu
    singular: chronikuser
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.cluster
      name: Cluster
      type: string
    - jsonPath: .spec.authentication.type
      name: Authentication
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Why the user is not ready
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A user of a cluster, with its credentials, ACLs and quotas.
        properties:
          spec:
            description: Desired state of the user.
            properties:
              allowedNamespaces:
                description: |-
                  Other namespaces in which a `ChronikAccess` may get the user's credentials. Whoever can read
                  Secrets there can then log in as this user.
                items:
                  maxLength: 63
                  minLength: 1
                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                  type: string
                maxItems: 100
                type: array
              authentication:
                description: |-
                  How the user logs in. Without it the operator creates no credentials, and the ACLs and
                  quotas are those of `User:NAME`, for example for a client with an OAuth token.
                nullable: true
                properties:
                  password:
                    description: The password to use. Without it the operator generates one.
                    nullable: true
                    properties:
                      valueFrom:
                        description: Where the password is.
                        properties:
                          secretKeyRef:
                            description: |-
                              An entry of a Secret in the same namespace. The Secret needs the label
                              `chronik.io/password-source: "true"`, unless it has the name of this resource.
                            properties:
                              key:
                                description: Key of the entry.
                                maxLength: 253
                                minLength: 1
                                type: string
                              name:
                                description: Name of the Secret.
                                maxLength: 253
                                minLength: 1
                                pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                                type: string
                            required:
                            - key
                            - name
                            type: object
                        required:
                        - secretKeyRef
                        type: object
                    required:
                    - valueFrom
                    type: object
                  pkcs12:
                    description: |-
                      Whether the Secret also has the certificate and its key as a PKCS#12 file, `user.p12`, and
                      the password of that file, `user.password`.
                    type: boolean
                  renewalDays:
                    description: Days before its expiry at which a certificate is renewed. Defaults to a third of its lifetime.
                    format: int32
                    maximum: 3650.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  type:
                    description: |-
                      `scram-sha-512`: with a password, as `User:NAME`. `tls`: with a certificate that the operator
                      issues, as `User:CN=NAME`. The operator writes both to a Secret with the name of the
                      resource. `tls-external`: with a certificate from elsewhere, as `User:CN=NAME`.
                    enum:
                    - scram-sha-512
                    - tls
                    - tls-external
                    type: string
                  validityDays:
                    description: Days for which a certificate is valid. Defaults to 365. A change issues a new certificate.
                    format: int32
                    maximum: 3650.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                required:
                - type
                type: object
                x-kubernetes-validations:
                - message: Only the type scram-sha-512 has a password.
                  rule: '!has(self.password) || self.type == ''scram-sha-512'''
                - message: Only the type tls has a PKCS#12 file.
                  rule: '!self.?pkcs12.orValue(false) || self.type == ''tls'''
                - message: Only the type tls has validityDays and renewalDays.
                  rule: '!(has(self.validityDays) || has(self.renewalDays)) || self.type == ''tls'''
                - message: renewalDays must be less than validityDays, which defaults to 365.
                  rule: '!has(self.renewalDays) || self.renewalDays < self.?validityDays.orValue(365)'
              authorization:
                description: What the user may do. All other ACLs of this user are deleted.
                nullable: true
                properties:
                  acls:
                    description: The rules. They have an effect only if the cluster has `spec.authorization`.
                    items:
                      description: Allows or denies operations on a resource.
                      properties:
                        host:
                          default: '*'
                          description: The client's IP address, or `*` for all.
                          maxLength: 64
                          minLength: 1
                          type: string
                        operations:
                          description: |-
                            The operations: `Read`, `Write`, `Create`, `Delete`, `Alter`, `Describe`, `ClusterAction`,
                            `DescribeConfigs`, `AlterConfigs`, `IdempotentWrite`, `TwoPhaseCommit` or `All`.
                          items:
                            description: An operation in Kafka's ACLs.
                            enum:
                            - Read
                            - Write
                            - Create
                            - Delete
                            - Alter
                            - Describe
                            - ClusterAction
                            - DescribeConfigs
                            - AlterConfigs
                            - IdempotentWrite
                            - TwoPhaseCommit
                            - All
                            type: string
                          maxItems: 12
                          minItems: 1
                          type: array
                        resource:
                          description: What the rule is about.
                          properties:
                            name:
                              description: The name, its beginning, or `*` for all names.
                              maxLength: 255
                              minLength: 1
                              nullable: true
                              type: string
                            patternType:
                              default: literal
                              description: Whether `name` is the whole name or its beginning.
                              enum:
                              - literal
                              - prefix
                              type: string
                            type:
                              description: The kind of the resource.
                              enum:
                              - topic
                              - group
                              - cluster
                              - transactionalId
                              type: string
                          required:
                          - type
                          type: object
                          x-kubernetes-validations:
                          - message: A topic, a group or a transactionalId needs a name. Use '*' for all.
                            rule: self.type == 'cluster' || has(self.name)
                          - message: The cluster has no name and no prefix. Remove name and patternType.
                            rule: self.type != 'cluster' || (!has(self.name) && self.patternType == 'literal')
                          - message: In a prefix, '*' is no wildcard. Remove it.
                            rule: self.patternType == 'literal' || !has(self.name) || !self.name.endsWith('*')
                        type:
                          default: allow
                          description: Whether the operations are allowed or denied. A denial takes precedence.
                          enum:
                          - allow
                          - deny
                          type: string
                      required:
                      - operations
                      - resource
                      type: object
                    maxItems: 1000
                    type: array
                  type:
                    default: simple
                    description: '`simple`, the default and only type: Kafka''s ACLs.'
                    enum:
                    - simple
                    type: string
                required:
                - acls
                type: object
              cluster:
                description: Name of the `ChronikCluster`, in the same namespace. It is fixed once the resource was applied.
                maxLength: 63
                minLength: 1
                pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                type: string
              groupName:
                description: |-
                  Makes this resource stand for a group instead of a user. Its ACLs are those of `Group:NAME`, and apply
                  to all whose tokens have that name in the listener's `groupsClaim`.
                maxLength: 255
                minLength: 1
                nullable: true
                pattern: ^[^*]
                type: string
              quotas:
                description: |-
                  Limits for all clients of the user together, on each broker. All other quotas of this user
                  are removed.
                nullable: true
                properties:
                  consumerByteRate:
                    description: Bytes per second that the user may fetch.
                    format: int64
                    minimum: 1.0
                    nullable: true
                    type: integer
                  controllerMutationRate:
                    description: Partitions per second that the user may create and delete.
                    format: double
                    minimum: 0.001
                    nullable: true
                    type: number
                  producerByteRate:
                    description: Bytes per second that the user may produce.
                    format: int64
                    minimum: 1.0
                    nullable: true
                    type: integer
                  requestPercentage:
                    description: Time that a broker may spend on the user's requests. 100 is the whole time of one thread.
                    format: int64
                    minimum: 1.0
                    nullable: true
                    type: integer
                type: object
              template:
                description: Additions to the objects that the operator creates for the user.
                nullable: true
                properties:
                  secret:
                    description: Additions to the Secret with the credentials.
                    nullable: true
                    properties:
                      metadata:
                        description: |-
                          Labels and annotations to add, for example for a tool that copies the Secret to other
                          namespaces.
                        nullable: true
                        properties:
                          annotations:
                            additionalProperties:
                              type: string
                            description: Annotations to add.
                            maxProperties: 50
                            type: object
                            x-kubernetes-validations:
                            - message: Annotations that start with chronik.io/ are reserved for the operator. Use other names.
                              rule: self.all(key, !key.startsWith('chronik.io/'))
                            - message: A key may have letters, digits, '-', '_' and '.', at most 63 characters, and a domain with '/' before it.
                              rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                          labels:
                            additionalProperties:
                              maxLength: 63
                              pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              type: string
                            description: |-
                              Labels to add. `chronik.io/password-source: "true"` lets mirrors use the Secret. A
                              `ChronikAccess` may have that label only if its `ChronikUser` has it here, too.
                            maxProperties: 50
                            type: object
                            x-kubernetes-validations:
                            - message: Labels that start with chronik.io/ or apps.kubernetes.io/, and app.kubernetes.io/name, instance and managed-by, are reserved for the operator, except chronik.io/password-source. Use other names.
                              rule: self.all(key, key == 'chronik.io/password-source' || (!key.startsWith('chronik.io/') && !key.startsWith('apps.kubernetes.io/') && key != 'app.kubernetes.io/instance' && key != 'app.kubernetes.io/managed-by' && key != 'app.kubernetes.io/name'))
                            - message: A key may have letters, digits, '-', '_' and '.', at most 63 characters, and a domain with '/' before it.
                              rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        type: object
                    type: object
                type: object
              userName:
                description: Name of the user in the cluster. Defaults to the name of the resource.
                maxLength: 255
                minLength: 1
                nullable: true
                pattern: ^[A-Za-z0-9][-A-Za-z0-9_.@:/=,+ ]*$
                type: string
            required:
            - cluster
            type: object
            x-kubernetes-validations:
            - message: userName can't change. Create another ChronikUser.
              rule: has(self.userName) == has(oldSelf.userName) && (!has(self.userName) || self.userName == oldSelf.userName)
            - message: groupName can't change. Create another ChronikUser.
              rule: has(self.groupName) == has(oldSelf.groupName) && (!has(self.groupName) || self.groupName == oldSelf.groupName)
            - message: A group has only ACLs, and no userName, authentication or quotas.
              rule: '!has(self.groupName) || !(has(self.userName) || has(self.authentication) || has(self.quotas))'
          status:
            default:
              conditions:
              - lastTransitionTime: 1970-01-01T00:00:00Z
                message: The operator has not seen the resource yet.
                reason: Pending
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: Observed state of the user.
            nullable: true
            properties:
              conditions:
                default: []
                description: 'Conditions of the user. `Ready`: the cluster has the user as the spec describes it.'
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
              secret:
                description: Name of the Secret with the credentials.
                nullable: true
                type: string
              username:
                description: Name of the user in ACLs and quotas, without `User:`. For a group it is `(group) NAME`.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: ChronikUser
        type: object
        x-kubernetes-validations:
        - message: The name of a user with a certificate may have at most 64 letters, digits, '-', '_', '.' and '@', because it is the certificate's common name.
          rule: '!has(self.spec.authentication) || self.spec.authentication.type == ''scram-sha-512'' || (has(self.spec.userName) ? self.spec.userName : self.metadata.name).matches(''^[-A-Za-z0-9_.@]{1,64}$'')'
        - message: cluster can't change once the resource was applied. Create another ChronikUser.
          rule: self.spec.cluster == oldSelf.spec.cluster || !has(oldSelf.status) || !has(oldSelf.status.username)
    served: true
    storage: true
    subresources:
      status: {}
