# Generated from operator/src/crd. Run `make crds` to update it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    chronik.io/version: 0.2.0
  name: chronikclusters.chronik.io
spec:
  group: chronik.io
  names:
    categories:
    - all
    kind: ChronikCluster
    plural: chronikclusters
    shortNames:
    - chronik
    singular: chronikcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Ready nodes and desired nodes
      jsonPath: .status.ready
      name: Ready
      type: string
    - description: Lowest version that a node runs
      jsonPath: .status.version
      name: Version
      type: string
    - description: Operation in progress
      jsonPath: .status.operation.kind
      name: Operation
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Why the cluster is not ready
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A Kafka-compatible cluster of Chronik brokers.
        properties:
          spec:
            description: Desired state of the cluster.
            properties:
              authorization:
                description: |-
                  Turns the authorizer on: clients may do only what an ACL allows. Without this field every
                  client may do everything. A change restarts the nodes one after the other.
                nullable: true
                properties:
                  superUsers:
                    description: Users that may do everything, such as `admin`, or `CN=admin` for a user with a certificate.
                    items:
                      maxLength: 512
                      minLength: 1
                      pattern: ^[^;]+$
                      type: string
                    maxItems: 100
                    type: array
                type: object
              backup:
                description: |-
                  How often backups are taken, and how long they are kept. A change restarts the nodes one after
                  the other.
                nullable: true
                properties:
                  enabled:
                    description: |-
                      Whether backups have all topics and the offsets of groups. Defaults to `true`. With `false`
                      they have only the metadata and the tiered topics.
                    nullable: true
                    type: boolean
                  interval:
                    description: Time between two backups, such as `30s` or `1h30m`. A restore loses up to this much. Defaults to `5m`.
                    maxLength: 24
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: This must be a duration above zero in days, hours, minutes and seconds, such as 30s, 1h30m or 7d.
                      rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,5}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$') && self.matches('[1-9]')
                  retention:
                    description: |-
                      How long backups are kept, such as `12h` or `7d`. Deleted records stay in the bucket for as
                      long. Defaults to `1d`.
                    maxLength: 24
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: This must be a duration above zero in days, hours, minutes and seconds, such as 30s, 1h30m or 7d.
                      rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,5}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$') && self.matches('[1-9]')
                type: object
              balancing:
                description: 'Goals and limits of `rebalance: Continuous`. They have no effect otherwise.'
                nullable: true
                properties:
                  diskLimitPercent:
                    description: A node whose disk is fuller than this is relieved first, in percent. Defaults to 85.
                    format: int32
                    maximum: 100.0
                    minimum: 10.0
                    nullable: true
                    type: integer
                  maxMoves:
                    description: |-
                      How many partitions are copied at the same time. Defaults to 10. A new value also applies to
                      a rebalance in progress.
                    format: int32
                    maximum: 1000.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                  minDiskBytes:
                    description: A smaller difference from a node's share of disk use moves nothing. Defaults to 100 MiB.
                    format: int64
                    minimum: 0.0
                    nullable: true
                    type: integer
                  minTrafficBytesPerSecond:
                    description: A smaller difference from a node's share of traffic moves nothing. Defaults to 100 KiB/s.
                    format: int64
                    minimum: 0.0
                    nullable: true
                    type: integer
                  throttleBytesPerSecond:
                    description: |-
                      How fast each node may send data to new replicas. Defaults to 50 MiB/s. A new value also
                      applies to a rebalance in progress.
                    format: int64
                    minimum: 1.0
                    nullable: true
                    type: integer
                  tolerancePercent:
                    description: |-
                      How far a node's disk use, traffic or number of leaders may be from its share before anything
                      moves, in percent. Defaults to 10.
                    format: int32
                    maximum: 100.0
                    minimum: 1.0
                    nullable: true
                    type: integer
                type: object
              clientsCa:
                description: |-
                  Secret with the authority of client certificates. Listeners trust the first certificate in its
                  `tls.crt` if that is an authority, and otherwise those in `ca.crt`. With the annotation
                  `chronik.io/trust: all` on the Secret they trust all. With the private key, as PKCS#8 in `ca.key` or `tls.key`, the
                  operator also issues the certificates of users. Defaults to an authority that the operator
                  creates and rotates.
                nullable: true
                properties:
                  secretName:
                    description: Name of the Secret, which is in the cluster's namespace.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                required:
                - secretName
                type: object
              config:
                description: |-
                  Broker settings under Kafka's names, such as `min.insync.replicas`. A change of a setting
                  that Kafka calls dynamic takes effect without a restart. A change of any other setting
                  restarts the nodes one after the other. A setting that is removed from this map returns to
                  its default. Dynamic settings that were made with other tools, such as `kafka-configs`, are
                  kept. A value is a string, a number, a boolean, or a list of these.
                maxProperties: 100
                properties:
                  advertised.listeners:
                    description: Set by the operator.
                    maximum: 2147483647.0
                    minimum: -2147483648.0
                    nullable: true
                    x-kubernetes-int-or-string: true
                  broker.id:
                    description: Set by the operator.
                    maximum: 2147483647.0
                    minimum: -2147483648.0
                    nullable: true
                    x-kubernetes-int-or-string: true
                  broker.rack:
                    description: Set by the operator.
                    maximum: 2147483647.0
                    minimum: -2147483648.0
                    nullable: true
                    x-kubernetes-int-or-string: true
                  listeners:
                    description: Set by the operator.
                    maximum: 2147483647.0
                    minimum: -2147483648.0
                    nullable: true
                    x-kubernetes-int-or-string: true
                  log.dir:
                    description: Set by the operator.
                    maximum: 2147483647.0
                    minimum: -2147483648.0
                    nullable: true
                    x-kubernetes-int-or-string: true
                  log.dirs:
                    description: Set by the operator.
                    maximum: 2147483647.0
                    minimum: -2147483648.0
                    nullable: true
                    x-kubernetes-int-or-string: true
                  node.id:
                    description: Set by the operator.
                    maximum: 2147483647.0
                    minimum: -2147483648.0
                    nullable: true
                    x-kubernetes-int-or-string: true
                type: object
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - message: Node ids, racks, listeners and folders are the operator's. Remove node.id, broker.id, broker.rack, listeners, advertised.listeners, log.dir and log.dirs from config.
                  rule: '!has(self.node__dot__id) && !has(self.broker__dot__id) && !has(self.broker__dot__rack) && !has(self.listeners) && !has(self.advertised__dot__listeners) && !has(self.log__dot__dir) && !has(self.log__dot__dirs)'
              console:
                description: |-
                  Turns the web console on. A change restarts the nodes one after the other. It waits until all
                  nodes run a release after 0.2.
                nullable: true
                properties:
                  listener:
                    description: Name of the listener whose logins and certificate the console uses.
                    maxLength: 15
                    minLength: 1
                    type: string
                  readOnly:
                    description: |-
                      Whether the console refuses all changes. By default it does so only if there is a `url` and
                      the listener has no authentication.
                    nullable: true
                    type: boolean
                  url:
                    description: |-
                      URL at which browsers reach the console, as `https://HOST[:PORT]`. It opens the console's
                      port 9591 to the listener's `allowedPeers`, and adds the Service `CLUSTER-console` for your
                      Ingress. Without it, only `kubectl chronik console` reaches the console.
                    maxLength: 270
                    nullable: true
                    pattern: ^https?://[A-Za-z0-9]([-.A-Za-z0-9]*[A-Za-z0-9])?(:[1-9][0-9]{0,4})?/?$
                    type: string
                required:
                - listener
                type: object
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the volumes when the cluster is deleted, or when nodes are removed from it.
                  `Retain`, the default, keeps them: a cluster that is created again under the same name uses
                  their data. `Delete` deletes the volumes and their data.
                enum:
                - Retain
                - Delete
                type: string
              image:
                description: |-
                  Container image of the brokers. A change replaces the nodes one after the other. Defaults to
                  the operator's default image at the time when the cluster is created. That image is kept in
                  `status.image`, so that an upgrade of the operator does not upgrade the cluster.
                maxLength: 512
                minLength: 1
                nullable: true
                type: string
              inheritedMetadata:
                description: |-
                  Labels and annotations to add to the cluster's Services, ConfigMap, Secrets, StatefulSets,
                  policies and ServiceAccount. Those of the pods are in `pools[].template`.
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
                    description: Labels to add.
                    maxProperties: 50
                    type: object
                    x-kubernetes-validations:
                    - message: Labels that start with chronik.io/, app.kubernetes.io/ or apps.kubernetes.io/ are reserved for the operator. Use other names.
                      rule: self.all(key, !key.startsWith('chronik.io/') && !key.startsWith('app.kubernetes.io/') && !key.startsWith('apps.kubernetes.io/'))
                    - message: A key may have letters, digits, '-', '_' and '.', at most 63 characters, and a domain with '/' before it.
                      rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                type: object
              listeners:
                default:
                - name: kafka
                  port: 9092
                  type: Internal
                description: |-
                  Listeners for Kafka clients. At least one has the type `Internal`. Defaults to a listener
                  `kafka` on port 9092, without TLS and without authentication.
                items:
                  description: Listener for Kafka clients.
                  properties:
                    advertisedHost:
                      description: |-
                        One host name or IP address for all nodes, such as that of a TCP proxy. Each node then needs its
                        own port.
                      maxLength: 253
                      minLength: 1
                      nullable: true
                      pattern: ^[a-z0-9:]([-a-z0-9.:]*[a-z0-9:])?$
                      type: string
                    advertisedPort:
                      description: Port that clients connect to, if a proxy or a Gateway has another one than the type's default.
                      format: int32
                      maximum: 65535.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    advertisedPortBase:
                      description: |-
                        Clients connect to each node at this port plus the node's id. `advertisedPort` is then only that
                        of the bootstrap address.
                      format: int32
                      maximum: 65535.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    allowedPeers:
                      description: |-
                        Peers that may connect to the listener, as in a NetworkPolicy. Defaults to all. Nodes of the
                        cluster may always connect. The `ipBlock`s are also the `loadBalancerSourceRanges` of a
                        `LoadBalancer` listener. All else has no effect on a network that ignores NetworkPolicies.
                      items:
                        description: NetworkPolicyPeer describes a peer to allow traffic to/from. Only certain combinations of fields are allowed
                        properties:
                          ipBlock:
                            description: ipBlock defines policy on a particular IPBlock. If this field is set then neither of the other fields can be.
                            properties:
                              cidr:
                                description: cidr is a string representing the IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64"
                                type: string
                              except:
                                description: except is a slice of CIDRs that should not be included within an IPBlock Valid examples are "192.168.1.0/24" or "2001:db8::/64" Except values will be rejected if they are outside the cidr range
                                items:
                                  type: string
                                type: array
                            required:
                            - cidr
                            type: object
                          namespaceSelector:
                            description: |-
                              namespaceSelector selects namespaces using cluster-scoped labels. This field follows standard label selector semantics; if present but empty, it selects all namespaces.

                              If podSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the namespaces selected by namespaceSelector. Otherwise it selects all pods in the namespaces selected by namespaceSelector.
                            properties:
                              matchExpressions:
                                description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                items:
                                  description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                  properties:
                                    key:
                                      description: key is the label key that the selector applies to.
                                      type: string
                                    operator:
                                      description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                      enum:
                                      - DoesNotExist
                                      - Exists
                                      - In
                                      - NotIn
                                      type: string
                                    values:
                                      description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                      items:
                                        type: string
                                      type: array
                                  required:
                                  - key
                                  - operator
                                  type: object
                                type: array
                              matchLabels:
                                additionalProperties:
                                  maxLength: 63
                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                  type: string
                                description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                type: object
                            type: object
                          podSelector:
                            description: |-
                              podSelector is a label selector which selects pods. This field follows standard label selector semantics; if present but empty, it selects all pods.

                              If namespaceSelector is also set, then the NetworkPolicyPeer as a whole selects the pods matching podSelector in the Namespaces selected by NamespaceSelector. Otherwise it selects the pods matching podSelector in the policy's own namespace.
                            properties:
                              matchExpressions:
                                description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                items:
                                  description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                  properties:
                                    key:
                                      description: key is the label key that the selector applies to.
                                      type: string
                                    operator:
                                      description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                      enum:
                                      - DoesNotExist
                                      - Exists
                                      - In
                                      - NotIn
                                      type: string
                                    values:
                                      description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                      items:
                                        type: string
                                      type: array
                                  required:
                                  - key
                                  - operator
                                  type: object
                                type: array
                              matchLabels:
                                additionalProperties:
                                  maxLength: 63
                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                  type: string
                                description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                type: object
                            type: object
                        type: object
                      maxItems: 100
                      type: array
                    annotations:
                      additionalProperties:
                        type: string
                      description: |-
                        Annotations of the listener's Services, or instead of its Ingress or routes. In the values for
                        Services and routes, `{nodeId}` stands for the node's id, or for `bootstrap`.
                      maxProperties: 50
                      type: object
                      x-kubernetes-validations:
                      - message: Annotations that start with chronik.io/ are reserved for the operator. Use other names.
                        rule: self.all(key, !key.startsWith('chronik.io/'))
                      - message: A key may have letters, digits, '-', '_' and '.', at most 63 characters, and a domain with '/' before it.
                        rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    authentication:
                      description: How clients prove who they are. Without it, all clients are the user `ANONYMOUS`.
                      nullable: true
                      properties:
                        audience:
                          description: Audience that tokens must name in the claim `aud`. Separate alternatives with commas.
                          maxLength: 2048
                          minLength: 1
                          nullable: true
                          type: string
                        issuer:
                          description: Issuer that tokens must name in the claim `iss`.
                          maxLength: 2048
                          minLength: 1
                          nullable: true
                          type: string
                        jwksCa:
                          description: |-
                            Secret whose `ca.crt` has the authorities that are trusted for an HTTPS `jwksUrl`. Defaults to
                            the public CAs in the brokers' image.
                          nullable: true
                          properties:
                            secretName:
                              description: Name of the Secret, which is in the cluster's namespace.
                              maxLength: 253
                              pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                              type: string
                          required:
                          - secretName
                          type: object
                        jwksUrl:
                          description: URL of the keys that tokens are signed with (JWKS).
                          maxLength: 2048
                          nullable: true
                          pattern: ^(https?|file)://[!-~]+$
                          type: string
                        maxSessionSeconds:
                          description: |-
                            Seconds after which a connection must authenticate again. It limits how long a deleted user
                            stays connected. By default there is no limit.
                          format: int32
                          maximum: 2147483647.0
                          minimum: 10.0
                          nullable: true
                          type: integer
                        type:
                          description: |-
                            `Tls`: with a certificate of the clients' authority. `ScramSha512`: with a user name and a
                            password. `OAuthBearer`: with a signed token (JWT).
                          enum:
                          - Tls
                          - ScramSha512
                          - OAuthBearer
                          type: string
                        userNameClaim:
                          description: Claim of a token that has the user name. Defaults to `sub`.
                          maxLength: 256
                          minLength: 1
                          nullable: true
                          type: string
                      required:
                      - type
                      type: object
                      x-kubernetes-validations:
                      - message: Authentication of type OAuthBearer needs jwksUrl, issuer and audience.
                        rule: self.type != 'OAuthBearer' || (has(self.jwksUrl) && has(self.issuer) && has(self.audience))
                      - message: jwksUrl, jwksCa, issuer, audience and userNameClaim are for authentication of type OAuthBearer.
                        rule: self.type == 'OAuthBearer' || !(has(self.jwksUrl) || has(self.jwksCa) || has(self.issuer) || has(self.audience) || has(self.userNameClaim))
                      - message: maxSessionSeconds is for authentication of type ScramSha512 or OAuthBearer.
                        rule: self.type != 'Tls' || !has(self.maxSessionSeconds)
                    bootstrap:
                      description: Values for the bootstrap Service or route alone.
                      nullable: true
                      properties:
                        annotations:
                          additionalProperties:
                            type: string
                          description: Further annotations.
                          maxProperties: 20
                          type: object
                          x-kubernetes-validations:
                          - message: Annotations that start with chronik.io/ are reserved for the operator. Use other names.
                            rule: self.all(key, !key.startsWith('chronik.io/'))
                        labels:
                          additionalProperties:
                            maxLength: 63
                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                            type: string
                          description: Further labels.
                          maxProperties: 20
                          type: object
                          x-kubernetes-validations:
                          - message: Labels that start with chronik.io/, app.kubernetes.io/ or apps.kubernetes.io/ are reserved for the operator. Use other names.
                            rule: self.all(key, !key.startsWith('chronik.io/') && !key.startsWith('app.kubernetes.io/') && !key.startsWith('apps.kubernetes.io/'))
                        loadBalancerIP:
                          description: The `loadBalancerIP` of the Service.
                          maxLength: 45
                          minLength: 2
                          nullable: true
                          type: string
                      type: object
                    bootstrapHost:
                      description: |-
                        Host name that clients connect to first. Defaults to `hostTemplate` with `bootstrap` for
                        `{nodeId}`, or else to the address of the load balancer, or those of the Kubernetes nodes.
                      maxLength: 253
                      nullable: true
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      type: string
                    bootstrapNodePort:
                      description: Node port of the bootstrap Service. By default Kubernetes chooses one.
                      format: int32
                      maximum: 65535.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    certificate:
                      description: |-
                        Secret with the listener's certificate in `tls.crt` and its key in `tls.key`, as cert-manager
                        writes them. The nodes get it only if its key, its dates and its names are right. Defaults to a certificate that the operator issues and renews.
                      nullable: true
                      properties:
                        secretName:
                          description: Name of the Secret, which is in the cluster's namespace.
                          maxLength: 253
                          pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                          type: string
                      required:
                      - secretName
                      type: object
                    class:
                      description: The `loadBalancerClass` of the Services, or the `ingressClassName` of the Ingress.
                      maxLength: 253
                      minLength: 1
                      nullable: true
                      type: string
                    externalTrafficPolicy:
                      description: |-
                        The `externalTrafficPolicy` of the Services. `Local` keeps the clients' addresses, and saves a hop.
                        Defaults to `Local` with `allowedPeers`, and otherwise to `Cluster`.
                      enum:
                      - Cluster
                      - Local
                      - null
                      nullable: true
                      type: string
                    hostTemplate:
                      description: |-
                        Host name of each node, such as `kafka-{nodeId}.example.com`. Defaults to the address of the
                        node's load balancer, Kubernetes node or Service. Required for `Ingress`, `TLSRoute` and `Route`.
                      maxLength: 240
                      nullable: true
                      pattern: ^([a-z0-9][-a-z0-9.]*)?\{nodeId\}([-a-z0-9.]*[a-z0-9])?$
                      type: string
                    ipFamilies:
                      description: The `ipFamilies` of the Services. Kubernetes can't change the first one of a Service that exists.
                      items:
                        description: A version of IP.
                        enum:
                        - IPv4
                        - IPv6
                        type: string
                      maxItems: 2
                      type: array
                    ipFamilyPolicy:
                      description: The `ipFamilyPolicy` of the Services.
                      enum:
                      - SingleStack
                      - PreferDualStack
                      - RequireDualStack
                      - null
                      nullable: true
                      type: string
                    labels:
                      additionalProperties:
                        maxLength: 63
                        pattern: ^(([A-Za-z0-9]|\{nodeId\})(([-A-Za-z0-9_.]|\{nodeId\})*([A-Za-z0-9]|\{nodeId\}))?)?$
                        type: string
                      description: |-
                        Labels of the listener's Services, and of its Ingress or routes. In the values, `{nodeId}` stands
                        for the node's id, or for `bootstrap`.
                      maxProperties: 50
                      type: object
                      x-kubernetes-validations:
                      - message: Labels that start with chronik.io/, app.kubernetes.io/ or apps.kubernetes.io/ are reserved for the operator. Use other names.
                        rule: self.all(key, !key.startsWith('chronik.io/') && !key.startsWith('app.kubernetes.io/') && !key.startsWith('apps.kubernetes.io/'))
                      - message: A key may have letters, digits, '-', '_' and '.', at most 63 characters, and a domain with '/' before it.
                        rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                    name:
                      description: Name of the listener, and of its port in the pods and Services.
                      maxLength: 15
                      minLength: 1
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      type: string
                      x-kubernetes-validations:
                      - message: A listener can't be called wal, grpc or http, because the nodes have other ports of these names.
                        rule: '!(self in [''wal'', ''grpc'', ''http''])'
                    nodePortBase:
                      description: The node port of each node is this number plus its id. By default Kubernetes chooses them.
                      format: int32
                      maximum: 65535.0
                      minimum: 1.0
                      nullable: true
                      type: integer
                    nodes:
                      description: Values for single nodes, which replace those of the listener.
                      items:
                        description: Values for one node.
                        properties:
                          advertisedHost:
                            description: Host name or IP address that clients connect to.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            pattern: ^[a-z0-9:]([-a-z0-9.:]*[a-z0-9:])?$
                            type: string
                          advertisedPort:
                            description: Port that clients connect to.
                            format: int32
                            maximum: 65535.0
                            minimum: 1.0
                            nullable: true
                            type: integer
                          annotations:
                            additionalProperties:
                              type: string
                            description: Further annotations of the node's Service, or instead of its route.
                            maxProperties: 20
                            type: object
                            x-kubernetes-validations:
                            - message: Annotations that start with chronik.io/ are reserved for the operator. Use other names.
                              rule: self.all(key, !key.startsWith('chronik.io/'))
                          id:
                            description: Node id. It may be that of a node that is added later.
                            format: int32
                            maximum: 2147483647.0
                            minimum: 0.0
                            type: integer
                          labels:
                            additionalProperties:
                              maxLength: 63
                              pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              type: string
                            description: Further labels of the node's Service and route.
                            maxProperties: 20
                            type: object
                            x-kubernetes-validations:
                            - message: Labels that start with chronik.io/, app.kubernetes.io/ or apps.kubernetes.io/ are reserved for the operator. Use other names.
                              rule: self.all(key, !key.startsWith('chronik.io/') && !key.startsWith('app.kubernetes.io/') && !key.startsWith('apps.kubernetes.io/'))
                          loadBalancerIP:
                            description: The `loadBalancerIP` of the node's Service.
                            maxLength: 45
                            minLength: 2
                            nullable: true
                            type: string
                          nodePort:
                            description: Node port of the node's Service.
                            format: int32
                            maximum: 65535.0
                            minimum: 1.0
                            nullable: true
                            type: integer
                        required:
                        - id
                        type: object
                      maxItems: 200
                      type: array
                      x-kubernetes-list-map-keys:
                      - id
                      x-kubernetes-list-type: map
                    parentRefs:
                      description: The Gateways that the routes of a `TLSRoute` listener attach to.
                      items:
                        description: A Gateway, or one of its listeners.
                        properties:
                          group:
                            description: API group of a parent that is no Gateway.
                            maxLength: 253
                            nullable: true
                            type: string
                          kind:
                            description: Kind of a parent that is no Gateway, such as `ListenerSet`.
                            maxLength: 63
                            minLength: 1
                            nullable: true
                            type: string
                          name:
                            description: Name of the Gateway.
                            maxLength: 253
                            minLength: 1
                            type: string
                          namespace:
                            description: Its namespace. Defaults to that of the cluster.
                            maxLength: 63
                            minLength: 1
                            nullable: true
                            type: string
                          port:
                            description: Port of the Gateway's listener. That of the first Gateway is the default of `advertisedPort`.
                            format: int32
                            maximum: 65535.0
                            minimum: 1.0
                            nullable: true
                            type: integer
                          sectionName:
                            description: Name of the Gateway's listener, which has the protocol `TLS` and the mode `Passthrough`.
                            maxLength: 253
                            minLength: 1
                            nullable: true
                            type: string
                        required:
                        - name
                        type: object
                      maxItems: 8
                      minItems: 1
                      type: array
                    port:
                      default: 9092
                      description: |-
                        Port of the listener in the pods and Services. Defaults to 9092. Clients of a `NodePort`
                        listener connect to node ports instead, and those of an Ingress or a route to port 443.
                      format: int32
                      maximum: 65535.0
                      minimum: 1024.0
                      type: integer
                      x-kubernetes-validations:
                      - message: 'The ports 9291, 9391 and 9491 are taken: nodes use them for replication, metadata and health checks.'
                        rule: '!(self in [9291, 9391, 9491])'
                    preferredAddressType:
                      description: |-
                        Which address of its Kubernetes node a node of a `NodePort` listener advertises, if there is one
                        of this type. Defaults to `ExternalDNS`, else `ExternalIP`, else `InternalIP`.
                      enum:
                      - ExternalDNS
                      - ExternalIP
                      - InternalDNS
                      - InternalIP
                      - Hostname
                      - null
                      nullable: true
                      type: string
                    sourceRanges:
                      description: |-
                        The `loadBalancerSourceRanges` of the Services, such as `192.0.2.0/24`. Defaults to the `ipBlock`s
                        in `allowedPeers`.
                      items:
                        maxLength: 49
                        pattern: ^[0-9a-fA-F.:]+/[0-9]{1,3}$
                        type: string
                      maxItems: 200
                      type: array
                    tls:
                      description: Whether connections are encrypted with TLS.
                      type: boolean
                    type:
                      default: Internal
                      description: |-
                        From where the listener can be reached. `Internal`, the default, is reachable from inside
                        the Kubernetes cluster. `LoadBalancer`, `NodePort` and `ClusterIP` create a Service of that type
                        for each node, and one for the bootstrap address. `Ingress`, `TLSRoute` (Gateway API) and
                        `Route` (OpenShift) also create objects of that kind, which pass TLS through to the nodes.
                      enum:
                      - Internal
                      - LoadBalancer
                      - NodePort
                      - Ingress
                      - ClusterIP
                      - TLSRoute
                      - Route
                      type: string
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - message: 'A listener of type Ingress, TLSRoute or Route needs tls: true and a hostTemplate, because the proxy finds the node by the host name in the TLS handshake.'
                    rule: '!(self.type in [''Ingress'', ''TLSRoute'', ''Route'']) || (self.?tls.orValue(false) && has(self.hostTemplate))'
                  - message: A listener of type TLSRoute needs parentRefs, which name its Gateway. Other types have none.
                    rule: (self.type == 'TLSRoute') == has(self.parentRefs)
                  - message: 'Authentication of type Tls needs tls: true.'
                    rule: self.?tls.orValue(false) || !has(self.authentication) || self.authentication.type != 'Tls'
                  - message: 'A certificate is only used with tls: true.'
                    rule: self.?tls.orValue(false) || !has(self.certificate)
                  - message: hostTemplate, bootstrapHost, advertisedPort, annotations, labels, ipFamilyPolicy, ipFamilies, bootstrap and nodes are for listeners of other types than Internal.
                    rule: self.type != 'Internal' || !(has(self.hostTemplate) || has(self.bootstrapHost) || has(self.annotations) || has(self.labels) || has(self.advertisedPort) || has(self.ipFamilyPolicy) || has(self.ipFamilies) || has(self.bootstrap) || has(self.nodes))
                  - message: advertisedHost and advertisedPortBase are for listeners of type ClusterIP, LoadBalancer or NodePort.
                    rule: self.type in ['ClusterIP', 'LoadBalancer', 'NodePort'] || !(has(self.advertisedHost) || has(self.advertisedPortBase))
                  - message: Set either advertisedHost, which is one host for all nodes, or hostTemplate, which gives each node its own.
                    rule: '!has(self.advertisedHost) || !has(self.hostTemplate)'
                  - message: externalTrafficPolicy is for listeners of type LoadBalancer or NodePort.
                    rule: self.type in ['LoadBalancer', 'NodePort'] || !has(self.externalTrafficPolicy)
                  - message: sourceRanges and loadBalancerIP are for listeners of type LoadBalancer.
                    rule: self.type == 'LoadBalancer' || !(has(self.sourceRanges) || self.?bootstrap.?loadBalancerIP.hasValue() || (has(self.nodes) && self.nodes.exists(n, has(n.loadBalancerIP))))
                  - message: preferredAddressType and nodePort are for listeners of type NodePort.
                    rule: self.type == 'NodePort' || !(has(self.preferredAddressType) || (has(self.nodes) && self.nodes.exists(n, has(n.nodePort))))
                  - message: The nodes of a listener of type Ingress have no annotations of their own, because they share one Ingress.
                    rule: self.type != 'Ingress' || !(has(self.nodes) && self.nodes.exists(n, has(n.annotations)))
                  - message: Two ipFamilies need the ipFamilyPolicy PreferDualStack or RequireDualStack.
                    rule: '!has(self.ipFamilies) || size(self.ipFamilies) < 2 || self.?ipFamilyPolicy.orValue(''SingleStack'') != ''SingleStack'''
                  - message: class is for listeners of type LoadBalancer or Ingress.
                    rule: self.type in ['LoadBalancer', 'Ingress'] || !has(self.class)
                  - message: bootstrapNodePort and nodePortBase are for listeners of type NodePort.
                    rule: self.type == 'NodePort' || !(has(self.bootstrapNodePort) || has(self.nodePortBase))
                maxItems: 8
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
                x-kubernetes-validations:
                - message: At least one listener must have the type Internal, because a node needs an address when it starts. Use allowedPeers to restrict it.
                  rule: self.exists(l, l.type == 'Internal')
                - message: 'Two listeners have the same port. The default is 9092: give each listener its own.'
                  rule: self.all(a, self.exists_one(b, a.port == b.port))
              listenersCa:
                description: |-
                  Secret with the CA that issues the certificates of listeners: its certificate in `tls.crt`
                  and its private key, as PKCS#8, in `tls.key`, or both in `ca.crt` and `ca.key`. Clients trust the
                  certificates in `ca.crt`. Defaults to a CA that the operator creates and rotates.
                nullable: true
                properties:
                  secretName:
                    description: Name of the Secret, which is in the cluster's namespace.
                    maxLength: 253
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                required:
                - secretName
                type: object
              metadataVoters:
                default: 3
                description: |-
                  Number of nodes that vote in the Raft group for the cluster's metadata: 1, 3 or 5. Defaults
                  to 3. All other nodes only replicate the metadata. The metadata stays available while one of
                  three, or two of five, voters are down.
                format: int32
                maximum: 2147483647.0
                minimum: -2147483648.0
                type: integer
                x-kubernetes-validations:
                - message: 'metadataVoters must be 1, 3 or 5: an even number tolerates no more failures than the odd number below it.'
                  rule: self in [1, 3, 5]
              objectStorage:
                description: |-
                  Object store for backups and for tiered topics. With it, backups begin. A change restarts the
                  nodes one after the other. It waits until all nodes run a release after 0.2. The operator itself
                  never reads, writes or deletes anything in the store.
                nullable: true
                properties:
                  azureAccount:
                    description: Storage account of an Azure container.
                    maxLength: 24
                    nullable: true
                    pattern: ^[a-z0-9]{3,24}$
                    type: string
                  caSecretName:
                    description: Secret with the CA of the server's certificate in `ca.crt`. Defaults to the public CAs.
                    maxLength: 253
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  credentials:
                    description: |-
                      Where the credentials come from. Required unless `url` is a directory. `Keys`: the Secret
                      `secretName`. `WebIdentity`: IAM roles for service accounts, or Azure's workload identity.
                      `PodIdentity`: EKS Pod Identity. `Instance`: the machine's metadata server, which also serves
                      the workload identity of GKE.
                    enum:
                    - Keys
                    - WebIdentity
                    - PodIdentity
                    - Instance
                    nullable: true
                    type: string
                  endpoint:
                    description: Address of the server, as `https://HOST[:PORT]` or `http://HOST[:PORT]`. Defaults to that of the cloud.
                    maxLength: 280
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: endpoint must be https://HOST[:PORT] or http://HOST[:PORT]. The bucket belongs in url.
                      rule: self.matches('^https?://([-.A-Za-z0-9]+|[[][0-9A-Fa-f:.]+[]])(:[1-9][0-9]{0,4})?/?$')
                  region:
                    description: Region of an S3 bucket. Required without an `endpoint`.
                    maxLength: 63
                    nullable: true
                    pattern: ^[A-Za-z0-9][-A-Za-z0-9]*$
                    type: string
                  secretName:
                    description: |-
                      Secret with the keys. For S3 it has `access-key-id` and `secret-access-key`, and may have
                      `session-token`; for GCS `service-account.json`; for Azure `account-key` or `sas-token`. New
                      keys take effect without a restart.
                    maxLength: 253
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  url:
                    description: |-
                      Bucket and prefix: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`. Or
                      `file:///PATH`, a volume that all pools mount in their `template`. Each cluster needs a prefix of its own.
                    maxLength: 1024
                    type: string
                    x-kubernetes-validations:
                    - message: url must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH. A prefix has letters, digits and - . _ = /. The server's address belongs in endpoint.
                      rule: self.matches('^((s3|gs|az)://[A-Za-z0-9][-A-Za-z0-9._]*(/[-A-Za-z0-9._=]+)*/?|file:///[^$?#]+)$')
                required:
                - url
                type: object
                x-kubernetes-validations:
                - message: Set credentials to Keys, WebIdentity, PodIdentity or Instance. They are never guessed.
                  rule: self.url.startsWith('file:') || has(self.credentials)
                - message: secretName names the Secret with the keys. Set it with the credentials Keys, and only then.
                  rule: has(self.secretName) == (has(self.credentials) && self.credentials == 'Keys')
                - message: A directory (file://) has no credentials, endpoint or caSecretName. Remove them.
                  rule: '!self.url.startsWith(''file:'') || !(has(self.credentials) || has(self.endpoint) || has(self.caSecretName))'
                - message: Set the region of the bucket, or the endpoint of a store that is not Amazon's.
                  rule: '!self.url.startsWith(''s3:'') || has(self.region) || has(self.endpoint)'
                - message: Only s3:// has a region. Remove it.
                  rule: self.url.startsWith('s3:') || !has(self.region)
                - message: azureAccount is the storage account of an az:// URL. Set it with such a URL, and only then.
                  rule: self.url.startsWith('az:') == has(self.azureAccount)
                - message: PodIdentity is EKS Pod Identity, and needs s3://. For Azure's workload identity use WebIdentity, and for that of GKE use Instance.
                  rule: '!has(self.credentials) || self.credentials != ''PodIdentity'' || self.url.startsWith(''s3:'')'
                - message: gs:// has the credentials Keys and Instance. For the workload identity of GKE use Instance.
                  rule: '!has(self.credentials) || self.credentials != ''WebIdentity'' || !self.url.startsWith(''gs:'')'
              pools:
                description: |-
                  Pools of identical nodes. Each pool is one StatefulSet. A pool that is removed from this
                  list is drained before its nodes are removed.
                items:
                  description: Pool of identical nodes. Each pool is one StatefulSet.
                  properties:
                    firstNodeId:
                      description: |-
                        Node id of the pool's first pod. The other pods have the ids that follow, in the order of
                        their ordinals. It can't be changed. Leave room for the pool to grow: node ids are unique in
                        the cluster.
                      format: int32
                      maximum: 2147483646.0
                      minimum: 0.0
                      type: integer
                      x-kubernetes-validations:
                      - message: 'firstNodeId can''t change, because each volume belongs to a node id. Add a pool with other ids, and remove this one: it is drained first.'
                        rule: self == oldSelf
                    name:
                      description: |-
                        Name of the pool. It can't be changed: a pool under another name is a new pool, and the old
                        one is drained and removed.
                      maxLength: 40
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    replicas:
                      description: |-
                        Desired number of nodes. When it is lowered, the nodes with the highest ids are drained and
                        then removed. One pool may leave it out: `spec.replicas` is its number of nodes, which
                        `kubectl scale` and autoscalers can change.
                      format: int32
                      maximum: 1000.0
                      minimum: 1.0
                      type: integer
                    resources:
                      description: |-
                        Compute resources of each broker's container. Defaults to requests of 100m CPU and 256Mi
                        memory, without limits. A change restarts the nodes one after the other.
                      nullable: true
                      properties:
                        claims:
                          description: |-
                            Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                            This field depends on the DynamicResourceAllocation feature gate.

                            This field is immutable. It can only be set for containers.
                          items:
                            description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                            properties:
                              name:
                                description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                                type: string
                              request:
                                description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                                type: string
                            required:
                            - name
                            type: object
                          type: array
                        limits:
                          additionalProperties:
                            description: A number with a unit, such as `500m` or `4Gi`.
                            maxLength: 32
                            minimum: 0.0
                            pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                          description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                          maxProperties: 16
                          type: object
                        requests:
                          additionalProperties:
                            description: A number with a unit, such as `500m` or `4Gi`.
                            maxLength: 32
                            minimum: 0.0
                            pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                          description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                          maxProperties: 16
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: A request can't be above its limit. Lower the request, or raise the limit.
                        rule: '!has(self.requests) || !has(self.limits) || self.requests.all(key, !(key in self.limits) || (type(self.requests[key]) == int && type(self.limits[key]) == int ? self.requests[key] <= self.limits[key] : quantity(string(self.requests[key])).compareTo(quantity(string(self.limits[key]))) <= 0))'
                    storage:
                      description: Volumes of each node.
                      properties:
                        additionalVolumes:
                          description: |-
                            Further volumes of each node. Each one is a data directory, as in Kafka's `log.dirs`. They
                            need cluster version 4. Adding one restarts the nodes one after the other. One that may hold
                            data can't be removed or renamed: add a pool without it, and remove this pool.
                          items:
                            description: Further volume of a node.
                            properties:
                              name:
                                description: |-
                                  Name of the volume, of lower-case letters and digits. Its claims are called
                                  `volume-NAME-POD`, and its data directory is `/var/lib/chronik-volumes/NAME`.
                                maxLength: 20
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: The name of a volume must consist of lower-case letters and digits, such as disk2. It can't have '-', which separates it from the pod's name in the names of its claims.
                                  rule: self.matches('^[a-z0-9]+$')
                              size:
                                description: Size of the volume, such as `100Gi`. It changes in the same way as `storage.size`.
                                maxLength: 32
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: The size must be a quantity of at least 16Mi, such as 100Gi.
                                  rule: isQuantity(self) && quantity(self).compareTo(quantity('16Mi')) >= 0
                              storageClassName:
                                description: |-
                                  Name of the volume's storage class. Defaults to the default storage class of the Kubernetes
                                  cluster, not to that of the first volume. It can be changed only while no node has this volume.
                                maxLength: 253
                                minLength: 1
                                nullable: true
                                type: string
                            required:
                            - name
                            - size
                            type: object
                          maxItems: 15
                          type: array
                          x-kubernetes-list-map-keys:
                          - name
                          x-kubernetes-list-type: map
                        size:
                          description: |-
                            Size of the volume, such as `100Gi`. It can be raised if the storage class allows volume
                            expansion; no node restarts for that. It can be lowered only until the volumes have grown.
                          maxLength: 32
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: The size must be a quantity of at least 16Mi, such as 100Gi.
                            rule: isQuantity(self) && quantity(self).compareTo(quantity('16Mi')) >= 0
                        storageClassName:
                          description: |-
                            Name of the volume's storage class. Defaults to the default storage class of the Kubernetes
                            cluster. It can be changed only while the pool has no volumes.
                          maxLength: 253
                          minLength: 1
                          nullable: true
                          type: string
                      required:
                      - size
                      type: object
                    template:
                      description: |-
                        Changes to the pool's pods: metadata, scheduling, and what runs beside the broker. A change
                        restarts the nodes one after the other.
                      nullable: true
                      properties:
                        affinity:
                          description: |-
                            Affinity of the pods to Kubernetes nodes and to other pods. Without a `podAntiAffinity`, pods
                            of the same cluster are preferably scheduled on different Kubernetes nodes.
                          nullable: true
                          properties:
                            nodeAffinity:
                              description: Describes node affinity scheduling rules for the pod.
                              properties:
                                preferredDuringSchedulingIgnoredDuringExecution:
                                  description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node matches the corresponding matchExpressions; the node(s) with the highest sum are the most preferred.
                                  items:
                                    description: An empty preferred scheduling term matches all objects with implicit weight 0 (i.e. it's a no-op). A null preferred scheduling term matches no objects (i.e. is also a no-op).
                                    properties:
                                      preference:
                                        description: A node selector term, associated with the corresponding weight.
                                        properties:
                                          matchExpressions:
                                            description: A list of node selector requirements by node's labels.
                                            items:
                                              description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                              properties:
                                                key:
                                                  description: The label key that the selector applies to.
                                                  type: string
                                                operator:
                                                  description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                                  enum:
                                                  - DoesNotExist
                                                  - Exists
                                                  - Gt
                                                  - In
                                                  - Lt
                                                  - NotIn
                                                  type: string
                                                values:
                                                  description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                              - key
                                              - operator
                                              type: object
                                            type: array
                                          matchFields:
                                            description: A list of node selector requirements by node's fields.
                                            items:
                                              description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                              properties:
                                                key:
                                                  description: The label key that the selector applies to.
                                                  type: string
                                                operator:
                                                  description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                                  enum:
                                                  - In
                                                  - NotIn
                                                  type: string
                                                values:
                                                  description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                              - key
                                              - operator
                                              type: object
                                            type: array
                                        type: object
                                      weight:
                                        description: Weight associated with matching the corresponding nodeSelectorTerm, in the range 1-100.
                                        format: int32
                                        maximum: 100.0
                                        minimum: 1.0
                                        type: integer
                                    required:
                                    - preference
                                    - weight
                                    type: object
                                  type: array
                                requiredDuringSchedulingIgnoredDuringExecution:
                                  description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to an update), the system may or may not try to eventually evict the pod from its node.
                                  properties:
                                    nodeSelectorTerms:
                                      description: Required. A list of node selector terms. The terms are ORed.
                                      items:
                                        description: A null or empty node selector term matches no objects. The requirements of them are ANDed. The TopologySelectorTerm type implements a subset of the NodeSelectorTerm.
                                        properties:
                                          matchExpressions:
                                            description: A list of node selector requirements by node's labels.
                                            items:
                                              description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                              properties:
                                                key:
                                                  description: The label key that the selector applies to.
                                                  type: string
                                                operator:
                                                  description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                                  enum:
                                                  - DoesNotExist
                                                  - Exists
                                                  - Gt
                                                  - In
                                                  - Lt
                                                  - NotIn
                                                  type: string
                                                values:
                                                  description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                              - key
                                              - operator
                                              type: object
                                            type: array
                                          matchFields:
                                            description: A list of node selector requirements by node's fields.
                                            items:
                                              description: A node selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                              properties:
                                                key:
                                                  description: The label key that the selector applies to.
                                                  type: string
                                                operator:
                                                  description: Represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists, DoesNotExist. Gt, and Lt.
                                                  enum:
                                                  - In
                                                  - NotIn
                                                  type: string
                                                values:
                                                  description: An array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. If the operator is Gt or Lt, the values array must have a single element, which will be interpreted as an integer. This array is replaced during a strategic merge patch.
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                              - key
                                              - operator
                                              type: object
                                            type: array
                                        type: object
                                      type: array
                                  required:
                                  - nodeSelectorTerms
                                  type: object
                              type: object
                            podAffinity:
                              description: Describes pod affinity scheduling rules (e.g. co-locate this pod in the same node, zone, etc. as some other pod(s)).
                              properties:
                                preferredDuringSchedulingIgnoredDuringExecution:
                                  description: The scheduler will prefer to schedule pods to nodes that satisfy the affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling affinity expressions, etc.), compute a sum by iterating through the elements of this field and adding "weight" to the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred.
                                  items:
                                    description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                                    properties:
                                      podAffinityTerm:
                                        description: Required. A pod affinity term, associated with the corresponding weight.
                                        properties:
                                          labelSelector:
                                            description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                            properties:
                                              matchExpressions:
                                                description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                                items:
                                                  description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                                  properties:
                                                    key:
                                                      description: key is the label key that the selector applies to.
                                                      type: string
                                                    operator:
                                                      description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                      enum:
                                                      - DoesNotExist
                                                      - Exists
                                                      - In
                                                      - NotIn
                                                      type: string
                                                    values:
                                                      description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                      items:
                                                        type: string
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                type: array
                                              matchLabels:
                                                additionalProperties:
                                                  maxLength: 63
                                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                                  type: string
                                                description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                                type: object
                                            type: object
                                          matchLabelKeys:
                                            description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                            items:
                                              type: string
                                            type: array
                                          mismatchLabelKeys:
                                            description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                            items:
                                              type: string
                                            type: array
                                          namespaceSelector:
                                            description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                            properties:
                                              matchExpressions:
                                                description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                                items:
                                                  description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                                  properties:
                                                    key:
                                                      description: key is the label key that the selector applies to.
                                                      type: string
                                                    operator:
                                                      description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                      enum:
                                                      - DoesNotExist
                                                      - Exists
                                                      - In
                                                      - NotIn
                                                      type: string
                                                    values:
                                                      description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                      items:
                                                        type: string
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                type: array
                                              matchLabels:
                                                additionalProperties:
                                                  maxLength: 63
                                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                                  type: string
                                                description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                                type: object
                                            type: object
                                          namespaces:
                                            description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                            items:
                                              type: string
                                            type: array
                                          topologyKey:
                                            description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                            type: string
                                        required:
                                        - topologyKey
                                        type: object
                                      weight:
                                        description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                                        format: int32
                                        maximum: 100.0
                                        minimum: 1.0
                                        type: integer
                                    required:
                                    - podAffinityTerm
                                    - weight
                                    type: object
                                  type: array
                                requiredDuringSchedulingIgnoredDuringExecution:
                                  description: If the affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                                  items:
                                    description: Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running
                                    properties:
                                      labelSelector:
                                        description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                        properties:
                                          matchExpressions:
                                            description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                            items:
                                              description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                              properties:
                                                key:
                                                  description: key is the label key that the selector applies to.
                                                  type: string
                                                operator:
                                                  description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                  enum:
                                                  - DoesNotExist
                                                  - Exists
                                                  - In
                                                  - NotIn
                                                  type: string
                                                values:
                                                  description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                              - key
                                              - operator
                                              type: object
                                            type: array
                                          matchLabels:
                                            additionalProperties:
                                              maxLength: 63
                                              pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                              type: string
                                            description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                            type: object
                                        type: object
                                      matchLabelKeys:
                                        description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                        items:
                                          type: string
                                        type: array
                                      mismatchLabelKeys:
                                        description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                        items:
                                          type: string
                                        type: array
                                      namespaceSelector:
                                        description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                        properties:
                                          matchExpressions:
                                            description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                            items:
                                              description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                              properties:
                                                key:
                                                  description: key is the label key that the selector applies to.
                                                  type: string
                                                operator:
                                                  description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                  enum:
                                                  - DoesNotExist
                                                  - Exists
                                                  - In
                                                  - NotIn
                                                  type: string
                                                values:
                                                  description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                              - key
                                              - operator
                                              type: object
                                            type: array
                                          matchLabels:
                                            additionalProperties:
                                              maxLength: 63
                                              pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                              type: string
                                            description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                            type: object
                                        type: object
                                      namespaces:
                                        description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                        items:
                                          type: string
                                        type: array
                                      topologyKey:
                                        description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                        type: string
                                    required:
                                    - topologyKey
                                    type: object
                                  type: array
                              type: object
                            podAntiAffinity:
                              description: Describes pod anti-affinity scheduling rules (e.g. avoid putting this pod in the same node, zone, etc. as some other pod(s)).
                              properties:
                                preferredDuringSchedulingIgnoredDuringExecution:
                                  description: The scheduler will prefer to schedule pods to nodes that satisfy the anti-affinity expressions specified by this field, but it may choose a node that violates one or more of the expressions. The node that is most preferred is the one with the greatest sum of weights, i.e. for each node that meets all of the scheduling requirements (resource request, requiredDuringScheduling anti-affinity expressions, etc.), compute a sum by iterating through the elements of this field and subtracting "weight" from the sum if the node has pods which matches the corresponding podAffinityTerm; the node(s) with the highest sum are the most preferred.
                                  items:
                                    description: The weights of all of the matched WeightedPodAffinityTerm fields are added per-node to find the most preferred node(s)
                                    properties:
                                      podAffinityTerm:
                                        description: Required. A pod affinity term, associated with the corresponding weight.
                                        properties:
                                          labelSelector:
                                            description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                            properties:
                                              matchExpressions:
                                                description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                                items:
                                                  description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                                  properties:
                                                    key:
                                                      description: key is the label key that the selector applies to.
                                                      type: string
                                                    operator:
                                                      description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                      enum:
                                                      - DoesNotExist
                                                      - Exists
                                                      - In
                                                      - NotIn
                                                      type: string
                                                    values:
                                                      description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                      items:
                                                        type: string
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                type: array
                                              matchLabels:
                                                additionalProperties:
                                                  maxLength: 63
                                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                                  type: string
                                                description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                                type: object
                                            type: object
                                          matchLabelKeys:
                                            description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                            items:
                                              type: string
                                            type: array
                                          mismatchLabelKeys:
                                            description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                            items:
                                              type: string
                                            type: array
                                          namespaceSelector:
                                            description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                            properties:
                                              matchExpressions:
                                                description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                                items:
                                                  description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                                  properties:
                                                    key:
                                                      description: key is the label key that the selector applies to.
                                                      type: string
                                                    operator:
                                                      description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                      enum:
                                                      - DoesNotExist
                                                      - Exists
                                                      - In
                                                      - NotIn
                                                      type: string
                                                    values:
                                                      description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                      items:
                                                        type: string
                                                      type: array
                                                  required:
                                                  - key
                                                  - operator
                                                  type: object
                                                type: array
                                              matchLabels:
                                                additionalProperties:
                                                  maxLength: 63
                                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                                  type: string
                                                description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                                type: object
                                            type: object
                                          namespaces:
                                            description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                            items:
                                              type: string
                                            type: array
                                          topologyKey:
                                            description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                            type: string
                                        required:
                                        - topologyKey
                                        type: object
                                      weight:
                                        description: weight associated with matching the corresponding podAffinityTerm, in the range 1-100.
                                        format: int32
                                        maximum: 100.0
                                        minimum: 1.0
                                        type: integer
                                    required:
                                    - podAffinityTerm
                                    - weight
                                    type: object
                                  type: array
                                requiredDuringSchedulingIgnoredDuringExecution:
                                  description: If the anti-affinity requirements specified by this field are not met at scheduling time, the pod will not be scheduled onto the node. If the anti-affinity requirements specified by this field cease to be met at some point during pod execution (e.g. due to a pod label update), the system may or may not try to eventually evict the pod from its node. When there are multiple elements, the lists of nodes corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                                  items:
                                    description: Defines a set of pods (namely those matching the labelSelector relative to the given namespace(s)) that this pod should be co-located (affinity) or not co-located (anti-affinity) with, where co-located is defined as running on a node whose value of the label with key <topologyKey> matches that of any node on which a pod of the set of pods is running
                                    properties:
                                      labelSelector:
                                        description: A label query over a set of resources, in this case pods. If it's null, this PodAffinityTerm matches with no Pods.
                                        properties:
                                          matchExpressions:
                                            description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                            items:
                                              description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                              properties:
                                                key:
                                                  description: key is the label key that the selector applies to.
                                                  type: string
                                                operator:
                                                  description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                  enum:
                                                  - DoesNotExist
                                                  - Exists
                                                  - In
                                                  - NotIn
                                                  type: string
                                                values:
                                                  description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                              - key
                                              - operator
                                              type: object
                                            type: array
                                          matchLabels:
                                            additionalProperties:
                                              maxLength: 63
                                              pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                              type: string
                                            description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                            type: object
                                        type: object
                                      matchLabelKeys:
                                        description: MatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key in (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be set when labelSelector isn't set.
                                        items:
                                          type: string
                                        type: array
                                      mismatchLabelKeys:
                                        description: MismatchLabelKeys is a set of pod label keys to select which pods will be taken into consideration. The keys are used to lookup values from the incoming pod labels, those key-value labels are merged with `labelSelector` as `key notin (value)` to select the group of existing pods which pods will be taken into consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod labels will be ignored. The default value is empty. The same key is forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys cannot be set when labelSelector isn't set.
                                        items:
                                          type: string
                                        type: array
                                      namespaceSelector:
                                        description: A label query over the set of namespaces that the term applies to. The term is applied to the union of the namespaces selected by this field and the ones listed in the namespaces field. null selector and null or empty namespaces list means "this pod's namespace". An empty selector ({}) matches all namespaces.
                                        properties:
                                          matchExpressions:
                                            description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                            items:
                                              description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                              properties:
                                                key:
                                                  description: key is the label key that the selector applies to.
                                                  type: string
                                                operator:
                                                  description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                  enum:
                                                  - DoesNotExist
                                                  - Exists
                                                  - In
                                                  - NotIn
                                                  type: string
                                                values:
                                                  description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                              - key
                                              - operator
                                              type: object
                                            type: array
                                          matchLabels:
                                            additionalProperties:
                                              maxLength: 63
                                              pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                              type: string
                                            description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                            type: object
                                        type: object
                                      namespaces:
                                        description: namespaces specifies a static list of namespace names that the term applies to. The term is applied to the union of the namespaces listed in this field and the ones selected by namespaceSelector. null or empty namespaces list and null namespaceSelector means "this pod's namespace".
                                        items:
                                          type: string
                                        type: array
                                      topologyKey:
                                        description: This pod should be co-located (affinity) or not co-located (anti-affinity) with the pods matching the labelSelector in the specified namespaces, where co-located is defined as running on a node whose value of the label with key topologyKey matches that of any node on which any of the selected pods is running. Empty topologyKey is not allowed.
                                        type: string
                                    required:
                                    - topologyKey
                                    type: object
                                  type: array
                              type: object
                          type: object
                        annotations:
                          additionalProperties:
                            type: string
                          description: Annotations to add to the pods.
                          maxProperties: 50
                          type: object
                          x-kubernetes-validations:
                          - message: Annotations that start with chronik.io/ are reserved for the operator. Use other names.
                            rule: self.all(key, !key.startsWith('chronik.io/'))
                          - message: A key may have letters, digits, '-', '_' and '.', at most 63 characters, and a domain with '/' before it.
                            rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        certificateResources:
                          description: |-
                            Compute resources of the container `certificate`, which runs beside each broker and updates
                            its certificate. Defaults to requests of 1m CPU and 8Mi memory, and limits of 100m and 64Mi.
                          nullable: true
                          properties:
                            claims:
                              description: |-
                                Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                                This field depends on the DynamicResourceAllocation feature gate.

                                This field is immutable. It can only be set for containers.
                              items:
                                description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                                properties:
                                  name:
                                    description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                                    type: string
                                  request:
                                    description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                                    type: string
                                required:
                                - name
                                type: object
                              type: array
                            limits:
                              additionalProperties:
                                description: A number with a unit, such as `500m` or `4Gi`.
                                maxLength: 32
                                minimum: 0.0
                                pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$
                                x-kubernetes-int-or-string: true
                              description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                              maxProperties: 16
                              type: object
                            requests:
                              additionalProperties:
                                description: A number with a unit, such as `500m` or `4Gi`.
                                maxLength: 32
                                minimum: 0.0
                                pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$
                                x-kubernetes-int-or-string: true
                              description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                              maxProperties: 16
                              type: object
                          type: object
                          x-kubernetes-validations:
                          - message: A request can't be above its limit. Lower the request, or raise the limit.
                            rule: '!has(self.requests) || !has(self.limits) || self.requests.all(key, !(key in self.limits) || (type(self.requests[key]) == int && type(self.limits[key]) == int ? self.requests[key] <= self.limits[key] : quantity(string(self.requests[key])).compareTo(quantity(string(self.limits[key]))) <= 0))'
                        containers:
                          description: Containers to run beside the broker, such as a log shipper.
                          items:
                            description: A single application container that you want to run within a pod.
                            properties:
                              args:
                                description: 'Arguments to the entrypoint. The container image''s CMD is used if this is not provided. Variable references $(VAR_NAME) are expanded using the container''s environment. If a variable cannot be resolved, the reference in the input string will be unchanged. Double $$ are reduced to a single $, which allows for escaping the $(VAR_NAME) syntax: i.e. "$$(VAR_NAME)" will produce the string literal "$(VAR_NAME)". Escaped references will never be expanded, regardless of whether the variable exists or not. Cannot be updated. More info: https://kubernetes.io/docs/tasks/inject-data-application/define-command-argument-container/#running-a-command-in-a-shell'
                                items:
                                  type: string
                                type: array
                              command:
                                description: 'Entrypoint array. Not executed within a shell. The container image''s ENTRYPOINT is used if this is not provided. Variable references $(VAR_NAME) are expanded using the container''s environment. If a variable cannot be resolved, the reference in the input string will be unchanged. Double $$ are reduced to a single $, which allows for escaping the $(VAR_NAME) syntax: i.e. "$$(VAR_NAME)" will produce the string literal "$(VAR_NAME)". Escaped references will never be expanded, regardless of whether the variable exists or not. Cannot be updated. More info: https://kubernetes.io/docs/tasks/inject-data-application/define-command-argument-container/#running-a-command-in-a-shell'
                                items:
                                  type: string
                                type: array
                              env:
                                description: List of environment variables to set in the container. Cannot be updated.
                                items:
                                  description: EnvVar represents an environment variable present in a Container.
                                  properties:
                                    name:
                                      description: Name of the environment variable. May consist of any printable ASCII characters except '='.
                                      type: string
                                    value:
                                      description: 'Variable references $(VAR_NAME) are expanded using the previously defined environment variables in the container and any service environment variables. If a variable cannot be resolved, the reference in the input string will be unchanged. Double $$ are reduced to a single $, which allows for escaping the $(VAR_NAME) syntax: i.e. "$$(VAR_NAME)" will produce the string literal "$(VAR_NAME)". Escaped references will never be expanded, regardless of whether the variable exists or not. Defaults to "".'
                                      type: string
                                    valueFrom:
                                      description: Source for the environment variable's value. Cannot be used if value is not empty.
                                      properties:
                                        configMapKeyRef:
                                          description: Selects a key of a ConfigMap.
                                          properties:
                                            key:
                                              description: The key to select.
                                              type: string
                                            name:
                                              description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                              type: string
                                            optional:
                                              description: Specify whether the ConfigMap or its key must be defined
                                              type: boolean
                                          required:
                                          - key
                                          - name
                                          type: object
                                        fieldRef:
                                          description: 'Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels[''<KEY>'']`, `metadata.annotations[''<KEY>'']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs.'
                                          properties:
                                            apiVersion:
                                              description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                              type: string
                                            fieldPath:
                                              description: Path of the field to select in the specified API version.
                                              type: string
                                          required:
                                          - fieldPath
                                          type: object
                                        fileKeyRef:
                                          description: FileKeyRef selects a key of the env file. Requires the EnvFiles feature gate to be enabled.
                                          properties:
                                            key:
                                              description: The key within the env file. An invalid key will prevent the pod from starting. The keys defined within a source may consist of any printable ASCII characters except '='. During Alpha stage of the EnvFiles feature gate, the key size is limited to 128 characters.
                                              type: string
                                            optional:
                                              description: |-
                                                Specify whether the file or its key must be defined. If the file or key does not exist, then the env var is not published. If optional is set to true and the specified key does not exist, the environment variable will not be set in the Pod's containers.

                                                If optional is set to false and the specified key does not exist, an error will be returned during Pod creation.
                                              type: boolean
                                            path:
                                              description: The path within the volume from which to select the file. Must be relative and may not contain the '..' path or start with '..'.
                                              type: string
                                            volumeName:
                                              description: The name of the volume mount containing the env file.
                                              type: string
                                          required:
                                          - key
                                          - path
                                          - volumeName
                                          type: object
                                        resourceFieldRef:
                                          description: 'Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported.'
                                          properties:
                                            containerName:
                                              description: 'Container name: required for volumes, optional for env vars'
                                              type: string
                                            divisor:
                                              description: Specifies the output format of the exposed resources, defaults to "1"
                                              maximum: 2147483647.0
                                              minimum: -2147483648.0
                                              nullable: true
                                              x-kubernetes-int-or-string: true
                                            resource:
                                              description: 'Required: resource to select'
                                              type: string
                                          required:
                                          - resource
                                          type: object
                                        secretKeyRef:
                                          description: Selects a key of a secret in the pod's namespace
                                          properties:
                                            key:
                                              description: The key of the secret to select from.  Must be a valid secret key.
                                              type: string
                                            name:
                                              description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                              type: string
                                            optional:
                                              description: Specify whether the Secret or its key must be defined
                                              type: boolean
                                          required:
                                          - key
                                          - name
                                          type: object
                                      type: object
                                  required:
                                  - name
                                  type: object
                                type: array
                              envFrom:
                                description: List of sources to populate environment variables in the container. The keys defined within a source may consist of any printable ASCII characters except '='. When a key exists in multiple sources, the value associated with the last source will take precedence. Values defined by an Env with a duplicate key will take precedence. Cannot be updated.
                                items:
                                  description: EnvFromSource represents the source of a set of ConfigMaps or Secrets
                                  properties:
                                    configMapRef:
                                      description: The ConfigMap to select from
                                      properties:
                                        name:
                                          description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                          type: string
                                        optional:
                                          description: Specify whether the ConfigMap must be defined
                                          type: boolean
                                      required:
                                      - name
                                      type: object
                                    prefix:
                                      description: Optional text to prepend to the name of each environment variable. May consist of any printable ASCII characters except '='.
                                      type: string
                                    secretRef:
                                      description: The Secret to select from
                                      properties:
                                        name:
                                          description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                          type: string
                                        optional:
                                          description: Specify whether the Secret must be defined
                                          type: boolean
                                      required:
                                      - name
                                      type: object
                                  type: object
                                type: array
                              image:
                                description: 'Container image name. More info: https://kubernetes.io/docs/concepts/containers/images This field is optional to allow higher level config management to default or override container images in workload controllers like Deployments and StatefulSets.'
                                type: string
                              imagePullPolicy:
                                description: 'Image pull policy. One of Always, Never, IfNotPresent. Defaults to Always if :latest tag is specified, or IfNotPresent otherwise. Cannot be updated. More info: https://kubernetes.io/docs/concepts/containers/images#updating-images'
                                type: string
                              lifecycle:
                                description: Actions that the management system should take in response to container lifecycle events. Cannot be updated.
                                properties:
                                  postStart:
                                    description: 'PostStart is called immediately after a container is created. If the handler fails, the container is terminated and restarted according to its restart policy. Other management of the container blocks until the hook completes. More info: https://kubernetes.io/docs/concepts/containers/container-lifecycle-hooks/#container-hooks'
                                    properties:
                                      exec:
                                        description: Exec specifies a command to execute in the container.
                                        properties:
                                          command:
                                            description: Command is the command line to execute inside the container, the working directory for the command  is root ('/') in the container's filesystem. The command is simply exec'd, it is not run inside a shell, so traditional shell instructions ('|', etc) won't work. To use a shell, you need to explicitly call out to that shell. Exit status of 0 is treated as live/healthy and non-zero is unhealthy.
                                            items:
                                              type: string
                                            type: array
                                        type: object
                                      httpGet:
                                        description: HTTPGet specifies an HTTP GET request to perform.
                                        properties:
                                          host:
                                            description: Host name to connect to, defaults to the pod IP. You probably want to set "Host" in httpHeaders instead.
                                            type: string
                                          httpHeaders:
                                            description: Custom headers to set in the request. HTTP allows repeated headers.
                                            items:
                                              description: HTTPHeader describes a custom header to be used in HTTP probes
                                              properties:
                                                name:
                                                  description: The header field name. This will be canonicalized upon output, so case-variant names will be understood as the same header.
                                                  type: string
                                                value:
                                                  description: The header field value
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            type: array
                                          path:
                                            description: Path to access on the HTTP server.
                                            type: string
                                          port:
                                            description: Name or number of the port to access on the container. Number must be in the range 1 to 65535. Name must be an IANA_SVC_NAME.
                                            maximum: 2147483647.0
                                            minimum: -2147483648.0
                                            x-kubernetes-int-or-string: true
                                          scheme:
                                            description: Scheme to use for connecting to the host. Defaults to HTTP.
                                            type: string
                                        required:
                                        - port
                                        type: object
                                      sleep:
                                        description: Sleep represents a duration that the container should sleep.
                                        properties:
                                          seconds:
                                            description: Seconds is the number of seconds to sleep.
                                            format: int64
                                            type: integer
                                        required:
                                        - seconds
                                        type: object
                                      tcpSocket:
                                        description: Deprecated. TCPSocket is NOT supported as a LifecycleHandler and kept for backward compatibility. There is no validation of this field and lifecycle hooks will fail at runtime when it is specified.
                                        properties:
                                          host:
                                            description: 'Optional: Host name to connect to, defaults to the pod IP.'
                                            type: string
                                          port:
                                            description: Number or name of the port to access on the container. Number must be in the range 1 to 65535. Name must be an IANA_SVC_NAME.
                                            maximum: 2147483647.0
                                            minimum: -2147483648.0
                                            x-kubernetes-int-or-string: true
                                        required:
                                        - port
                                        type: object
                                    type: object
                                  preStop:
                                    description: 'PreStop is called immediately before a container is terminated due to an API request or management event such as liveness/startup probe failure, preemption, resource contention, etc. The handler is not called if the container crashes or exits. The Pod''s termination grace period countdown begins before the PreStop hook is executed. Regardless of the outcome of the handler, the container will eventually terminate within the Pod''s termination grace period (unless delayed by finalizers). Other management of the container blocks until the hook completes or until the termination grace period is reached. More info: https://kubernetes.io/docs/concepts/containers/container-lifecycle-hooks/#container-hooks'
                                    properties:
                                      exec:
                                        description: Exec specifies a command to execute in the container.
                                        properties:
                                          command:
                                            description: Command is the command line to execute inside the container, the working directory for the command  is root ('/') in the container's filesystem. The command is simply exec'd, it is not run inside a shell, so traditional shell instructions ('|', etc) won't work. To use a shell, you need to explicitly call out to that shell. Exit status of 0 is treated as live/healthy and non-zero is unhealthy.
                                            items:
                                              type: string
                                            type: array
                                        type: object
                                      httpGet:
                                        description: HTTPGet specifies an HTTP GET request to perform.
                                        properties:
                                          host:
                                            description: Host name to connect to, defaults to the pod IP. You probably want to set "Host" in httpHeaders instead.
                                            type: string
                                          httpHeaders:
                                            description: Custom headers to set in the request. HTTP allows repeated headers.
                                            items:
                                              description: HTTPHeader describes a custom header to be used in HTTP probes
                                              properties:
                                                name:
                                                  description: The header field name. This will be canonicalized upon output, so case-variant names will be understood as the same header.
                                                  type: string
                                                value:
                                                  description: The header field value
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            type: array
                                          path:
                                            description: Path to access on the HTTP server.
                                            type: string
                                          port:
                                            description: Name or number of the port to access on the container. Number must be in the range 1 to 65535. Name must be an IANA_SVC_NAME.
                                            maximum: 2147483647.0
                                            minimum: -2147483648.0
                                            x-kubernetes-int-or-string: true
                                          scheme:
                                            description: Scheme to use for connecting to the host. Defaults to HTTP.
                                            type: string
                                        required:
                                        - port
                                        type: object
                                      sleep:
                                        description: Sleep represents a duration that the container should sleep.
                                        properties:
                                          seconds:
                                            description: Seconds is the number of seconds to sleep.
                                            format: int64
                                            type: integer
                                        required:
                                        - seconds
                                        type: object
                                      tcpSocket:
                                        description: Deprecated. TCPSocket is NOT supported as a LifecycleHandler and kept for backward compatibility. There is no validation of this field and lifecycle hooks will fail at runtime when it is specified.
                                        properties:
                                          host:
                                            description: 'Optional: Host name to connect to, defaults to the pod IP.'
                                            type: string
                                          port:
                                            description: Number or name of the port to access on the container. Number must be in the range 1 to 65535. Name must be an IANA_SVC_NAME.
                                            maximum: 2147483647.0
                                            minimum: -2147483648.0
                                            x-kubernetes-int-or-string: true
                                        required:
                                        - port
                                        type: object
                                    type: object
                                  stopSignal:
                                    description: StopSignal defines which signal will be sent to a container when it is being stopped. If not specified, the default is defined by the container runtime in use. StopSignal can only be set for Pods with a non-empty .spec.os.name
                                    type: string
                                type: object
                              livenessProbe:
                                description: 'Periodic probe of container liveness. Container will be restarted if the probe fails. Cannot be updated. More info: https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle#container-probes'
                                properties:
                                  exec:
                                    description: Exec specifies a command to execute in the container.
                                    properties:
                                      command:
                                        description: Command is the command line to execute inside the container, the working directory for the command  is root ('/') in the container's filesystem. The command is simply exec'd, it is not run inside a shell, so traditional shell instructions ('|', etc) won't work. To use a shell, you need to explicitly call out to that shell. Exit status of 0 is treated as live/healthy and non-zero is unhealthy.
                                        items:
                                          type: string
                                        type: array
                                    type: object
                                  failureThreshold:
                                    description: Minimum consecutive failures for the probe to be considered failed after having succeeded. Defaults to 3. Minimum value is 1.
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  grpc:
                                    description: GRPC specifies a GRPC HealthCheckRequest.
                                    properties:
                                      port:
                                        description: Port number of the gRPC service. Number must be in the range 1 to 65535.
                                        format: int32
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        type: integer
                                      service:
                                        description: |-
                                          Service is the name of the service to place in the gRPC HealthCheckRequest (see https://github.com/grpc/grpc/blob/master/doc/health-checking.md).

                                          If this is not specified, the default behavior is defined by gRPC.
                                        type: string
                                    required:
                                    - port
                                    type: object
                                  httpGet:
                                    description: HTTPGet specifies an HTTP GET request to perform.
                                    properties:
                                      host:
                                        description: Host name to connect to, defaults to the pod IP. You probably want to set "Host" in httpHeaders instead.
                                        type: string
                                      httpHeaders:
                                        description: Custom headers to set in the request. HTTP allows repeated headers.
                                        items:
                                          description: HTTPHeader describes a custom header to be used in HTTP probes
                                          properties:
                                            name:
                                              description: The header field name. This will be canonicalized upon output, so case-variant names will be understood as the same header.
                                              type: string
                                            value:
                                              description: The header field value
                                              type: string
                                          required:
                                          - name
                                          - value
                                          type: object
                                        type: array
                                      path:
                                        description: Path to access on the HTTP server.
                                        type: string
                                      port:
                                        description: Name or number of the port to access on the container. Number must be in the range 1 to 65535. Name must be an IANA_SVC_NAME.
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        x-kubernetes-int-or-string: true
                                      scheme:
                                        description: Scheme to use for connecting to the host. Defaults to HTTP.
                                        type: string
                                    required:
                                    - port
                                    type: object
                                  initialDelaySeconds:
                                    description: 'Number of seconds after the container has started before liveness probes are initiated. More info: https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle#container-probes'
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  periodSeconds:
                                    description: How often (in seconds) to perform the probe. Default to 10 seconds. Minimum value is 1.
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  successThreshold:
                                    description: Minimum consecutive successes for the probe to be considered successful after having failed. Defaults to 1. Must be 1 for liveness and startup. Minimum value is 1.
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  tcpSocket:
                                    description: TCPSocket specifies a connection to a TCP port.
                                    properties:
                                      host:
                                        description: 'Optional: Host name to connect to, defaults to the pod IP.'
                                        type: string
                                      port:
                                        description: Number or name of the port to access on the container. Number must be in the range 1 to 65535. Name must be an IANA_SVC_NAME.
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        x-kubernetes-int-or-string: true
                                    required:
                                    - port
                                    type: object
                                  terminationGracePeriodSeconds:
                                    description: Optional duration in seconds the pod needs to terminate gracefully upon probe failure. The grace period is the duration in seconds after the processes running in the pod are sent a termination signal and the time when the processes are forcibly halted with a kill signal. Set this value longer than the expected cleanup time for your process. If this value is nil, the pod's terminationGracePeriodSeconds will be used. Otherwise, this value overrides the value provided by the pod spec. Value must be non-negative integer. The value zero indicates stop immediately via the kill signal (no opportunity to shut down). This is a beta field and requires enabling ProbeTerminationGracePeriod feature gate. Minimum value is 1. spec.terminationGracePeriodSeconds is used if unset.
                                    format: int64
                                    type: integer
                                  timeoutSeconds:
                                    description: 'Number of seconds after which the probe times out. Defaults to 1 second. Minimum value is 1. More info: https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle#container-probes'
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                type: object
                              name:
                                description: Name of the container specified as a DNS_LABEL. Each container in a pod must have a unique name (DNS_LABEL). Cannot be updated.
                                type: string
                              ports:
                                description: List of ports to expose from the container. Not specifying a port here DOES NOT prevent that port from being exposed. Any port which is listening on the default "0.0.0.0" address inside a container will be accessible from the network. Modifying this array with strategic merge patch may corrupt the data. For more information See https://github.com/kubernetes/kubernetes/issues/108255. Cannot be updated.
                                items:
                                  description: ContainerPort represents a network port in a single container.
                                  properties:
                                    containerPort:
                                      description: Number of port to expose on the pod's IP address. This must be a valid port number, 0 < x < 65536.
                                      format: int32
                                      maximum: 2147483647.0
                                      minimum: -2147483648.0
                                      type: integer
                                    hostIP:
                                      description: What host IP to bind the external port to.
                                      type: string
                                    hostPort:
                                      description: Number of port to expose on the host. If specified, this must be a valid port number, 0 < x < 65536. If HostNetwork is specified, this must match ContainerPort. Most containers do not need this.
                                      format: int32
                                      maximum: 2147483647.0
                                      minimum: -2147483648.0
                                      type: integer
                                    name:
                                      description: If specified, this must be an IANA_SVC_NAME and unique within the pod. Each named port in a pod must have a unique name. Name for the port that can be referred to by services.
                                      type: string
                                    protocol:
                                      description: Protocol for port. Must be UDP, TCP, or SCTP. Defaults to "TCP".
                                      type: string
                                  required:
                                  - containerPort
                                  type: object
                                type: array
                              readinessProbe:
                                description: 'Periodic probe of container service readiness. Container will be removed from service endpoints if the probe fails. Cannot be updated. More info: https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle#container-probes'
                                properties:
                                  exec:
                                    description: Exec specifies a command to execute in the container.
                                    properties:
                                      command:
                                        description: Command is the command line to execute inside the container, the working directory for the command  is root ('/') in the container's filesystem. The command is simply exec'd, it is not run inside a shell, so traditional shell instructions ('|', etc) won't work. To use a shell, you need to explicitly call out to that shell. Exit status of 0 is treated as live/healthy and non-zero is unhealthy.
                                        items:
                                          type: string
                                        type: array
                                    type: object
                                  failureThreshold:
                                    description: Minimum consecutive failures for the probe to be considered failed after having succeeded. Defaults to 3. Minimum value is 1.
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  grpc:
                                    description: GRPC specifies a GRPC HealthCheckRequest.
                                    properties:
                                      port:
                                        description: Port number of the gRPC service. Number must be in the range 1 to 65535.
                                        format: int32
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        type: integer
                                      service:
                                        description: |-
                                          Service is the name of the service to place in the gRPC HealthCheckRequest (see https://github.com/grpc/grpc/blob/master/doc/health-checking.md).

                                          If this is not specified, the default behavior is defined by gRPC.
                                        type: string
                                    required:
                                    - port
                                    type: object
                                  httpGet:
                                    description: HTTPGet specifies an HTTP GET request to perform.
                                    properties:
                                      host:
                                        description: Host name to connect to, defaults to the pod IP. You probably want to set "Host" in httpHeaders instead.
                                        type: string
                                      httpHeaders:
                                        description: Custom headers to set in the request. HTTP allows repeated headers.
                                        items:
                                          description: HTTPHeader describes a custom header to be used in HTTP probes
                                          properties:
                                            name:
                                              description: The header field name. This will be canonicalized upon output, so case-variant names will be understood as the same header.
                                              type: string
                                            value:
                                              description: The header field value
                                              type: string
                                          required:
                                          - name
                                          - value
                                          type: object
                                        type: array
                                      path:
                                        description: Path to access on the HTTP server.
                                        type: string
                                      port:
                                        description: Name or number of the port to access on the container. Number must be in the range 1 to 65535. Name must be an IANA_SVC_NAME.
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        x-kubernetes-int-or-string: true
                                      scheme:
                                        description: Scheme to use for connecting to the host. Defaults to HTTP.
                                        type: string
                                    required:
                                    - port
                                    type: object
                                  initialDelaySeconds:
                                    description: 'Number of seconds after the container has started before liveness probes are initiated. More info: https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle#container-probes'
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  periodSeconds:
                                    description: How often (in seconds) to perform the probe. Default to 10 seconds. Minimum value is 1.
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  successThreshold:
                                    description: Minimum consecutive successes for the probe to be considered successful after having failed. Defaults to 1. Must be 1 for liveness and startup. Minimum value is 1.
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  tcpSocket:
                                    description: TCPSocket specifies a connection to a TCP port.
                                    properties:
                                      host:
                                        description: 'Optional: Host name to connect to, defaults to the pod IP.'
                                        type: string
                                      port:
                                        description: Number or name of the port to access on the container. Number must be in the range 1 to 65535. Name must be an IANA_SVC_NAME.
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        x-kubernetes-int-or-string: true
                                    required:
                                    - port
                                    type: object
                                  terminationGracePeriodSeconds:
                                    description: Optional duration in seconds the pod needs to terminate gracefully upon probe failure. The grace period is the duration in seconds after the processes running in the pod are sent a termination signal and the time when the processes are forcibly halted with a kill signal. Set this value longer than the expected cleanup time for your process. If this value is nil, the pod's terminationGracePeriodSeconds will be used. Otherwise, this value overrides the value provided by the pod spec. Value must be non-negative integer. The value zero indicates stop immediately via the kill signal (no opportunity to shut down). This is a beta field and requires enabling ProbeTerminationGracePeriod feature gate. Minimum value is 1. spec.terminationGracePeriodSeconds is used if unset.
                                    format: int64
                                    type: integer
                                  timeoutSeconds:
                                    description: 'Number of seconds after which the probe times out. Defaults to 1 second. Minimum value is 1. More info: https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle#container-probes'
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                type: object
                              resizePolicy:
                                description: Resources resize policy for the container.
                                items:
                                  description: ContainerResizePolicy represents resource resize policy for the container.
                                  properties:
                                    resourceName:
                                      description: 'Name of the resource to which this resource resize policy applies. Supported values: cpu, memory.'
                                      type: string
                                    restartPolicy:
                                      description: Restart policy to apply when specified resource is resized. If not specified, it defaults to NotRequired.
                                      type: string
                                  required:
                                  - resourceName
                                  - restartPolicy
                                  type: object
                                type: array
                              resources:
                                description: 'Compute Resources required by this container. Cannot be updated. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                                properties:
                                  claims:
                                    description: |-
                                      Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                                      This field depends on the DynamicResourceAllocation feature gate.

                                      This field is immutable. It can only be set for containers.
                                    items:
                                      description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                                      properties:
                                        name:
                                          description: Name must match the name of one entry in pod.spec.resourceClaims of the Pod where this field is used. It makes that resource available inside a container.
                                          type: string
                                        request:
                                          description: Request is the name chosen for a request in the referenced claim. If empty, everything from the claim is made available, otherwise only the result of this request.
                                          type: string
                                      required:
                                      - name
                                      type: object
                                    type: array
                                  limits:
                                    additionalProperties:
                                      description: A number with a unit, such as `500m` or `4Gi`.
                                      maxLength: 32
                                      minimum: 0.0
                                      pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$
                                      x-kubernetes-int-or-string: true
                                    description: 'Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                                    maxProperties: 16
                                    type: object
                                  requests:
                                    additionalProperties:
                                      description: A number with a unit, such as `500m` or `4Gi`.
                                      maxLength: 32
                                      minimum: 0.0
                                      pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$
                                      x-kubernetes-int-or-string: true
                                    description: 'Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/'
                                    maxProperties: 16
                                    type: object
                                type: object
                                x-kubernetes-validations:
                                - message: A request can't be above its limit. Lower the request, or raise the limit.
                                  rule: '!has(self.requests) || !has(self.limits) || self.requests.all(key, !(key in self.limits) || (type(self.requests[key]) == int && type(self.limits[key]) == int ? self.requests[key] <= self.limits[key] : quantity(string(self.requests[key])).compareTo(quantity(string(self.limits[key]))) <= 0))'
                              restartPolicy:
                                description: 'RestartPolicy defines the restart behavior of individual containers in a pod. This overrides the pod-level restart policy. When this field is not specified, the restart behavior is defined by the Pod''s restart policy and the container type. Additionally, setting the RestartPolicy as "Always" for the init container will have the following effect: this init container will be continually restarted on exit until all regular containers have terminated. Once all regular containers have completed, all init containers with restartPolicy "Always" will be shut down. This lifecycle differs from normal init containers and is often referred to as a "sidecar" container. Although this init container still starts in the init container sequence, it does not wait for the container to complete before proceeding to the next init container. Instead, the next init container starts immediately after this init container is started, or after any startupProbe has successfully completed.'
                                type: string
                              restartPolicyRules:
                                description: 'Represents a list of rules to be checked to determine if the container should be restarted on exit. The rules are evaluated in order. Once a rule matches a container exit condition, the remaining rules are ignored. If no rule matches the container exit condition, the Container-level restart policy determines the whether the container is restarted or not. Constraints on the rules: - At most 20 rules are allowed. - Rules can have the same action. - Identical rules are not forbidden in validations. When rules are specified, container MUST set RestartPolicy explicitly even it if matches the Pod''s RestartPolicy.'
                                items:
                                  description: ContainerRestartRule describes how a container exit is handled.
                                  properties:
                                    action:
                                      description: Specifies the action taken on a container exit if the requirements are satisfied. The only possible value is "Restart" to restart the container.
                                      type: string
                                    exitCodes:
                                      description: Represents the exit codes to check on container exits.
                                      properties:
                                        operator:
                                          description: |-
                                            Represents the relationship between the container exit code(s) and the specified values. Possible values are: - In: the requirement is satisfied if the container exit code is in the
                                              set of specified values.
                                            - NotIn: the requirement is satisfied if the container exit code is
                                              not in the set of specified values.
                                          type: string
                                        values:
                                          description: Specifies the set of values to check for container exit codes. At most 255 elements are allowed.
                                          items:
                                            format: int32
                                            maximum: 2147483647.0
                                            minimum: -2147483648.0
                                            type: integer
                                          type: array
                                      required:
                                      - operator
                                      type: object
                                  required:
                                  - action
                                  type: object
                                type: array
                              securityContext:
                                description: 'SecurityContext defines the security options the container should be run with. If set, the fields of SecurityContext override the equivalent fields of PodSecurityContext. More info: https://kubernetes.io/docs/tasks/configure-pod-container/security-context/'
                                properties:
                                  allowPrivilegeEscalation:
                                    description: 'AllowPrivilegeEscalation controls whether a process can gain more privileges than its parent process. This bool directly controls if the no_new_privs flag will be set on the container process. AllowPrivilegeEscalation is true always when the container is: 1) run as Privileged 2) has CAP_SYS_ADMIN Note that this field cannot be set when spec.os.name is windows.'
                                    type: boolean
                                  appArmorProfile:
                                    description: appArmorProfile is the AppArmor options to use by this container. If set, this profile overrides the pod's appArmorProfile. Note that this field cannot be set when spec.os.name is windows.
                                    properties:
                                      localhostProfile:
                                        description: localhostProfile indicates a profile loaded on the node that should be used. The profile must be preconfigured on the node to work. Must match the loaded name of the profile. Must be set if and only if type is "Localhost".
                                        type: string
                                      type:
                                        description: |-
                                          type indicates which kind of AppArmor profile will be applied. Valid options are:
                                            Localhost - a profile pre-loaded on the node.
                                            RuntimeDefault - the container runtime's default profile.
                                            Unconfined - no AppArmor enforcement.
                                        type: string
                                    required:
                                    - type
                                    type: object
                                  capabilities:
                                    description: The capabilities to add/drop when running containers. Defaults to the default set of capabilities granted by the container runtime. Note that this field cannot be set when spec.os.name is windows.
                                    properties:
                                      add:
                                        description: Added capabilities
                                        items:
                                          type: string
                                        type: array
                                      drop:
                                        description: Removed capabilities
                                        items:
                                          type: string
                                        type: array
                                    type: object
                                  privileged:
                                    description: Run container in privileged mode. Processes in privileged containers are essentially equivalent to root on the host. Defaults to false. Note that this field cannot be set when spec.os.name is windows.
                                    type: boolean
                                  procMount:
                                    description: procMount denotes the type of proc mount to use for the containers. The default value is Default which uses the container runtime defaults for readonly paths and masked paths. This requires the ProcMountType feature flag to be enabled. Note that this field cannot be set when spec.os.name is windows.
                                    type: string
                                  readOnlyRootFilesystem:
                                    description: Whether this container has a read-only root filesystem. Default is false. Note that this field cannot be set when spec.os.name is windows.
                                    type: boolean
                                  runAsGroup:
                                    description: The GID to run the entrypoint of the container process. Uses runtime default if unset. May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is windows.
                                    format: int64
                                    type: integer
                                  runAsNonRoot:
                                    description: Indicates that the container must run as a non-root user. If true, the Kubelet will validate the image at runtime to ensure that it does not run as UID 0 (root) and fail to start the container if it does. If unset or false, no such validation will be performed. May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                                    type: boolean
                                  runAsUser:
                                    description: The UID to run the entrypoint of the container process. Defaults to user specified in image metadata if unspecified. May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is windows.
                                    format: int64
                                    type: integer
                                  seLinuxOptions:
                                    description: The SELinux context to be applied to the container. If unspecified, the container runtime will allocate a random SELinux context for each container.  May also be set in PodSecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is windows.
                                    properties:
                                      level:
                                        description: Level is SELinux level label that applies to the container.
                                        type: string
                                      role:
                                        description: Role is a SELinux role label that applies to the container.
                                        type: string
                                      type:
                                        description: Type is a SELinux type label that applies to the container.
                                        type: string
                                      user:
                                        description: User is a SELinux user label that applies to the container.
                                        type: string
                                    type: object
                                  seccompProfile:
                                    description: The seccomp options to use by this container. If seccomp options are provided at both the pod & container level, the container options override the pod options. Note that this field cannot be set when spec.os.name is windows.
                                    properties:
                                      localhostProfile:
                                        description: localhostProfile indicates a profile defined in a file on the node should be used. The profile must be preconfigured on the node to work. Must be a descending path, relative to the kubelet's configured seccomp profile location. Must be set if type is "Localhost". Must NOT be set for any other type.
                                        type: string
                                      type:
                                        description: |-
                                          type indicates which kind of seccomp profile will be applied. Valid options are:

                                          Localhost - a profile defined in a file on the node should be used. RuntimeDefault - the container runtime default profile should be used. Unconfined - no profile should be applied.
                                        type: string
                                    required:
                                    - type
                                    type: object
                                  windowsOptions:
                                    description: The Windows specific settings applied to all containers. If unspecified, the options from the PodSecurityContext will be used. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is linux.
                                    properties:
                                      gmsaCredentialSpec:
                                        description: GMSACredentialSpec is where the GMSA admission webhook (https://github.com/kubernetes-sigs/windows-gmsa) inlines the contents of the GMSA credential spec named by the GMSACredentialSpecName field.
                                        type: string
                                      gmsaCredentialSpecName:
                                        description: GMSACredentialSpecName is the name of the GMSA credential spec to use.
                                        type: string
                                      hostProcess:
                                        description: HostProcess determines if a container should be run as a 'Host Process' container. All of a Pod's containers must have the same effective HostProcess value (it is not allowed to have a mix of HostProcess containers and non-HostProcess containers). In addition, if HostProcess is true then HostNetwork must also be set to true.
                                        type: boolean
                                      runAsUserName:
                                        description: The UserName in Windows to run the entrypoint of the container process. Defaults to the user specified in image metadata if unspecified. May also be set in PodSecurityContext. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                                        type: string
                                    type: object
                                type: object
                              startupProbe:
                                description: 'StartupProbe indicates that the Pod has successfully initialized. If specified, no other probes are executed until this completes successfully. If this probe fails, the Pod will be restarted, just as if the livenessProbe failed. This can be used to provide different probe parameters at the beginning of a Pod''s lifecycle, when it might take a long time to load data or warm a cache, than during steady-state operation. This cannot be updated. More info: https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle#container-probes'
                                properties:
                                  exec:
                                    description: Exec specifies a command to execute in the container.
                                    properties:
                                      command:
                                        description: Command is the command line to execute inside the container, the working directory for the command  is root ('/') in the container's filesystem. The command is simply exec'd, it is not run inside a shell, so traditional shell instructions ('|', etc) won't work. To use a shell, you need to explicitly call out to that shell. Exit status of 0 is treated as live/healthy and non-zero is unhealthy.
                                        items:
                                          type: string
                                        type: array
                                    type: object
                                  failureThreshold:
                                    description: Minimum consecutive failures for the probe to be considered failed after having succeeded. Defaults to 3. Minimum value is 1.
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  grpc:
                                    description: GRPC specifies a GRPC HealthCheckRequest.
                                    properties:
                                      port:
                                        description: Port number of the gRPC service. Number must be in the range 1 to 65535.
                                        format: int32
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        type: integer
                                      service:
                                        description: |-
                                          Service is the name of the service to place in the gRPC HealthCheckRequest (see https://github.com/grpc/grpc/blob/master/doc/health-checking.md).

                                          If this is not specified, the default behavior is defined by gRPC.
                                        type: string
                                    required:
                                    - port
                                    type: object
                                  httpGet:
                                    description: HTTPGet specifies an HTTP GET request to perform.
                                    properties:
                                      host:
                                        description: Host name to connect to, defaults to the pod IP. You probably want to set "Host" in httpHeaders instead.
                                        type: string
                                      httpHeaders:
                                        description: Custom headers to set in the request. HTTP allows repeated headers.
                                        items:
                                          description: HTTPHeader describes a custom header to be used in HTTP probes
                                          properties:
                                            name:
                                              description: The header field name. This will be canonicalized upon output, so case-variant names will be understood as the same header.
                                              type: string
                                            value:
                                              description: The header field value
                                              type: string
                                          required:
                                          - name
                                          - value
                                          type: object
                                        type: array
                                      path:
                                        description: Path to access on the HTTP server.
                                        type: string
                                      port:
                                        description: Name or number of the port to access on the container. Number must be in the range 1 to 65535. Name must be an IANA_SVC_NAME.
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        x-kubernetes-int-or-string: true
                                      scheme:
                                        description: Scheme to use for connecting to the host. Defaults to HTTP.
                                        type: string
                                    required:
                                    - port
                                    type: object
                                  initialDelaySeconds:
                                    description: 'Number of seconds after the container has started before liveness probes are initiated. More info: https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle#container-probes'
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  periodSeconds:
                                    description: How often (in seconds) to perform the probe. Default to 10 seconds. Minimum value is 1.
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  successThreshold:
                                    description: Minimum consecutive successes for the probe to be considered successful after having failed. Defaults to 1. Must be 1 for liveness and startup. Minimum value is 1.
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  tcpSocket:
                                    description: TCPSocket specifies a connection to a TCP port.
                                    properties:
                                      host:
                                        description: 'Optional: Host name to connect to, defaults to the pod IP.'
                                        type: string
                                      port:
                                        description: Number or name of the port to access on the container. Number must be in the range 1 to 65535. Name must be an IANA_SVC_NAME.
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        x-kubernetes-int-or-string: true
                                    required:
                                    - port
                                    type: object
                                  terminationGracePeriodSeconds:
                                    description: Optional duration in seconds the pod needs to terminate gracefully upon probe failure. The grace period is the duration in seconds after the processes running in the pod are sent a termination signal and the time when the processes are forcibly halted with a kill signal. Set this value longer than the expected cleanup time for your process. If this value is nil, the pod's terminationGracePeriodSeconds will be used. Otherwise, this value overrides the value provided by the pod spec. Value must be non-negative integer. The value zero indicates stop immediately via the kill signal (no opportunity to shut down). This is a beta field and requires enabling ProbeTerminationGracePeriod feature gate. Minimum value is 1. spec.terminationGracePeriodSeconds is used if unset.
                                    format: int64
                                    type: integer
                                  timeoutSeconds:
                                    description: 'Number of seconds after which the probe times out. Defaults to 1 second. Minimum value is 1. More info: https://kubernetes.io/docs/concepts/workloads/pods/pod-lifecycle#container-probes'
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                type: object
                              stdin:
                                description: Whether this container should allocate a buffer for stdin in the container runtime. If this is not set, reads from stdin in the container will always result in EOF. Default is false.
                                type: boolean
                              stdinOnce:
                                description: Whether the container runtime should close the stdin channel after it has been opened by a single attach. When stdin is true the stdin stream will remain open across multiple attach sessions. If stdinOnce is set to true, stdin is opened on container start, is empty until the first client attaches to stdin, and then remains open and accepts data until the client disconnects, at which time stdin is closed and remains closed until the container is restarted. If this flag is false, a container processes that reads from stdin will never receive an EOF. Default is false
                                type: boolean
                              terminationMessagePath:
                                description: 'Optional: Path at which the file to which the container''s termination message will be written is mounted into the container''s filesystem. Message written is intended to be brief final status, such as an assertion failure message. Will be truncated by the node if greater than 4096 bytes. The total message length across all containers will be limited to 12kb. Defaults to /dev/termination-log. Cannot be updated.'
                                type: string
                              terminationMessagePolicy:
                                description: Indicate how the termination message should be populated. File will use the contents of terminationMessagePath to populate the container status message on both success and failure. FallbackToLogsOnError will use the last chunk of container log output if the termination message file is empty and the container exited with an error. The log output is limited to 2048 bytes or 80 lines, whichever is smaller. Defaults to File. Cannot be updated.
                                type: string
                              tty:
                                description: Whether this container should allocate a TTY for itself, also requires 'stdin' to be true. Default is false.
                                type: boolean
                              volumeDevices:
                                description: volumeDevices is the list of block devices to be used by the container.
                                items:
                                  description: volumeDevice describes a mapping of a raw block device within a container.
                                  properties:
                                    devicePath:
                                      description: devicePath is the path inside of the container that the device will be mapped to.
                                      type: string
                                    name:
                                      description: name must match the name of a persistentVolumeClaim in the pod
                                      type: string
                                  required:
                                  - devicePath
                                  - name
                                  type: object
                                type: array
                              volumeMounts:
                                description: Pod volumes to mount into the container's filesystem. Cannot be updated.
                                items:
                                  description: VolumeMount describes a mounting of a Volume within a container.
                                  properties:
                                    mountPath:
                                      description: Path within the container at which the volume should be mounted.  Must not contain ':'.
                                      type: string
                                    mountPropagation:
                                      description: mountPropagation determines how mounts are propagated from the host to container and the other way around. When not set, MountPropagationNone is used. This field is beta in 1.10. When RecursiveReadOnly is set to IfPossible or to Enabled, MountPropagation must be None or unspecified (which defaults to None).
                                      type: string
                                    name:
                                      description: This must match the Name of a Volume.
                                      type: string
                                    readOnly:
                                      description: Mounted read-only if true, read-write otherwise (false or unspecified). Defaults to false.
                                      type: boolean
                                    recursiveReadOnly:
                                      description: |-
                                        RecursiveReadOnly specifies whether read-only mounts should be handled recursively.

                                        If ReadOnly is false, this field has no meaning and must be unspecified.

                                        If ReadOnly is true, and this field is set to Disabled, the mount is not made recursively read-only.  If this field is set to IfPossible, the mount is made recursively read-only, if it is supported by the container runtime.  If this field is set to Enabled, the mount is made recursively read-only if it is supported by the container runtime, otherwise the pod will not be started and an error will be generated to indicate the reason.

                                        If this field is set to IfPossible or Enabled, MountPropagation must be set to None (or be unspecified, which defaults to None).

                                        If this field is not specified, it is treated as an equivalent of Disabled.
                                      type: string
                                    subPath:
                                      description: Path within the volume from which the container's volume should be mounted. Defaults to "" (volume's root).
                                      type: string
                                    subPathExpr:
                                      description: Expanded path within the volume from which the container's volume should be mounted. Behaves similarly to SubPath but environment variable references $(VAR_NAME) are expanded using the container's environment. Defaults to "" (volume's root). SubPathExpr and SubPath are mutually exclusive.
                                      type: string
                                  required:
                                  - mountPath
                                  - name
                                  type: object
                                type: array
                              workingDir:
                                description: Container's working directory. If not specified, the container runtime's default will be used, which might be configured in the container image. Cannot be updated.
                                type: string
                            required:
                            - name
                            type: object
                          maxItems: 8
                          type: array
                          x-kubernetes-validations:
                          - message: The pods have containers of their own that are called certificate and chronik. Use another name.
                            rule: self.all(it, !(it.name in ['certificate', 'chronik']))
                        dnsConfig:
                          description: DNS servers, search domains and options of the pods, in addition to those of the policy.
                          nullable: true
                          properties:
                            nameservers:
                              description: A list of DNS name server IP addresses. This will be appended to the base nameservers generated from DNSPolicy. Duplicated nameservers will be removed.
                              items:
                                type: string
                              type: array
                            options:
                              description: A list of DNS resolver options. This will be merged with the base options generated from DNSPolicy. Duplicated entries will be removed. Resolution options given in Options will override those that appear in the base DNSPolicy.
                              items:
                                description: PodDNSConfigOption defines DNS resolver options of a pod.
                                properties:
                                  name:
                                    description: Name is this DNS resolver option's name. Required.
                                    type: string
                                  value:
                                    description: Value is this DNS resolver option's value.
                                    type: string
                                type: object
                              type: array
                            searches:
                              description: A list of DNS search domains for host-name lookup. This will be appended to the base search paths generated from DNSPolicy. Duplicated search paths will be removed.
                              items:
                                type: string
                              type: array
                          type: object
                        dnsPolicy:
                          description: How a pod resolves names.
                          enum:
                          - ClusterFirst
                          - ClusterFirstWithHostNet
                          - Default
                          - None
                          nullable: true
                          type: string
                        env:
                          description: Environment variables to add to the broker's container.
                          items:
                            description: EnvVar represents an environment variable present in a Container.
                            properties:
                              name:
                                description: Name of the environment variable. May consist of any printable ASCII characters except '='.
                                type: string
                              value:
                                description: 'Variable references $(VAR_NAME) are expanded using the previously defined environment variables in the container and any service environment variables. If a variable cannot be resolved, the reference in the input string will be unchanged. Double $$ are reduced to a single $, which allows for escaping the $(VAR_NAME) syntax: i.e. "$$(VAR_NAME)" will produce the string literal "$(VAR_NAME)". Escaped references will never be expanded, regardless of whether the variable exists or not. Defaults to "".'
                                type: string
                              valueFrom:
                                description: Source for the environment variable's value. Cannot be used if value is not empty.
                                properties:
                                  configMapKeyRef:
                                    description: Selects a key of a ConfigMap.
                                    properties:
                                      key:
                                        description: The key to select.
                                        type: string
                                      name:
                                        description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                        type: string
                                      optional:
                                        description: Specify whether the ConfigMap or its key must be defined
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                    type: object
                                  fieldRef:
                                    description: 'Selects a field of the pod: supports metadata.name, metadata.namespace, `metadata.labels[''<KEY>'']`, `metadata.annotations[''<KEY>'']`, spec.nodeName, spec.serviceAccountName, status.hostIP, status.podIP, status.podIPs.'
                                    properties:
                                      apiVersion:
                                        description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                        type: string
                                      fieldPath:
                                        description: Path of the field to select in the specified API version.
                                        type: string
                                    required:
                                    - fieldPath
                                    type: object
                                  fileKeyRef:
                                    description: FileKeyRef selects a key of the env file. Requires the EnvFiles feature gate to be enabled.
                                    properties:
                                      key:
                                        description: The key within the env file. An invalid key will prevent the pod from starting. The keys defined within a source may consist of any printable ASCII characters except '='. During Alpha stage of the EnvFiles feature gate, the key size is limited to 128 characters.
                                        type: string
                                      optional:
                                        description: |-
                                          Specify whether the file or its key must be defined. If the file or key does not exist, then the env var is not published. If optional is set to true and the specified key does not exist, the environment variable will not be set in the Pod's containers.

                                          If optional is set to false and the specified key does not exist, an error will be returned during Pod creation.
                                        type: boolean
                                      path:
                                        description: The path within the volume from which to select the file. Must be relative and may not contain the '..' path or start with '..'.
                                        type: string
                                      volumeName:
                                        description: The name of the volume mount containing the env file.
                                        type: string
                                    required:
                                    - key
                                    - path
                                    - volumeName
                                    type: object
                                  resourceFieldRef:
                                    description: 'Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, limits.ephemeral-storage, requests.cpu, requests.memory and requests.ephemeral-storage) are currently supported.'
                                    properties:
                                      containerName:
                                        description: 'Container name: required for volumes, optional for env vars'
                                        type: string
                                      divisor:
                                        description: Specifies the output format of the exposed resources, defaults to "1"
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        nullable: true
                                        x-kubernetes-int-or-string: true
                                      resource:
                                        description: 'Required: resource to select'
                                        type: string
                                    required:
                                    - resource
                                    type: object
                                  secretKeyRef:
                                    description: Selects a key of a secret in the pod's namespace
                                    properties:
                                      key:
                                        description: The key of the secret to select from.  Must be a valid secret key.
                                        type: string
                                      name:
                                        description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                        type: string
                                      optional:
                                        description: Specify whether the Secret or its key must be defined
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                    type: object
                                type: object
                            required:
                            - name
                            type: object
                          maxItems: 100
                          type: array
                          x-kubernetes-validations:
                          - message: The variable POD_NAME and those that start with CHRONIK_ are reserved for the operator. Use spec.config for settings of the brokers.
                            rule: self.all(it, !it.name.startsWith('CHRONIK_') && it.name != 'POD_NAME')
                        imagePullSecrets:
                          description: Names of the Secrets that are used to pull the image.
                          items:
                            type: string
                          maxItems: 16
                          type: array
                        labels:
                          additionalProperties:
                            maxLength: 63
                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                            type: string
                          description: Labels to add to the pods.
                          maxProperties: 50
                          type: object
                          x-kubernetes-validations:
                          - message: Labels that start with chronik.io/, app.kubernetes.io/ or apps.kubernetes.io/ are reserved for the operator. Use other names.
                            rule: self.all(key, !key.startsWith('chronik.io/') && !key.startsWith('app.kubernetes.io/') && !key.startsWith('apps.kubernetes.io/'))
                          - message: A key may have letters, digits, '-', '_' and '.', at most 63 characters, and a domain with '/' before it.
                            rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        nodeSelector:
                          additionalProperties:
                            maxLength: 63
                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                            type: string
                          description: Labels that a Kubernetes node must have to run the pods.
                          type: object
                        priorityClassName:
                          description: Name of the pods' priority class.
                          nullable: true
                          type: string
                        securityContext:
                          description: |-
                            Security context of the pods. It replaces the default, which is: no root, user, group and
                            `fsGroup` 65532, seccomp profile `RuntimeDefault`. On OpenShift the default leaves the ids to
                            the platform.
                          nullable: true
                          properties:
                            appArmorProfile:
                              description: appArmorProfile is the AppArmor options to use by the containers in this pod. Note that this field cannot be set when spec.os.name is windows.
                              properties:
                                localhostProfile:
                                  description: localhostProfile indicates a profile loaded on the node that should be used. The profile must be preconfigured on the node to work. Must match the loaded name of the profile. Must be set if and only if type is "Localhost".
                                  type: string
                                type:
                                  description: |-
                                    type indicates which kind of AppArmor profile will be applied. Valid options are:
                                      Localhost - a profile pre-loaded on the node.
                                      RuntimeDefault - the container runtime's default profile.
                                      Unconfined - no AppArmor enforcement.
                                  type: string
                              required:
                              - type
                              type: object
                            fsGroup:
                              description: |-
                                A special supplemental group that applies to all containers in a pod. Some volume types allow the Kubelet to change the ownership of that volume to be owned by the pod:

                                1. The owning GID will be the FSGroup 2. The setgid bit is set (new files created in the volume will be owned by FSGroup) 3. The permission bits are OR'd with rw-rw----

                                If unset, the Kubelet will not modify the ownership and permissions of any volume. Note that this field cannot be set when spec.os.name is windows.
                              format: int64
                              type: integer
                            fsGroupChangePolicy:
                              description: 'fsGroupChangePolicy defines behavior of changing ownership and permission of the volume before being exposed inside Pod. This field will only apply to volume types which support fsGroup based ownership(and permissions). It will have no effect on ephemeral volume types such as: secret, configmaps and emptydir. Valid values are "OnRootMismatch" and "Always". If not specified, "Always" is used. Note that this field cannot be set when spec.os.name is windows.'
                              type: string
                            runAsGroup:
                              description: The GID to run the entrypoint of the container process. Uses runtime default if unset. May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence for that container. Note that this field cannot be set when spec.os.name is windows.
                              format: int64
                              type: integer
                            runAsNonRoot:
                              description: Indicates that the container must run as a non-root user. If true, the Kubelet will validate the image at runtime to ensure that it does not run as UID 0 (root) and fail to start the container if it does. If unset or false, no such validation will be performed. May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                              type: boolean
                            runAsUser:
                              description: The UID to run the entrypoint of the container process. Defaults to user specified in image metadata if unspecified. May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence for that container. Note that this field cannot be set when spec.os.name is windows.
                              format: int64
                              type: integer
                            seLinuxChangePolicy:
                              description: |-
                                seLinuxChangePolicy defines how the container's SELinux label is applied to all volumes used by the Pod. It has no effect on nodes that do not support SELinux or to volumes does not support SELinux. Valid values are "MountOption" and "Recursive".

                                "Recursive" means relabeling of all files on all Pod volumes by the container runtime. This may be slow for large volumes, but allows mixing privileged and unprivileged Pods sharing the same volume on the same node.

                                "MountOption" mounts all eligible Pod volumes with `-o context` mount option. This requires all Pods that share the same volume to use the same SELinux label. It is not possible to share the same volume among privileged and unprivileged Pods. Eligible volumes are in-tree FibreChannel and iSCSI volumes, and all CSI volumes whose CSI driver announces SELinux support by setting spec.seLinuxMount: true in their CSIDriver instance. Other volumes are always re-labelled recursively. "MountOption" value is allowed only when SELinuxMount feature gate is enabled.

                                If not specified and SELinuxMount feature gate is enabled, "MountOption" is used. If not specified and SELinuxMount feature gate is disabled, "MountOption" is used for ReadWriteOncePod volumes and "Recursive" for all other volumes.

                                This field affects only Pods that have SELinux label set, either in PodSecurityContext or in SecurityContext of all containers.

                                All Pods that use the same volume should use the same seLinuxChangePolicy, otherwise some pods can get stuck in ContainerCreating state. Note that this field cannot be set when spec.os.name is windows.
                              type: string
                            seLinuxOptions:
                              description: The SELinux context to be applied to all containers. If unspecified, the container runtime will allocate a random SELinux context for each container.  May also be set in SecurityContext.  If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence for that container. Note that this field cannot be set when spec.os.name is windows.
                              properties:
                                level:
                                  description: Level is SELinux level label that applies to the container.
                                  type: string
                                role:
                                  description: Role is a SELinux role label that applies to the container.
                                  type: string
                                type:
                                  description: Type is a SELinux type label that applies to the container.
                                  type: string
                                user:
                                  description: User is a SELinux user label that applies to the container.
                                  type: string
                              type: object
                            seccompProfile:
                              description: The seccomp options to use by the containers in this pod. Note that this field cannot be set when spec.os.name is windows.
                              properties:
                                localhostProfile:
                                  description: localhostProfile indicates a profile defined in a file on the node should be used. The profile must be preconfigured on the node to work. Must be a descending path, relative to the kubelet's configured seccomp profile location. Must be set if type is "Localhost". Must NOT be set for any other type.
                                  type: string
                                type:
                                  description: |-
                                    type indicates which kind of seccomp profile will be applied. Valid options are:

                                    Localhost - a profile defined in a file on the node should be used. RuntimeDefault - the container runtime default profile should be used. Unconfined - no profile should be applied.
                                  type: string
                              required:
                              - type
                              type: object
                            supplementalGroups:
                              description: A list of groups applied to the first process run in each container, in addition to the container's primary GID and fsGroup (if specified).  If the SupplementalGroupsPolicy feature is enabled, the supplementalGroupsPolicy field determines whether these are in addition to or instead of any group memberships defined in the container image. If unspecified, no additional groups are added, though group memberships defined in the container image may still be used, depending on the supplementalGroupsPolicy field. Note that this field cannot be set when spec.os.name is windows.
                              items:
                                format: int64
                                type: integer
                              type: array
                            supplementalGroupsPolicy:
                              description: Defines how supplemental groups of the first container processes are calculated. Valid values are "Merge" and "Strict". If not specified, "Merge" is used. (Alpha) Using the field requires the SupplementalGroupsPolicy feature gate to be enabled and the container runtime must implement support for this feature. Note that this field cannot be set when spec.os.name is windows.
                              type: string
                            sysctls:
                              description: Sysctls hold a list of namespaced sysctls used for the pod. Pods with unsupported sysctls (by the container runtime) might fail to launch. Note that this field cannot be set when spec.os.name is windows.
                              items:
                                description: Sysctl defines a kernel parameter to be set
                                properties:
                                  name:
                                    description: Name of a property to set
                                    type: string
                                  value:
                                    description: Value of a property to set
                                    type: string
                                required:
                                - name
                                - value
                                type: object
                              type: array
                            windowsOptions:
                              description: The Windows specific settings applied to all containers. If unspecified, the options within a container's SecurityContext will be used. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence. Note that this field cannot be set when spec.os.name is linux.
                              properties:
                                gmsaCredentialSpec:
                                  description: GMSACredentialSpec is where the GMSA admission webhook (https://github.com/kubernetes-sigs/windows-gmsa) inlines the contents of the GMSA credential spec named by the GMSACredentialSpecName field.
                                  type: string
                                gmsaCredentialSpecName:
                                  description: GMSACredentialSpecName is the name of the GMSA credential spec to use.
                                  type: string
                                hostProcess:
                                  description: HostProcess determines if a container should be run as a 'Host Process' container. All of a Pod's containers must have the same effective HostProcess value (it is not allowed to have a mix of HostProcess containers and non-HostProcess containers). In addition, if HostProcess is true then HostNetwork must also be set to true.
                                  type: boolean
                                runAsUserName:
                                  description: The UserName in Windows to run the entrypoint of the container process. Defaults to the user specified in image metadata if unspecified. May also be set in PodSecurityContext. If set in both SecurityContext and PodSecurityContext, the value specified in SecurityContext takes precedence.
                                  type: string
                              type: object
                          type: object
                        terminationGracePeriodSeconds:
                          description: How many seconds a broker may take for a clean stop. Defaults to 60.
                          format: int64
                          maximum: 86400.0
                          minimum: 1.0
                          nullable: true
                          type: integer
                        tolerations:
                          description: Taints of Kubernetes nodes that the pods tolerate.
                          items:
                            description: The pod this Toleration is attached to tolerates any taint that matches the triple <key,value,effect> using the matching operator <operator>.
                            properties:
                              effect:
                                description: Effect indicates the taint effect to match. Empty means match all taint effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                                enum:
                                - ''
                                - NoExecute
                                - NoSchedule
                                - PreferNoSchedule
                                type: string
                              key:
                                description: Key is the taint key that the toleration applies to. Empty means match all taint keys. If the key is empty, operator must be Exists; this combination means to match all values and all keys.
                                type: string
                              operator:
                                description: Operator represents a key's relationship to the value. Valid operators are Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so that a pod can tolerate all taints of a particular category.
                                enum:
                                - ''
                                - Equal
                                - Exists
                                type: string
                              tolerationSeconds:
                                description: TolerationSeconds represents the period of time the toleration (which must be of effect NoExecute, otherwise this field is ignored) tolerates the taint. By default, it is not set, which means tolerate the taint forever (do not evict). Zero and negative values will be treated as 0 (evict immediately) by the system.
                                format: int64
                                type: integer
                              value:
                                description: Value is the taint value the toleration matches to. If the operator is Exists, the value should be empty, otherwise just a regular string.
                                type: string
                            type: object
                          maxItems: 50
                          type: array
                        topologyKey:
                          description: |-
                            Label of Kubernetes nodes in which pods of the same cluster should differ, if `affinity` has
                            no `podAntiAffinity`. Defaults to `kubernetes.io/hostname`.
                          maxLength: 317
                          minLength: 1
                          nullable: true
                          type: string
                        topologySpreadConstraints:
                          description: How the pods are spread over zones, Kubernetes nodes or other topology domains.
                          items:
                            description: TopologySpreadConstraint specifies how to spread matching pods among the given topology.
                            properties:
                              labelSelector:
                                description: LabelSelector is used to find matching pods. Pods that match this label selector are counted to determine the number of pods in their corresponding topology domain.
                                properties:
                                  matchExpressions:
                                    description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                    items:
                                      description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                      properties:
                                        key:
                                          description: key is the label key that the selector applies to.
                                          type: string
                                        operator:
                                          description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                          enum:
                                          - DoesNotExist
                                          - Exists
                                          - In
                                          - NotIn
                                          type: string
                                        values:
                                          description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                          items:
                                            type: string
                                          type: array
                                      required:
                                      - key
                                      - operator
                                      type: object
                                    type: array
                                  matchLabels:
                                    additionalProperties:
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                    type: object
                                type: object
                              matchLabelKeys:
                                description: |-
                                  MatchLabelKeys is a set of pod label keys to select the pods over which spreading will be calculated. The keys are used to lookup values from the incoming pod labels, those key-value labels are ANDed with labelSelector to select the group of existing pods over which spreading will be calculated for the incoming pod. The same key is forbidden to exist in both MatchLabelKeys and LabelSelector. MatchLabelKeys cannot be set when LabelSelector isn't set. Keys that don't exist in the incoming pod labels will be ignored. A null or empty list means only match against labelSelector.

                                  This is a beta field and requires the MatchLabelKeysInPodTopologySpread feature gate to be enabled (enabled by default).
                                items:
                                  type: string
                                type: array
                              maxSkew:
                                description: 'MaxSkew describes the degree to which pods may be unevenly distributed. When `whenUnsatisfiable=DoNotSchedule`, it is the maximum permitted difference between the number of matching pods in the target topology and the global minimum. The global minimum is the minimum number of matching pods in an eligible domain or zero if the number of eligible domains is less than MinDomains. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 2/2/1: In this case, the global minimum is 1. | zone1 | zone2 | zone3 | |  P P  |  P P  |   P   | - if MaxSkew is 1, incoming pod can only be scheduled to zone3 to become 2/2/2; scheduling it onto zone1(zone2) would make the ActualSkew(3-1) on zone1(zone2) violate MaxSkew(1). - if MaxSkew is 2, incoming pod can be scheduled onto any zone. When `whenUnsatisfiable=ScheduleAnyway`, it is used to give higher precedence to topologies that satisfy it. It''s a required field. Default value is 1 and 0 is not allowed.'
                                format: int32
                                maximum: 2147483647.0
                                minimum: 1.0
                                type: integer
                              minDomains:
                                description: |-
                                  MinDomains indicates a minimum number of eligible domains. When the number of eligible domains with matching topology keys is less than minDomains, Pod Topology Spread treats "global minimum" as 0, and then the calculation of Skew is performed. And when the number of eligible domains with matching topology keys equals or greater than minDomains, this value has no effect on scheduling. As a result, when the number of eligible domains is less than minDomains, scheduler won't schedule more than maxSkew Pods to those domains. If value is nil, the constraint behaves as if MinDomains is equal to 1. Valid values are integers greater than 0. When value is not nil, WhenUnsatisfiable must be DoNotSchedule.

                                  For example, in a 3-zone cluster, MaxSkew is set to 2, MinDomains is set to 5 and pods with the same labelSelector spread as 2/2/2: | zone1 | zone2 | zone3 | |  P P  |  P P  |  P P  | The number of domains is less than 5(MinDomains), so "global minimum" is treated as 0. In this situation, new pod with the same labelSelector cannot be scheduled, because computed skew will be 3(3 - 0) if new Pod is scheduled to any of the three zones, it will violate MaxSkew.
                                format: int32
                                maximum: 2147483647.0
                                minimum: 1.0
                                type: integer
                              nodeAffinityPolicy:
                                description: |-
                                  NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector when calculating pod topology spread skew. Options are: - Honor: only nodes matching nodeAffinity/nodeSelector are included in the calculations. - Ignore: nodeAffinity/nodeSelector are ignored. All nodes are included in the calculations.

                                  If this value is nil, the behavior is equivalent to the Honor policy.
                                enum:
                                - Honor
                                - Ignore
                                type: string
                              nodeTaintsPolicy:
                                description: |-
                                  NodeTaintsPolicy indicates how we will treat node taints when calculating pod topology spread skew. Options are: - Honor: nodes without taints, along with tainted nodes for which the incoming pod has a toleration, are included. - Ignore: node taints are ignored. All nodes are included.

                                  If this value is nil, the behavior is equivalent to the Ignore policy.
                                enum:
                                - Honor
                                - Ignore
                                type: string
                              topologyKey:
                                description: TopologyKey is the key of node labels. Nodes that have a label with this key and identical values are considered to be in the same topology. We consider each <key, value> as a "bucket", and try to put balanced number of pods into each bucket. We define a domain as a particular instance of a topology. Also, we define an eligible domain as a domain whose nodes meet the requirements of nodeAffinityPolicy and nodeTaintsPolicy. e.g. If TopologyKey is "kubernetes.io/hostname", each Node is a domain of that topology. And, if TopologyKey is "topology.kubernetes.io/zone", each zone is a domain of that topology. It's a required field.
                                type: string
                              whenUnsatisfiable:
                                description: |-
                                  WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy the spread constraint. - DoNotSchedule (default) tells the scheduler not to schedule it. - ScheduleAnyway tells the scheduler to schedule the pod in any location,
                                    but giving higher precedence to topologies that would help reduce the
                                    skew.
                                  A constraint is considered "Unsatisfiable" for an incoming pod if and only if every possible node assignment for that pod would violate "MaxSkew" on some topology. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 3/1/1: | zone1 | zone2 | zone3 | | P P P |   P   |   P   | If WhenUnsatisfiable is set to DoNotSchedule, incoming pod can only be scheduled to zone2(zone3) to become 3/2/1(3/1/2) as ActualSkew(2-1) on zone2(zone3) satisfies MaxSkew(1). In other words, the cluster can still be imbalanced, but scheduler won't make it *more* imbalanced. It's a required field.
                                enum:
                                - DoNotSchedule
                                - ScheduleAnyway
                                type: string
                            required:
                            - maxSkew
                            - topologyKey
                            - whenUnsatisfiable
                            type: object
                          maxItems: 16
                          type: array
                        volumeMounts:
                          description: Where the broker's container mounts volumes of `volumes`.
                          items:
                            description: VolumeMount describes a mounting of a Volume within a container.
                            properties:
                              mountPath:
                                description: Path within the container at which the volume should be mounted.  Must not contain ':'.
                                type: string
                              mountPropagation:
                                description: mountPropagation determines how mounts are propagated from the host to container and the other way around. When not set, MountPropagationNone is used. This field is beta in 1.10. When RecursiveReadOnly is set to IfPossible or to Enabled, MountPropagation must be None or unspecified (which defaults to None).
                                type: string
                              name:
                                description: This must match the Name of a Volume.
                                type: string
                              readOnly:
                                description: Mounted read-only if true, read-write otherwise (false or unspecified). Defaults to false.
                                type: boolean
                              recursiveReadOnly:
                                description: |-
                                  RecursiveReadOnly specifies whether read-only mounts should be handled recursively.

                                  If ReadOnly is false, this field has no meaning and must be unspecified.

                                  If ReadOnly is true, and this field is set to Disabled, the mount is not made recursively read-only.  If this field is set to IfPossible, the mount is made recursively read-only, if it is supported by the container runtime.  If this field is set to Enabled, the mount is made recursively read-only if it is supported by the container runtime, otherwise the pod will not be started and an error will be generated to indicate the reason.

                                  If this field is set to IfPossible or Enabled, MountPropagation must be set to None (or be unspecified, which defaults to None).

                                  If this field is not specified, it is treated as an equivalent of Disabled.
                                type: string
                              subPath:
                                description: Path within the volume from which the container's volume should be mounted. Defaults to "" (volume's root).
                                type: string
                              subPathExpr:
                                description: Expanded path within the volume from which the container's volume should be mounted. Behaves similarly to SubPath but environment variable references $(VAR_NAME) are expanded using the container's environment. Defaults to "" (volume's root). SubPathExpr and SubPath are mutually exclusive.
                                type: string
                            required:
                            - mountPath
                            - name
                            type: object
                          maxItems: 32
                          type: array
                        volumes:
                          description: Volumes to add to the pods.
                          items:
                            description: Volume to add to the pods. It has a name and one source.
                            properties:
                              configMap:
                                description: Files from a ConfigMap.
                                nullable: true
                                properties:
                                  defaultMode:
                                    description: 'defaultMode is optional: mode bits used to set permissions on created files by default. Must be an octal value between 0000 and 0777 or a decimal value between 0 and 511. YAML accepts both octal and decimal values, JSON requires decimal values for mode bits. Defaults to 0644. Directories within the path are not affected by this setting. This might be in conflict with other options that affect the file mode, like fsGroup, and the result can be other mode bits set.'
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  items:
                                    description: items if unspecified, each key-value pair in the Data field of the referenced ConfigMap will be projected into the volume as a file whose name is the key and content is the value. If specified, the listed keys will be projected into the specified paths, and unlisted keys will not be present. If a key is specified which is not present in the ConfigMap, the volume setup will error unless it is marked optional. Paths must be relative and may not contain the '..' path or start with '..'.
                                    items:
                                      description: Maps a string key to a path within a volume.
                                      properties:
                                        key:
                                          description: key is the key to project.
                                          type: string
                                        mode:
                                          description: 'mode is Optional: mode bits used to set permissions on this file. Must be an octal value between 0000 and 0777 or a decimal value between 0 and 511. YAML accepts both octal and decimal values, JSON requires decimal values for mode bits. If not specified, the volume defaultMode will be used. This might be in conflict with other options that affect the file mode, like fsGroup, and the result can be other mode bits set.'
                                          format: int32
                                          maximum: 2147483647.0
                                          minimum: -2147483648.0
                                          type: integer
                                        path:
                                          description: path is the relative path of the file to map the key to. May not be an absolute path. May not contain the path element '..'. May not start with the string '..'.
                                          type: string
                                      required:
                                      - key
                                      - path
                                      type: object
                                    type: array
                                  name:
                                    description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                    type: string
                                  optional:
                                    description: optional specify whether the ConfigMap or its keys must be defined
                                    type: boolean
                                required:
                                - name
                                type: object
                              csi:
                                description: A volume that a CSI driver creates for the pod.
                                nullable: true
                                properties:
                                  driver:
                                    description: driver is the name of the CSI driver that handles this volume. Consult with your admin for the correct name as registered in the cluster.
                                    type: string
                                  fsType:
                                    description: fsType to mount. Ex. "ext4", "xfs", "ntfs". If not provided, the empty value is passed to the associated CSI driver which will determine the default filesystem to apply.
                                    type: string
                                  nodePublishSecretRef:
                                    description: nodePublishSecretRef is a reference to the secret object containing sensitive information to pass to the CSI driver to complete the CSI NodePublishVolume and NodeUnpublishVolume calls. This field is optional, and  may be empty if no secret is required. If the secret object contains more than one secret, all secret references are passed.
                                    properties:
                                      name:
                                        description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                        type: string
                                    required:
                                    - name
                                    type: object
                                  readOnly:
                                    description: readOnly specifies a read-only configuration for the volume. Defaults to false (read/write).
                                    type: boolean
                                  volumeAttributes:
                                    additionalProperties:
                                      type: string
                                    description: volumeAttributes stores driver-specific properties that are passed to the CSI driver. Consult your driver's documentation for supported values.
                                    type: object
                                required:
                                - driver
                                type: object
                              emptyDir:
                                description: An empty folder, which is deleted with the pod.
                                nullable: true
                                properties:
                                  medium:
                                    description: 'medium represents what type of storage medium should back this directory. The default is "" which means to use the node''s default medium. Must be an empty string (default) or Memory. More info: https://kubernetes.io/docs/concepts/storage/volumes#emptydir'
                                    type: string
                                  sizeLimit:
                                    description: 'sizeLimit is the total amount of local storage required for this EmptyDir volume. The size limit is also applicable for memory medium. The maximum usage on memory medium EmptyDir would be the minimum value between the SizeLimit specified here and the sum of memory limits of all containers in a pod. The default is nil which means that the limit is undefined. More info: https://kubernetes.io/docs/concepts/storage/volumes#emptydir'
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    nullable: true
                                    x-kubernetes-int-or-string: true
                                type: object
                              name:
                                description: Name of the volume.
                                maxLength: 63
                                minLength: 1
                                pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                                type: string
                              persistentVolumeClaim:
                                description: The volume of a volume claim.
                                nullable: true
                                properties:
                                  claimName:
                                    description: 'claimName is the name of a PersistentVolumeClaim in the same namespace as the pod using this volume. More info: https://kubernetes.io/docs/concepts/storage/persistent-volumes#persistentvolumeclaims'
                                    type: string
                                  readOnly:
                                    description: readOnly Will force the ReadOnly setting in VolumeMounts. Default false.
                                    type: boolean
                                required:
                                - claimName
                                type: object
                              projected:
                                description: Files from several sources.
                                nullable: true
                                properties:
                                  defaultMode:
                                    description: defaultMode are the mode bits used to set permissions on created files by default. Must be an octal value between 0000 and 0777 or a decimal value between 0 and 511. YAML accepts both octal and decimal values, JSON requires decimal values for mode bits. Directories within the path are not affected by this setting. This might be in conflict with other options that affect the file mode, like fsGroup, and the result can be other mode bits set.
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  sources:
                                    description: sources is the list of volume projections. Each entry in this list handles one source.
                                    items:
                                      description: Projection that may be projected along with other supported volume types. Exactly one of these fields must be set.
                                      properties:
                                        clusterTrustBundle:
                                          description: |-
                                            ClusterTrustBundle allows a pod to access the `.spec.trustBundle` field of ClusterTrustBundle objects in an auto-updating file.

                                            Alpha, gated by the ClusterTrustBundleProjection feature gate.

                                            ClusterTrustBundle objects can either be selected by name, or by the combination of signer name and a label selector.

                                            Kubelet performs aggressive normalization of the PEM contents written into the pod filesystem.  Esoteric PEM features such as inter-block comments and block headers are stripped.  Certificates are deduplicated. The ordering of certificates within the file is arbitrary, and Kubelet may change the order over time.
                                          properties:
                                            labelSelector:
                                              description: Select all ClusterTrustBundles that match this label selector.  Only has effect if signerName is set.  Mutually-exclusive with name.  If unset, interpreted as "match nothing".  If set but empty, interpreted as "match everything".
                                              properties:
                                                matchExpressions:
                                                  description: matchExpressions is a list of label selector requirements. The requirements are ANDed.
                                                  items:
                                                    description: A label selector requirement is a selector that contains values, a key, and an operator that relates the key and values.
                                                    properties:
                                                      key:
                                                        description: key is the label key that the selector applies to.
                                                        type: string
                                                      operator:
                                                        description: operator represents a key's relationship to a set of values. Valid operators are In, NotIn, Exists and DoesNotExist.
                                                        enum:
                                                        - DoesNotExist
                                                        - Exists
                                                        - In
                                                        - NotIn
                                                        type: string
                                                      values:
                                                        description: values is an array of string values. If the operator is In or NotIn, the values array must be non-empty. If the operator is Exists or DoesNotExist, the values array must be empty. This array is replaced during a strategic merge patch.
                                                        items:
                                                          type: string
                                                        type: array
                                                    required:
                                                    - key
                                                    - operator
                                                    type: object
                                                  type: array
                                                matchLabels:
                                                  additionalProperties:
                                                    maxLength: 63
                                                    pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                                    type: string
                                                  description: matchLabels is a map of {key,value} pairs. A single {key,value} in the matchLabels map is equivalent to an element of matchExpressions, whose key field is "key", the operator is "In", and the values array contains only "value". The requirements are ANDed.
                                                  type: object
                                              type: object
                                            name:
                                              description: Select a single ClusterTrustBundle by object name.  Mutually-exclusive with signerName and labelSelector.
                                              type: string
                                            optional:
                                              description: If true, don't block pod startup if the referenced ClusterTrustBundle(s) aren't available.  If using name, then the named ClusterTrustBundle is allowed not to exist.  If using signerName, then the combination of signerName and labelSelector is allowed to match zero ClusterTrustBundles.
                                              type: boolean
                                            path:
                                              description: Relative path from the volume root to write the bundle.
                                              type: string
                                            signerName:
                                              description: Select all ClusterTrustBundles that match this signer name. Mutually-exclusive with name.  The contents of all selected ClusterTrustBundles will be unified and deduplicated.
                                              type: string
                                          required:
                                          - path
                                          type: object
                                        configMap:
                                          description: configMap information about the configMap data to project
                                          properties:
                                            items:
                                              description: items if unspecified, each key-value pair in the Data field of the referenced ConfigMap will be projected into the volume as a file whose name is the key and content is the value. If specified, the listed keys will be projected into the specified paths, and unlisted keys will not be present. If a key is specified which is not present in the ConfigMap, the volume setup will error unless it is marked optional. Paths must be relative and may not contain the '..' path or start with '..'.
                                              items:
                                                description: Maps a string key to a path within a volume.
                                                properties:
                                                  key:
                                                    description: key is the key to project.
                                                    type: string
                                                  mode:
                                                    description: 'mode is Optional: mode bits used to set permissions on this file. Must be an octal value between 0000 and 0777 or a decimal value between 0 and 511. YAML accepts both octal and decimal values, JSON requires decimal values for mode bits. If not specified, the volume defaultMode will be used. This might be in conflict with other options that affect the file mode, like fsGroup, and the result can be other mode bits set.'
                                                    format: int32
                                                    maximum: 2147483647.0
                                                    minimum: -2147483648.0
                                                    type: integer
                                                  path:
                                                    description: path is the relative path of the file to map the key to. May not be an absolute path. May not contain the path element '..'. May not start with the string '..'.
                                                    type: string
                                                required:
                                                - key
                                                - path
                                                type: object
                                              type: array
                                            name:
                                              description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                              type: string
                                            optional:
                                              description: optional specify whether the ConfigMap or its keys must be defined
                                              type: boolean
                                          required:
                                          - name
                                          type: object
                                        downwardAPI:
                                          description: downwardAPI information about the downwardAPI data to project
                                          properties:
                                            items:
                                              description: Items is a list of DownwardAPIVolume file
                                              items:
                                                description: DownwardAPIVolumeFile represents information to create the file containing the pod field
                                                properties:
                                                  fieldRef:
                                                    description: 'Required: Selects a field of the pod: only annotations, labels, name, namespace and uid are supported.'
                                                    properties:
                                                      apiVersion:
                                                        description: Version of the schema the FieldPath is written in terms of, defaults to "v1".
                                                        type: string
                                                      fieldPath:
                                                        description: Path of the field to select in the specified API version.
                                                        type: string
                                                    required:
                                                    - fieldPath
                                                    type: object
                                                  mode:
                                                    description: 'Optional: mode bits used to set permissions on this file, must be an octal value between 0000 and 0777 or a decimal value between 0 and 511. YAML accepts both octal and decimal values, JSON requires decimal values for mode bits. If not specified, the volume defaultMode will be used. This might be in conflict with other options that affect the file mode, like fsGroup, and the result can be other mode bits set.'
                                                    format: int32
                                                    maximum: 2147483647.0
                                                    minimum: -2147483648.0
                                                    type: integer
                                                  path:
                                                    description: 'Required: Path is  the relative path name of the file to be created. Must not be absolute or contain the ''..'' path. Must be utf-8 encoded. The first item of the relative path must not start with ''..'''
                                                    type: string
                                                  resourceFieldRef:
                                                    description: 'Selects a resource of the container: only resources limits and requests (limits.cpu, limits.memory, requests.cpu and requests.memory) are currently supported.'
                                                    properties:
                                                      containerName:
                                                        description: 'Container name: required for volumes, optional for env vars'
                                                        type: string
                                                      divisor:
                                                        description: Specifies the output format of the exposed resources, defaults to "1"
                                                        maximum: 2147483647.0
                                                        minimum: -2147483648.0
                                                        nullable: true
                                                        x-kubernetes-int-or-string: true
                                                      resource:
                                                        description: 'Required: resource to select'
                                                        type: string
                                                    required:
                                                    - resource
                                                    type: object
                                                required:
                                                - path
                                                type: object
                                              type: array
                                          type: object
                                        podCertificate:
                                          description: |-
                                            Projects an auto-rotating credential bundle (private key and certificate chain) that the pod can use either as a TLS client or server.

                                            Kubelet generates a private key and uses it to send a PodCertificateRequest to the named signer.  Once the signer approves the request and issues a certificate chain, Kubelet writes the key and certificate chain to the pod filesystem.  The pod does not start until certificates have been issued for each podCertificate projected volume source in its spec.

                                            Kubelet will begin trying to rotate the certificate at the time indicated by the signer using the PodCertificateRequest.Status.BeginRefreshAt timestamp.

                                            Kubelet can write a single file, indicated by the credentialBundlePath field, or separate files, indicated by the keyPath and certificateChainPath fields.

                                            The credential bundle is a single file in PEM format.  The first PEM entry is the private key (in PKCS#8 format), and the remaining PEM entries are the certificate chain issued by the signer (typically, signers will return their certificate chain in leaf-to-root order).

                                            Prefer using the credential bundle format, since your application code can read it atomically.  If you use keyPath and certificateChainPath, your application must make two separate file reads. If these coincide with a certificate rotation, it is possible that the private key and leaf certificate you read may not correspond to each other.  Your application will need to check for this condition, and re-read until they are consistent.

                                            The named signer controls chooses the format of the certificate it issues; consult the signer implementation's documentation to learn how to use the certificates it issues.
                                          properties:
                                            certificateChainPath:
                                              description: |-
                                                Write the certificate chain at this path in the projected volume.

                                                Most applications should use credentialBundlePath.  When using keyPath and certificateChainPath, your application needs to check that the key and leaf certificate are consistent, because it is possible to read the files mid-rotation.
                                              type: string
                                            credentialBundlePath:
                                              description: |-
                                                Write the credential bundle at this path in the projected volume.

                                                The credential bundle is a single file that contains multiple PEM blocks. The first PEM block is a PRIVATE KEY block, containing a PKCS#8 private key.

                                                The remaining blocks are CERTIFICATE blocks, containing the issued certificate chain from the signer (leaf and any intermediates).

                                                Using credentialBundlePath lets your Pod's application code make a single atomic read that retrieves a consistent key and certificate chain.  If you project them to separate files, your application code will need to additionally check that the leaf certificate was issued to the key.
                                              type: string
                                            keyPath:
                                              description: |-
                                                Write the key at this path in the projected volume.

                                                Most applications should use credentialBundlePath.  When using keyPath and certificateChainPath, your application needs to check that the key and leaf certificate are consistent, because it is possible to read the files mid-rotation.
                                              type: string
                                            keyType:
                                              description: |-
                                                The type of keypair Kubelet will generate for the pod.

                                                Valid values are "RSA3072", "RSA4096", "ECDSAP256", "ECDSAP384", "ECDSAP521", and "ED25519".
                                              type: string
                                            maxExpirationSeconds:
                                              description: |-
                                                maxExpirationSeconds is the maximum lifetime permitted for the certificate.

                                                Kubelet copies this value verbatim into the PodCertificateRequests it generates for this projection.

                                                If omitted, kube-apiserver will set it to 86400(24 hours). kube-apiserver will reject values shorter than 3600 (1 hour).  The maximum allowable value is 7862400 (91 days).

                                                The signer implementation is then free to issue a certificate with any lifetime *shorter* than MaxExpirationSeconds, but no shorter than 3600 seconds (1 hour).  This constraint is enforced by kube-apiserver. `kubernetes.io` signers will never issue certificates with a lifetime longer than 24 hours.
                                              format: int32
                                              maximum: 2147483647.0
                                              minimum: -2147483648.0
                                              type: integer
                                            signerName:
                                              description: Kubelet's generated CSRs will be addressed to this signer.
                                              type: string
                                          required:
                                          - keyType
                                          - signerName
                                          type: object
                                        secret:
                                          description: secret information about the secret data to project
                                          properties:
                                            items:
                                              description: items if unspecified, each key-value pair in the Data field of the referenced Secret will be projected into the volume as a file whose name is the key and content is the value. If specified, the listed keys will be projected into the specified paths, and unlisted keys will not be present. If a key is specified which is not present in the Secret, the volume setup will error unless it is marked optional. Paths must be relative and may not contain the '..' path or start with '..'.
                                              items:
                                                description: Maps a string key to a path within a volume.
                                                properties:
                                                  key:
                                                    description: key is the key to project.
                                                    type: string
                                                  mode:
                                                    description: 'mode is Optional: mode bits used to set permissions on this file. Must be an octal value between 0000 and 0777 or a decimal value between 0 and 511. YAML accepts both octal and decimal values, JSON requires decimal values for mode bits. If not specified, the volume defaultMode will be used. This might be in conflict with other options that affect the file mode, like fsGroup, and the result can be other mode bits set.'
                                                    format: int32
                                                    maximum: 2147483647.0
                                                    minimum: -2147483648.0
                                                    type: integer
                                                  path:
                                                    description: path is the relative path of the file to map the key to. May not be an absolute path. May not contain the path element '..'. May not start with the string '..'.
                                                    type: string
                                                required:
                                                - key
                                                - path
                                                type: object
                                              type: array
                                            name:
                                              description: 'Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names'
                                              type: string
                                            optional:
                                              description: optional field specify whether the Secret or its key must be defined
                                              type: boolean
                                          required:
                                          - name
                                          type: object
                                        serviceAccountToken:
                                          description: serviceAccountToken is information about the serviceAccountToken data to project
                                          properties:
                                            audience:
                                              description: audience is the intended audience of the token. A recipient of a token must identify itself with an identifier specified in the audience of the token, and otherwise should reject the token. The audience defaults to the identifier of the apiserver.
                                              type: string
                                            expirationSeconds:
                                              description: expirationSeconds is the requested duration of validity of the service account token. As the token approaches expiration, the kubelet volume plugin will proactively rotate the service account token. The kubelet will start trying to rotate the token if the token is older than 80 percent of its time to live or if the token is older than 24 hours.Defaults to 1 hour and must be at least 10 minutes.
                                              format: int64
                                              type: integer
                                            path:
                                              description: path is the path relative to the mount point of the file to project the token into.
                                              type: string
                                          required:
                                          - path
                                          type: object
                                      type: object
                                    type: array
                                type: object
                              secret:
                                description: Files from a Secret.
                                nullable: true
                                properties:
                                  defaultMode:
                                    description: 'defaultMode is Optional: mode bits used to set permissions on created files by default. Must be an octal value between 0000 and 0777 or a decimal value between 0 and 511. YAML accepts both octal and decimal values, JSON requires decimal values for mode bits. Defaults to 0644. Directories within the path are not affected by this setting. This might be in conflict with other options that affect the file mode, like fsGroup, and the result can be other mode bits set.'
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  items:
                                    description: items If unspecified, each key-value pair in the Data field of the referenced Secret will be projected into the volume as a file whose name is the key and content is the value. If specified, the listed keys will be projected into the specified paths, and unlisted keys will not be present. If a key is specified which is not present in the Secret, the volume setup will error unless it is marked optional. Paths must be relative and may not contain the '..' path or start with '..'.
                                    items:
                                      description: Maps a string key to a path within a volume.
                                      properties:
                                        key:
                                          description: key is the key to project.
                                          type: string
                                        mode:
                                          description: 'mode is Optional: mode bits used to set permissions on this file. Must be an octal value between 0000 and 0777 or a decimal value between 0 and 511. YAML accepts both octal and decimal values, JSON requires decimal values for mode bits. If not specified, the volume defaultMode will be used. This might be in conflict with other options that affect the file mode, like fsGroup, and the result can be other mode bits set.'
                                          format: int32
                                          maximum: 2147483647.0
                                          minimum: -2147483648.0
                                          type: integer
                                        path:
                                          description: path is the relative path of the file to map the key to. May not be an absolute path. May not contain the path element '..'. May not start with the string '..'.
                                          type: string
                                      required:
                                      - key
                                      - path
                                      type: object
                                    type: array
                                  optional:
                                    description: optional field specify whether the Secret or its keys must be defined
                                    type: boolean
                                  secretName:
                                    description: 'secretName is the name of the secret in the pod''s namespace to use. More info: https://kubernetes.io/docs/concepts/storage/volumes#secret'
                                    type: string
                                type: object
                            required:
                            - name
                            type: object
                          maxItems: 32
                          type: array
                          x-kubernetes-validations:
                          - message: The pods have volumes of their own that are called config, data, pod, pool-tls and tls. Use another name.
                            rule: self.all(it, !(it.name in ['config', 'data', 'pod', 'pool-tls', 'tls']))
                      type: object
                  required:
                  - firstNodeId
                  - name
                  - storage
                  type: object
                  x-kubernetes-validations:
                  - message: An entry NAME of storage.additionalVolumes is called volume-NAME in the pods, and template.volumes has a volume of that name. Rename the one in template.volumes.
                    rule: '!has(self.storage.additionalVolumes) || !has(self.template) || !has(self.template.volumes) || self.storage.additionalVolumes.all(v, self.template.volumes.all(t, t.name != ''volume-'' + v.name))'
                maxItems: 16
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              rebalance:
                default: Manual
                description: |-
                  When existing partitions move to other nodes. `Manual`, the default, moves them only on
                  request. `OnScale` moves a fair share of the partitions to added nodes, once for each
                  scale-up, after all of them have joined. `Continuous` does the same, and also keeps disk use,
                  traffic and leaders of all nodes even.
                enum:
                - Manual
                - OnScale
                - Continuous
                type: string
              replicas:
                description: |-
                  Number of nodes of the pool that has no `replicas` of its own. `kubectl scale` and
                  autoscalers change this field. Absent if every pool has its own `replicas`.
                format: int32
                maximum: 1000.0
                minimum: 0.0
                type: integer
                x-kubernetes-validations:
                - message: A pool has at least one node. To stop all nodes and keep their data, set spec.suspend to true.
                  rule: self >= 1
              restore:
                description: |-
                  Makes a new cluster begin with a backup from `objectStorage`. It can't be added or changed later.
                  Its removal restarts no node. It has no effect if an earlier cluster of this name has left volumes with data.
                nullable: true
                properties:
                  backup:
                    description: '`latest`, or the name of a backup from `chronik backup list`.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: backup must be latest, or a name that `chronik backup list` shows.
                      rule: self.matches('^(latest|[0-9]{1,10}-[0-9]{1,20})$')
                  readOnly:
                    default: false
                    description: |-
                      Whether the cluster leaves the bucket as it is, for drills. It then takes no backups, and
                      retention deletes none of its records.
                    type: boolean
                  takeOver:
                    description: |-
                      Whether the cluster takes the prefix even from a cluster that still runs, whose backups then
                      stop. By default the restore fails if another cluster writes to the prefix.
                    nullable: true
                    type: boolean
                  url:
                    description: |-
                      The prefix that has the backup, if it is not `objectStorage.url`. It is only read, with the same
                      endpoint and credentials. The backup is copied to `objectStorage.url`, which must be empty.
                    maxLength: 1024
                    nullable: true
                    type: string
                    x-kubernetes-validations:
                    - message: url must be s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH. A prefix has letters, digits and - . _ = /. The server's address belongs in endpoint.
                      rule: self.matches('^((s3|gs|az)://[A-Za-z0-9][-A-Za-z0-9._]*(/[-A-Za-z0-9._=]+)*/?|file:///[^$?#]+)$')
                required:
                - backup
                type: object
                x-kubernetes-validations:
                - message: 'Set only one of readOnly, takeOver and url: a restore reads the prefix, takes it over, or copies it.'
                  rule: '(self.readOnly ? 1 : 0) + (self.?takeOver.orValue(false) ? 1 : 0) + (has(self.url) ? 1 : 0) <= 1'
              suspend:
                description: |-
                  Whether all nodes are stopped. Volumes, Secrets and Services stay. When it is `false` again,
                  or absent, all nodes start with the same data.
                type: boolean
            required:
            - pools
            type: object
            x-kubernetes-validations:
            - message: 'Only one pool may have no replicas of its own: spec.replicas is its number of nodes. Set replicas in the others.'
              rule: self.pools.filter(p, !has(p.replicas)).size() <= 1
            - message: A pool has no replicas. Set them in the pool, or set spec.replicas, which kubectl scale and autoscalers can change.
              rule: has(self.replicas) || self.pools.all(p, has(p.replicas))
            - message: spec.replicas, which kubectl scale and autoscalers change, is the number of nodes of the pool without replicas of its own, and every pool has its own. Remove replicas from the pool that should scale, and set spec.replicas instead.
              rule: '!has(self.replicas) || self.pools.exists(p, !has(p.replicas))'
            - message: Two pools would have the same node ids. A pool uses one id per replica, starting at its firstNodeId. Give the pool that was added last a higher firstNodeId.
              rule: self.pools.all(a, self.pools.all(b, a.name == b.name || a.firstNodeId + a.?replicas.orValue(self.?replicas.orValue(0)) <= b.firstNodeId || b.firstNodeId + b.?replicas.orValue(self.?replicas.orValue(0)) <= a.firstNodeId))
            - message: The last node id of a pool would be above 2147483647. Lower its firstNodeId.
              rule: self.pools.all(p, p.firstNodeId + p.?replicas.orValue(self.?replicas.orValue(0)) <= 2147483647)
            - message: The pools have fewer replicas than metadataVoters. Add replicas, or lower metadataVoters (1, 3 or 5).
              rule: self.pools.map(p, p.?replicas.orValue(self.?replicas.orValue(0))).sum() >= self.metadataVoters
            - message: console.listener must be the name of a listener. The default listener is called kafka.
              rule: '!has(self.console) || self.listeners.exists(l, l.name == self.console.listener)'
            - message: With a console, no listener can have its port 9591, or be called console.
              rule: '!has(self.console) || self.listeners.all(l, l.port != 9591 && l.name != ''console'')'
            - message: backup needs objectStorage, which says where backups are kept.
              rule: '!has(self.backup) || has(self.objectStorage)'
            - message: restore needs objectStorage, with the URL of the cluster that made the backup.
              optionalOldSelf: true
              rule: has(self.objectStorage) || !has(self.restore) || oldSelf.hasValue()
            - message: restore can't be added or changed, because a restore makes a new cluster. Remove it once it is done. To restore another backup, create another ChronikCluster.
              rule: '!has(self.restore) || (has(oldSelf.restore) && self.restore == oldSelf.restore)'
          status:
            default:
              conditions:
              - lastTransitionTime: 1970-01-01T00:00:00Z
                message: The operator has not seen the resource yet.
                reason: Pending
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: Observed state of the cluster.
            nullable: true
            properties:
              bootstrapServers:
                description: |-
                  Address that Kafka clients connect to first, as `host:port`. It is that of the first
                  listener of type `Internal`.
                nullable: true
                type: string
              clusterId:
                description: |-
                  Id of the cluster. It is part of the nodes' certificates, and a node refuses connections from
                  other clusters.
                nullable: true
                type: string
              conditions:
                default: []
                description: |-
                  Conditions of the cluster. `Ready`: it matches its spec and serves clients. `Reconciling`:
                  the operator is changing it. `Stalled`: the operator can't continue until a person acts, and
                  the message says what to do. `DataSafe`: every partition has all its replicas in sync.
                  `ListenersReady`: all nodes have the listeners and the authorization of the spec. `Balanced`:
                  the load of the nodes is even. It is present with `rebalance: Continuous`, or while a node has
                  no partitions. `BackupHealthy`: the last backup is recent and complete. It is present with
                  `objectStorage`, and has no effect on `Ready`.
                items:
                  description: Condition contains details for one aspect of the current state of this API Resource.
                  properties:
                    lastTransitionTime:
                      description: lastTransitionTime is the last time the condition transitioned from one status to another. This should be when the underlying condition changed.  If that is not known, then using the time when the API field changed is acceptable.
                      format: date-time
                      pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}[Tt][0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?([Zz]|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                      type: string
                    message:
                      description: message is a human readable message indicating details about the transition. This may be an empty string.
                      type: string
                    observedGeneration:
                      description: observedGeneration represents the .metadata.generation that the condition was set based upon. For instance, if .metadata.generation is currently 12, but the .status.conditions[x].observedGeneration is 9, the condition is out of date with respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: reason contains a programmatic identifier indicating the reason for the condition's last transition. Producers of specific condition types may define expected values and meanings for this field, and whether the values are considered a guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
              image:
                description: Image that the cluster keeps while `spec.image` is absent.
                nullable: true
                type: string
              initialVoters:
                default: []
                description: Ids of the nodes that formed the cluster. This list never changes.
                items:
                  format: int32
                  maximum: 2147483647.0
                  minimum: -2147483648.0
                  type: integer
                type: array
              lastBackupTime:
                description: When the last complete backup began. A restore has all records that were committed by then.
                format: date-time
                nullable: true
                pattern: ^[0-9]{4}-[0-9]{2}-[0-9]{2}[Tt][0-9]{2}:[0-9]{2}:[0-9]{2}(\.[0-9]{1,9})?([Zz]|[+-]([01][0-9]|2[0-3]):[0-5][0-9])$
                type: string
              listeners:
                description: Listeners and their addresses.
                items:
                  description: Observed state of a listener.
                  properties:
                    bootstrapServers:
                      description: Value of `bootstrap.servers` for its clients. Absent until Kubernetes has assigned an address.
                      nullable: true
                      type: string
                    name:
                      default: ''
                      description: Name of the listener.
                      type: string
                  type: object
                type: array
              metadata:
                description: State of the Raft group that replicates the cluster's metadata.
                nullable: true
                properties:
                  clusterVersion:
                    default: 0
                    description: |-
                      Version of the metadata and of the protocol between nodes. The operator raises it after all
                      nodes were upgraded.
                    format: int32
                    maximum: 2147483647.0
                    minimum: -2147483648.0
                    type: integer
                  leader:
                    description: Id of the leader. Absent while there is none.
                    format: int32
                    maximum: 2147483647.0
                    minimum: -2147483648.0
                    nullable: true
                    type: integer
                  term:
                    default: 0
                    description: Raft term. Each election raises it.
                    format: int64
                    type: integer
                  voters:
                    default: []
                    description: Ids of the voters.
                    items:
                      format: int32
                      maximum: 2147483647.0
                      minimum: -2147483648.0
                      type: integer
                    type: array
                type: object
              nodes:
                default: []
                description: Nodes of the cluster, in the order of their ids.
                items:
                  description: Observed state of a node.
                  properties:
                    leaders:
                      default: 0
                      description: Number of partitions that the node leads.
                      format: int32
                      maximum: 2147483647.0
                      minimum: -2147483648.0
                      type: integer
                    nodeId:
                      default: 0
                      description: Node id.
                      format: int32
                      maximum: 2147483647.0
                      minimum: -2147483648.0
                      type: integer
                    pod:
                      default: ''
                      description: Name of the node's pod.
                      type: string
                    ready:
                      default: false
                      description: Whether the pod is ready.
                      type: boolean
                    underReplicated:
                      default: 0
                      description: Number of the node's replicas that are not in sync.
                      format: int32
                      maximum: 2147483647.0
                      minimum: -2147483648.0
                      type: integer
                    version:
                      description: Version of Chronik that the node runs.
                      nullable: true
                      type: string
                    voter:
                      default: false
                      description: Whether the node votes in the Raft group.
                      type: boolean
                  type: object
                type: array
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
              offlinePartitions:
                description: |-
                  The first 20 partitions without a leader, as `TOPIC:PARTITION`. The condition `DataSafe` has
                  their number.
                items:
                  type: string
                type: array
              operation:
                description: Operation in progress. Absent while the cluster matches its spec.
                nullable: true
                properties:
                  cause:
                    description: Why the operation began, in words.
                    nullable: true
                    type: string
                  kind:
                    default: ''
                    description: |-
                      Kind of the operation: `Form`, `Restore`, `Recover`, `Roll`, `ScaleUp`, `ScaleDown`, `VoterChange`,
                      `VolumeGrowth`, `VolumeChange`, `VolumeReplacement`, `Upgrade`, `Configure`, `Suspend` or `Resume`.
                    type: string
                  progress:
                    description: Number of nodes that are done, and of all nodes that the operation concerns, such as `2/5`.
                    nullable: true
                    type: string
                  step:
                    default: ''
                    description: The current step and the node that it concerns, in words.
                    type: string
                  unavoidable:
                    description: |-
                      Partitions that are unavailable while their node restarts, because they have one replica, or
                      only as many as `min.insync.replicas`. A roll does not wait for them.
                    items:
                      type: string
                    type: array
                type: object
              ready:
                description: Number of ready nodes and of desired nodes, such as `3/3`.
                nullable: true
                type: string
              rebalance:
                description: 'The rebalance in progress with `rebalance: Continuous`, or else the last one.'
                nullable: true
                properties:
                  bytesLeft:
                    default: 0
                    description: Bytes that are still to be copied, by the sizes in the plan.
                    format: int64
                    type: integer
                  id:
                    default: 0
                    description: Number that identifies the rebalance. Later ones have higher numbers.
                    format: int64
                    type: integer
                  plan:
                    description: What the plan does, in words. Absent if somebody else began the rebalance.
                    nullable: true
                    type: string
                  progress:
                    default: ''
                    description: Number of moves that are done, and of all planned moves, such as `3/10`.
                    type: string
                  state:
                    default: ''
                    description: |-
                      `Running`, `Done`, `Cancelled`, or `Expired` if the cluster was unhealthy for so long that the
                      plan became outdated.
                    type: string
                type: object
              replicas:
                description: |-
                  Number of pods of the pool whose number of nodes is `spec.replicas`. Absent if every pool has
                  its own `replicas`.
                format: int32
                maximum: 2147483647.0
                minimum: -2147483648.0
                nullable: true
                type: integer
              restoredFrom:
                description: Name of the backup from which the cluster was restored.
                nullable: true
                type: string
              selector:
                description: Labels that select these pods, for autoscalers.
                nullable: true
                type: string
              tieredTopics:
                description: |-
                  Number of tiered topics. Absent if there are none. While there are some, `objectStorage` can't
                  be removed.
                format: int32
                maximum: 2147483647.0
                minimum: -2147483648.0
                nullable: true
                type: integer
              upgradeAvailable:
                description: |-
                  The operator's default image, if the cluster uses another one that is not newer. Set
                  `spec.image` to it to upgrade. Absent if `spec.image` is set.
                nullable: true
                type: string
              version:
                description: Version of Chronik that the nodes run; the lowest one while they differ.
                nullable: true
                type: string
            type: object
        required:
        - spec
        title: ChronikCluster
        type: object
        x-kubernetes-validations:
        - message: The cluster's name must consist of lower-case letters, digits and '-', and start with a letter, because it is part of host names.
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - message: The cluster's name and a pool's name together may have 51 characters, because they form the name of the pool's StatefulSet.
          rule: self.spec.pools.all(p, size(self.metadata.name) + size(p.name) + 1 <= 52)
        - message: The cluster's name and the name of a listener that is not Internal together may have 51 characters, because they form the names of Services.
          rule: self.spec.listeners.all(l, l.type == 'Internal' || size(self.metadata.name) + size(l.name) <= 51)
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
