# Generated from operator/src/crd. Run `make crds` to update it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    chronik.io/version: 0.4.0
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
                    description: |-
                      Users that may do everything, such as `admin`, or `CN=admin` for a user with a certificate.
                      `Group:NAME` stands for the members of a group in tokens.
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
                      long. Defaults to `7d`.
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
                  kept. If the brokers refuse a setting, nothing of the spec is applied. A value is a string,
                  a number, a boolean, or a list of these.
                maxProperties: 100
                properties:
                  advertised.listeners:
                    description: Set by the operator.
                    nullable: true
                    x-kubernetes-int-or-string: true
                  broker.id:
                    description: Set by the operator.
                    nullable: true
                    x-kubernetes-int-or-string: true
                  broker.rack:
                    description: Set by the operator.
                    nullable: true
                    x-kubernetes-int-or-string: true
                  default.replication.factor:
                    description: A number.
                    nullable: true
                    x-kubernetes-int-or-string: true
                  listeners:
                    description: Set by the operator.
                    nullable: true
                    x-kubernetes-int-or-string: true
                  log.dir:
                    description: Set by the operator.
                    nullable: true
                    x-kubernetes-int-or-string: true
                  log.dirs:
                    description: Set by the operator.
                    nullable: true
                    x-kubernetes-int-or-string: true
                  log.retention.ms:
                    description: A number.
                    nullable: true
                    x-kubernetes-int-or-string: true
                  min.insync.replicas:
                    description: A number.
                    nullable: true
                    x-kubernetes-int-or-string: true
                  node.id:
                    description: Set by the operator.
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
                  externalSchemaRegistry:
                    description: |-
                      Entry of a Secret with the URL of a schema registry that the console uses instead of the
                      cluster's own. The URL may have a user and a password.
                    nullable: true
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
                  listener:
                    description: Name of the listener whose logins and certificate the console uses.
                    maxLength: 15
                    minLength: 1
                    type: string
                  oidc:
                    description: |-
                      Single sign-on at the OpenID provider that is the issuer of the listener's tokens. It needs `url`,
                      and waits until all nodes run release 0.3 or later.
                    nullable: true
                    properties:
                      clientId:
                        description: Id of the client.
                        maxLength: 256
                        minLength: 1
                        pattern: ^[!-~]+$
                        type: string
                      clientSecret:
                        description: |-
                          Entry of a Secret with the client's secret. A node reads it when it starts. Without it the
                          console is a public client.
                        nullable: true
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
                      parameters:
                        description: 'Further parameters of the request for a login, as a query: `audience=kafka`.'
                        maxLength: 1024
                        nullable: true
                        pattern: ^[-_a-z]+=[-._~%:/+A-Za-z0-9]*(&[-_a-z]+=[-._~%:/+A-Za-z0-9]*)*$
                        type: string
                      scope:
                        description: |-
                          Scopes to ask for, separated by spaces, and with `openid` among them. Defaults to `openid profile`,
                          with `email` and `groups` if the listener needs such a claim.
                        maxLength: 1024
                        nullable: true
                        pattern: ^([!-~]+ )*openid( [!-~]+)*$
                        type: string
                    required:
                    - clientId
                    type: object
                  readOnly:
                    description: |-
                      Whether the console refuses all changes. By default it does so only if there is a `url` and
                      the listener has no authentication.
                    nullable: true
                    type: boolean
                  url:
                    description: |-
                      URL at which browsers reach the console, as `https://HOST[:PORT][/PATH]`. It opens the console's
                      port 9591 to the listener's `allowedPeers`, and adds the Service `CLUSTER-console` for your
                      Ingress. A certificate that the operator issues for the listener gets the names of both.
                      Without it, only `kubectl chronik console` reaches the console. A path takes effect once all
                      nodes run release 0.3 or later.
                    maxLength: 512
                    nullable: true
                    pattern: ^https?://[A-Za-z0-9]([-.A-Za-z0-9]*[A-Za-z0-9])?(:[1-9][0-9]{0,4})?(/[A-Za-z0-9][-._~A-Za-z0-9]*)*/?$
                    type: string
                required:
                - listener
                type: object
              deletionPolicy:
                default: Retain
                description: |-
                  What happens to the volumes when the cluster is deleted, or when nodes are removed from it.
                  `Retain`, the default, keeps them: a cluster that is created again under the same name uses
                  their data. The persistent volumes then also outlast their claims and the namespace. `Delete`
                  deletes the volumes and their data.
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
                    - message: Labels that start with chronik.io/ or apps.kubernetes.io/, and app.kubernetes.io/name, instance and managed-by, are reserved for the operator. Use other names.
                      rule: self.all(key, !key.startsWith('chronik.io/') && !key.startsWith('apps.kubernetes.io/') && key != 'app.kubernetes.io/instance' && key != 'app.kubernetes.io/managed-by' && key != 'app.kubernetes.io/name')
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
                        properties:
                          ipBlock:
                            properties:
                              cidr:
                                type: string
                              except:
                                items:
                                  type: string
                                type: array
                            required:
                            - cidr
                            type: object
                          namespaceSelector:
                            properties:
                              matchExpressions:
                                items:
                                  properties:
                                    key:
                                      type: string
                                    operator:
                                      enum:
                                      - DoesNotExist
                                      - Exists
                                      - In
                                      - NotIn
                                      type: string
                                    values:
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
                                type: object
                            type: object
                          podSelector:
                            properties:
                              matchExpressions:
                                items:
                                  properties:
                                    key:
                                      type: string
                                    operator:
                                      enum:
                                      - DoesNotExist
                                      - Exists
                                      - In
                                      - NotIn
                                      type: string
                                    values:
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
                        audienceClaim:
                          description: |-
                            Claim that may name the audience instead of `aud`, such as `client_id` for Amazon Cognito. Nodes of
                            release 0.3 or earlier don't start with it.
                          maxLength: 256
                          minLength: 1
                          nullable: true
                          type: string
                        groupsClaim:
                          description: |-
                            Claim of a token that has the user's groups, such as `groups` or `realm_access.roles`. A `ChronikUser`
                            with `groupName` has the ACLs of a group. Nodes of release 0.3 or earlier don't start with it.
                          maxLength: 256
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
                        requiredClaims:
                          description: |-
                            Claims that tokens must have, as `NAME=VALUE`, such as `hd=example.com`. Several values of one claim
                            are alternatives. Nodes of release 0.3 or earlier don't start with them.
                          items:
                            maxLength: 512
                            pattern: ^[^,= ]+=[^, ][^,]*$
                            type: string
                          maxItems: 32
                          type: array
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
                      - message: jwksUrl, jwksCa, issuer, audience, audienceClaim, userNameClaim, groupsClaim and requiredClaims are for authentication of type OAuthBearer.
                        rule: self.type == 'OAuthBearer' || !(has(self.jwksUrl) || has(self.jwksCa) || has(self.issuer) || has(self.audience) || has(self.audienceClaim) || has(self.userNameClaim) || has(self.groupsClaim) || has(self.requiredClaims))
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
                          - message: Labels that start with chronik.io/ or apps.kubernetes.io/, and app.kubernetes.io/name, instance and managed-by, are reserved for the operator. Use other names.
                            rule: self.all(key, !key.startsWith('chronik.io/') && !key.startsWith('apps.kubernetes.io/') && key != 'app.kubernetes.io/instance' && key != 'app.kubernetes.io/managed-by' && key != 'app.kubernetes.io/name')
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
                      - message: Labels that start with chronik.io/ or apps.kubernetes.io/, and app.kubernetes.io/name, instance and managed-by, are reserved for the operator. Use other names.
                        rule: self.all(key, !key.startsWith('chronik.io/') && !key.startsWith('apps.kubernetes.io/') && key != 'app.kubernetes.io/instance' && key != 'app.kubernetes.io/managed-by' && key != 'app.kubernetes.io/name')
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
                            - message: Labels that start with chronik.io/ or apps.kubernetes.io/, and app.kubernetes.io/name, instance and managed-by, are reserved for the operator. Use other names.
                              rule: self.all(key, !key.startsWith('chronik.io/') && !key.startsWith('apps.kubernetes.io/') && key != 'app.kubernetes.io/instance' && key != 'app.kubernetes.io/managed-by' && key != 'app.kubernetes.io/name')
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
                          items:
                            properties:
                              name:
                                type: string
                              request:
                                type: string
                            required:
                            - name
                            type: object
                          type: array
                        limits:
                          additionalProperties:
                            maxLength: 32
                            minimum: 0.0
                            pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                          type: object
                        requests:
                          additionalProperties:
                            maxLength: 32
                            minimum: 0.0
                            pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                          type: object
                      type: object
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
                                - message: The size must be a quantity of at least 256Mi, such as 100Gi.
                                  optionalOldSelf: true
                                  rule: oldSelf.hasValue() && oldSelf.value() == self || isQuantity(self) && quantity(self).compareTo(quantity('256Mi')) >= 0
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
                          - message: The size must be a quantity of at least 256Mi, such as 100Gi.
                            optionalOldSelf: true
                            rule: oldSelf.hasValue() && oldSelf.value() == self || isQuantity(self) && quantity(self).compareTo(quantity('256Mi')) >= 0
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
                              properties:
                                preferredDuringSchedulingIgnoredDuringExecution:
                                  items:
                                    properties:
                                      preference:
                                        properties:
                                          matchExpressions:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                operator:
                                                  enum:
                                                  - DoesNotExist
                                                  - Exists
                                                  - Gt
                                                  - In
                                                  - Lt
                                                  - NotIn
                                                  type: string
                                                values:
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                              - key
                                              - operator
                                              type: object
                                            type: array
                                          matchFields:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                operator:
                                                  enum:
                                                  - In
                                                  - NotIn
                                                  type: string
                                                values:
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
                                  properties:
                                    nodeSelectorTerms:
                                      items:
                                        properties:
                                          matchExpressions:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                operator:
                                                  enum:
                                                  - DoesNotExist
                                                  - Exists
                                                  - Gt
                                                  - In
                                                  - Lt
                                                  - NotIn
                                                  type: string
                                                values:
                                                  items:
                                                    type: string
                                                  type: array
                                              required:
                                              - key
                                              - operator
                                              type: object
                                            type: array
                                          matchFields:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                operator:
                                                  enum:
                                                  - In
                                                  - NotIn
                                                  type: string
                                                values:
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
                              properties:
                                preferredDuringSchedulingIgnoredDuringExecution:
                                  items:
                                    properties:
                                      podAffinityTerm:
                                        properties:
                                          labelSelector:
                                            properties:
                                              matchExpressions:
                                                items:
                                                  properties:
                                                    key:
                                                      type: string
                                                    operator:
                                                      enum:
                                                      - DoesNotExist
                                                      - Exists
                                                      - In
                                                      - NotIn
                                                      type: string
                                                    values:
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
                                                type: object
                                            type: object
                                          matchLabelKeys:
                                            items:
                                              type: string
                                            type: array
                                          mismatchLabelKeys:
                                            items:
                                              type: string
                                            type: array
                                          namespaceSelector:
                                            properties:
                                              matchExpressions:
                                                items:
                                                  properties:
                                                    key:
                                                      type: string
                                                    operator:
                                                      enum:
                                                      - DoesNotExist
                                                      - Exists
                                                      - In
                                                      - NotIn
                                                      type: string
                                                    values:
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
                                                type: object
                                            type: object
                                          namespaces:
                                            items:
                                              type: string
                                            type: array
                                          topologyKey:
                                            type: string
                                        required:
                                        - topologyKey
                                        type: object
                                      weight:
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
                                  items:
                                    properties:
                                      labelSelector:
                                        properties:
                                          matchExpressions:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                operator:
                                                  enum:
                                                  - DoesNotExist
                                                  - Exists
                                                  - In
                                                  - NotIn
                                                  type: string
                                                values:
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
                                            type: object
                                        type: object
                                      matchLabelKeys:
                                        items:
                                          type: string
                                        type: array
                                      mismatchLabelKeys:
                                        items:
                                          type: string
                                        type: array
                                      namespaceSelector:
                                        properties:
                                          matchExpressions:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                operator:
                                                  enum:
                                                  - DoesNotExist
                                                  - Exists
                                                  - In
                                                  - NotIn
                                                  type: string
                                                values:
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
                                            type: object
                                        type: object
                                      namespaces:
                                        items:
                                          type: string
                                        type: array
                                      topologyKey:
                                        type: string
                                    required:
                                    - topologyKey
                                    type: object
                                  type: array
                              type: object
                            podAntiAffinity:
                              properties:
                                preferredDuringSchedulingIgnoredDuringExecution:
                                  items:
                                    properties:
                                      podAffinityTerm:
                                        properties:
                                          labelSelector:
                                            properties:
                                              matchExpressions:
                                                items:
                                                  properties:
                                                    key:
                                                      type: string
                                                    operator:
                                                      enum:
                                                      - DoesNotExist
                                                      - Exists
                                                      - In
                                                      - NotIn
                                                      type: string
                                                    values:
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
                                                type: object
                                            type: object
                                          matchLabelKeys:
                                            items:
                                              type: string
                                            type: array
                                          mismatchLabelKeys:
                                            items:
                                              type: string
                                            type: array
                                          namespaceSelector:
                                            properties:
                                              matchExpressions:
                                                items:
                                                  properties:
                                                    key:
                                                      type: string
                                                    operator:
                                                      enum:
                                                      - DoesNotExist
                                                      - Exists
                                                      - In
                                                      - NotIn
                                                      type: string
                                                    values:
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
                                                type: object
                                            type: object
                                          namespaces:
                                            items:
                                              type: string
                                            type: array
                                          topologyKey:
                                            type: string
                                        required:
                                        - topologyKey
                                        type: object
                                      weight:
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
                                  items:
                                    properties:
                                      labelSelector:
                                        properties:
                                          matchExpressions:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                operator:
                                                  enum:
                                                  - DoesNotExist
                                                  - Exists
                                                  - In
                                                  - NotIn
                                                  type: string
                                                values:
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
                                            type: object
                                        type: object
                                      matchLabelKeys:
                                        items:
                                          type: string
                                        type: array
                                      mismatchLabelKeys:
                                        items:
                                          type: string
                                        type: array
                                      namespaceSelector:
                                        properties:
                                          matchExpressions:
                                            items:
                                              properties:
                                                key:
                                                  type: string
                                                operator:
                                                  enum:
                                                  - DoesNotExist
                                                  - Exists
                                                  - In
                                                  - NotIn
                                                  type: string
                                                values:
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
                                            type: object
                                        type: object
                                      namespaces:
                                        items:
                                          type: string
                                        type: array
                                      topologyKey:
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
                              items:
                                properties:
                                  name:
                                    type: string
                                  request:
                                    type: string
                                required:
                                - name
                                type: object
                              type: array
                            limits:
                              additionalProperties:
                                maxLength: 32
                                minimum: 0.0
                                pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$
                                x-kubernetes-int-or-string: true
                              type: object
                            requests:
                              additionalProperties:
                                maxLength: 32
                                minimum: 0.0
                                pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$
                                x-kubernetes-int-or-string: true
                              type: object
                          type: object
                        containers:
                          description: Containers to run beside the broker, such as a log shipper.
                          items:
                            properties:
                              args:
                                items:
                                  type: string
                                type: array
                              command:
                                items:
                                  type: string
                                type: array
                              env:
                                items:
                                  properties:
                                    name:
                                      type: string
                                    value:
                                      type: string
                                    valueFrom:
                                      properties:
                                        configMapKeyRef:
                                          properties:
                                            key:
                                              type: string
                                            name:
                                              type: string
                                            optional:
                                              type: boolean
                                          required:
                                          - key
                                          - name
                                          type: object
                                        fieldRef:
                                          properties:
                                            apiVersion:
                                              type: string
                                            fieldPath:
                                              type: string
                                          required:
                                          - fieldPath
                                          type: object
                                        fileKeyRef:
                                          properties:
                                            key:
                                              type: string
                                            optional:
                                              type: boolean
                                            path:
                                              type: string
                                            volumeName:
                                              type: string
                                          required:
                                          - key
                                          - path
                                          - volumeName
                                          type: object
                                        resourceFieldRef:
                                          properties:
                                            containerName:
                                              type: string
                                            divisor:
                                              maximum: 2147483647.0
                                              minimum: -2147483648.0
                                              nullable: true
                                              x-kubernetes-int-or-string: true
                                            resource:
                                              type: string
                                          required:
                                          - resource
                                          type: object
                                        secretKeyRef:
                                          properties:
                                            key:
                                              type: string
                                            name:
                                              type: string
                                            optional:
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
                                items:
                                  properties:
                                    configMapRef:
                                      properties:
                                        name:
                                          type: string
                                        optional:
                                          type: boolean
                                      required:
                                      - name
                                      type: object
                                    prefix:
                                      type: string
                                    secretRef:
                                      properties:
                                        name:
                                          type: string
                                        optional:
                                          type: boolean
                                      required:
                                      - name
                                      type: object
                                  type: object
                                type: array
                              image:
                                type: string
                              imagePullPolicy:
                                type: string
                              lifecycle:
                                properties:
                                  postStart:
                                    properties:
                                      exec:
                                        properties:
                                          command:
                                            items:
                                              type: string
                                            type: array
                                        type: object
                                      httpGet:
                                        properties:
                                          host:
                                            type: string
                                          httpHeaders:
                                            items:
                                              properties:
                                                name:
                                                  type: string
                                                value:
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            type: array
                                          path:
                                            type: string
                                          port:
                                            maximum: 2147483647.0
                                            minimum: -2147483648.0
                                            x-kubernetes-int-or-string: true
                                          scheme:
                                            type: string
                                        required:
                                        - port
                                        type: object
                                      sleep:
                                        properties:
                                          seconds:
                                            format: int64
                                            type: integer
                                        required:
                                        - seconds
                                        type: object
                                      tcpSocket:
                                        properties:
                                          host:
                                            type: string
                                          port:
                                            maximum: 2147483647.0
                                            minimum: -2147483648.0
                                            x-kubernetes-int-or-string: true
                                        required:
                                        - port
                                        type: object
                                    type: object
                                  preStop:
                                    properties:
                                      exec:
                                        properties:
                                          command:
                                            items:
                                              type: string
                                            type: array
                                        type: object
                                      httpGet:
                                        properties:
                                          host:
                                            type: string
                                          httpHeaders:
                                            items:
                                              properties:
                                                name:
                                                  type: string
                                                value:
                                                  type: string
                                              required:
                                              - name
                                              - value
                                              type: object
                                            type: array
                                          path:
                                            type: string
                                          port:
                                            maximum: 2147483647.0
                                            minimum: -2147483648.0
                                            x-kubernetes-int-or-string: true
                                          scheme:
                                            type: string
                                        required:
                                        - port
                                        type: object
                                      sleep:
                                        properties:
                                          seconds:
                                            format: int64
                                            type: integer
                                        required:
                                        - seconds
                                        type: object
                                      tcpSocket:
                                        properties:
                                          host:
                                            type: string
                                          port:
                                            maximum: 2147483647.0
                                            minimum: -2147483648.0
                                            x-kubernetes-int-or-string: true
                                        required:
                                        - port
                                        type: object
                                    type: object
                                  stopSignal:
                                    type: string
                                type: object
                              livenessProbe:
                                properties:
                                  exec:
                                    properties:
                                      command:
                                        items:
                                          type: string
                                        type: array
                                    type: object
                                  failureThreshold:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  grpc:
                                    properties:
                                      port:
                                        format: int32
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        type: integer
                                      service:
                                        type: string
                                    required:
                                    - port
                                    type: object
                                  httpGet:
                                    properties:
                                      host:
                                        type: string
                                      httpHeaders:
                                        items:
                                          properties:
                                            name:
                                              type: string
                                            value:
                                              type: string
                                          required:
                                          - name
                                          - value
                                          type: object
                                        type: array
                                      path:
                                        type: string
                                      port:
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        x-kubernetes-int-or-string: true
                                      scheme:
                                        type: string
                                    required:
                                    - port
                                    type: object
                                  initialDelaySeconds:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  periodSeconds:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  successThreshold:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  tcpSocket:
                                    properties:
                                      host:
                                        type: string
                                      port:
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        x-kubernetes-int-or-string: true
                                    required:
                                    - port
                                    type: object
                                  terminationGracePeriodSeconds:
                                    format: int64
                                    type: integer
                                  timeoutSeconds:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                type: object
                              name:
                                type: string
                              ports:
                                items:
                                  properties:
                                    containerPort:
                                      format: int32
                                      maximum: 2147483647.0
                                      minimum: -2147483648.0
                                      type: integer
                                    hostIP:
                                      type: string
                                    hostPort:
                                      format: int32
                                      maximum: 2147483647.0
                                      minimum: -2147483648.0
                                      type: integer
                                    name:
                                      type: string
                                    protocol:
                                      type: string
                                  required:
                                  - containerPort
                                  type: object
                                type: array
                              readinessProbe:
                                properties:
                                  exec:
                                    properties:
                                      command:
                                        items:
                                          type: string
                                        type: array
                                    type: object
                                  failureThreshold:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  grpc:
                                    properties:
                                      port:
                                        format: int32
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        type: integer
                                      service:
                                        type: string
                                    required:
                                    - port
                                    type: object
                                  httpGet:
                                    properties:
                                      host:
                                        type: string
                                      httpHeaders:
                                        items:
                                          properties:
                                            name:
                                              type: string
                                            value:
                                              type: string
                                          required:
                                          - name
                                          - value
                                          type: object
                                        type: array
                                      path:
                                        type: string
                                      port:
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        x-kubernetes-int-or-string: true
                                      scheme:
                                        type: string
                                    required:
                                    - port
                                    type: object
                                  initialDelaySeconds:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  periodSeconds:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  successThreshold:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  tcpSocket:
                                    properties:
                                      host:
                                        type: string
                                      port:
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        x-kubernetes-int-or-string: true
                                    required:
                                    - port
                                    type: object
                                  terminationGracePeriodSeconds:
                                    format: int64
                                    type: integer
                                  timeoutSeconds:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                type: object
                              resizePolicy:
                                items:
                                  properties:
                                    resourceName:
                                      type: string
                                    restartPolicy:
                                      type: string
                                  required:
                                  - resourceName
                                  - restartPolicy
                                  type: object
                                type: array
                              resources:
                                properties:
                                  claims:
                                    items:
                                      properties:
                                        name:
                                          type: string
                                        request:
                                          type: string
                                      required:
                                      - name
                                      type: object
                                    type: array
                                  limits:
                                    additionalProperties:
                                      maxLength: 32
                                      minimum: 0.0
                                      pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$
                                      x-kubernetes-int-or-string: true
                                    type: object
                                  requests:
                                    additionalProperties:
                                      maxLength: 32
                                      minimum: 0.0
                                      pattern: ^\+?([0-9]+(\.[0-9]*)?|\.[0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][-+]?[0-9]{1,2})?$
                                      x-kubernetes-int-or-string: true
                                    type: object
                                type: object
                              restartPolicy:
                                type: string
                              restartPolicyRules:
                                items:
                                  properties:
                                    action:
                                      type: string
                                    exitCodes:
                                      properties:
                                        operator:
                                          type: string
                                        values:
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
                                properties:
                                  allowPrivilegeEscalation:
                                    type: boolean
                                  appArmorProfile:
                                    properties:
                                      localhostProfile:
                                        type: string
                                      type:
                                        type: string
                                    required:
                                    - type
                                    type: object
                                  capabilities:
                                    properties:
                                      add:
                                        items:
                                          type: string
                                        type: array
                                      drop:
                                        items:
                                          type: string
                                        type: array
                                    type: object
                                  privileged:
                                    type: boolean
                                  procMount:
                                    type: string
                                  readOnlyRootFilesystem:
                                    type: boolean
                                  runAsGroup:
                                    format: int64
                                    type: integer
                                  runAsNonRoot:
                                    type: boolean
                                  runAsUser:
                                    format: int64
                                    type: integer
                                  seLinuxOptions:
                                    properties:
                                      level:
                                        type: string
                                      role:
                                        type: string
                                      type:
                                        type: string
                                      user:
                                        type: string
                                    type: object
                                  seccompProfile:
                                    properties:
                                      localhostProfile:
                                        type: string
                                      type:
                                        type: string
                                    required:
                                    - type
                                    type: object
                                  windowsOptions:
                                    properties:
                                      gmsaCredentialSpec:
                                        type: string
                                      gmsaCredentialSpecName:
                                        type: string
                                      hostProcess:
                                        type: boolean
                                      runAsUserName:
                                        type: string
                                    type: object
                                type: object
                              startupProbe:
                                properties:
                                  exec:
                                    properties:
                                      command:
                                        items:
                                          type: string
                                        type: array
                                    type: object
                                  failureThreshold:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  grpc:
                                    properties:
                                      port:
                                        format: int32
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        type: integer
                                      service:
                                        type: string
                                    required:
                                    - port
                                    type: object
                                  httpGet:
                                    properties:
                                      host:
                                        type: string
                                      httpHeaders:
                                        items:
                                          properties:
                                            name:
                                              type: string
                                            value:
                                              type: string
                                          required:
                                          - name
                                          - value
                                          type: object
                                        type: array
                                      path:
                                        type: string
                                      port:
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        x-kubernetes-int-or-string: true
                                      scheme:
                                        type: string
                                    required:
                                    - port
                                    type: object
                                  initialDelaySeconds:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  periodSeconds:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  successThreshold:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  tcpSocket:
                                    properties:
                                      host:
                                        type: string
                                      port:
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        x-kubernetes-int-or-string: true
                                    required:
                                    - port
                                    type: object
                                  terminationGracePeriodSeconds:
                                    format: int64
                                    type: integer
                                  timeoutSeconds:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                type: object
                              stdin:
                                type: boolean
                              stdinOnce:
                                type: boolean
                              terminationMessagePath:
                                type: string
                              terminationMessagePolicy:
                                type: string
                              tty:
                                type: boolean
                              volumeDevices:
                                items:
                                  properties:
                                    devicePath:
                                      type: string
                                    name:
                                      type: string
                                  required:
                                  - devicePath
                                  - name
                                  type: object
                                type: array
                              volumeMounts:
                                items:
                                  properties:
                                    mountPath:
                                      type: string
                                    mountPropagation:
                                      type: string
                                    name:
                                      type: string
                                    readOnly:
                                      type: boolean
                                    recursiveReadOnly:
                                      type: string
                                    subPath:
                                      type: string
                                    subPathExpr:
                                      type: string
                                  required:
                                  - mountPath
                                  - name
                                  type: object
                                type: array
                              workingDir:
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
                              items:
                                type: string
                              type: array
                            options:
                              items:
                                properties:
                                  name:
                                    type: string
                                  value:
                                    type: string
                                type: object
                              type: array
                            searches:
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
                            properties:
                              name:
                                type: string
                              value:
                                type: string
                              valueFrom:
                                properties:
                                  configMapKeyRef:
                                    properties:
                                      key:
                                        type: string
                                      name:
                                        type: string
                                      optional:
                                        type: boolean
                                    required:
                                    - key
                                    - name
                                    type: object
                                  fieldRef:
                                    properties:
                                      apiVersion:
                                        type: string
                                      fieldPath:
                                        type: string
                                    required:
                                    - fieldPath
                                    type: object
                                  fileKeyRef:
                                    properties:
                                      key:
                                        type: string
                                      optional:
                                        type: boolean
                                      path:
                                        type: string
                                      volumeName:
                                        type: string
                                    required:
                                    - key
                                    - path
                                    - volumeName
                                    type: object
                                  resourceFieldRef:
                                    properties:
                                      containerName:
                                        type: string
                                      divisor:
                                        maximum: 2147483647.0
                                        minimum: -2147483648.0
                                        nullable: true
                                        x-kubernetes-int-or-string: true
                                      resource:
                                        type: string
                                    required:
                                    - resource
                                    type: object
                                  secretKeyRef:
                                    properties:
                                      key:
                                        type: string
                                      name:
                                        type: string
                                      optional:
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
                          - message: Labels that start with chronik.io/ or apps.kubernetes.io/, and app.kubernetes.io/name, instance and managed-by, are reserved for the operator. Use other names.
                            rule: self.all(key, !key.startsWith('chronik.io/') && !key.startsWith('apps.kubernetes.io/') && key != 'app.kubernetes.io/instance' && key != 'app.kubernetes.io/managed-by' && key != 'app.kubernetes.io/name')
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
                              properties:
                                localhostProfile:
                                  type: string
                                type:
                                  type: string
                              required:
                              - type
                              type: object
                            fsGroup:
                              format: int64
                              type: integer
                            fsGroupChangePolicy:
                              type: string
                            runAsGroup:
                              format: int64
                              type: integer
                            runAsNonRoot:
                              type: boolean
                            runAsUser:
                              format: int64
                              type: integer
                            seLinuxChangePolicy:
                              type: string
                            seLinuxOptions:
                              properties:
                                level:
                                  type: string
                                role:
                                  type: string
                                type:
                                  type: string
                                user:
                                  type: string
                              type: object
                            seccompProfile:
                              properties:
                                localhostProfile:
                                  type: string
                                type:
                                  type: string
                              required:
                              - type
                              type: object
                            supplementalGroups:
                              items:
                                format: int64
                                type: integer
                              type: array
                            supplementalGroupsPolicy:
                              type: string
                            sysctls:
                              items:
                                properties:
                                  name:
                                    type: string
                                  value:
                                    type: string
                                required:
                                - name
                                - value
                                type: object
                              type: array
                            windowsOptions:
                              properties:
                                gmsaCredentialSpec:
                                  type: string
                                gmsaCredentialSpecName:
                                  type: string
                                hostProcess:
                                  type: boolean
                                runAsUserName:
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
                            properties:
                              effect:
                                enum:
                                - ''
                                - NoExecute
                                - NoSchedule
                                - PreferNoSchedule
                                type: string
                              key:
                                type: string
                              operator:
                                enum:
                                - ''
                                - Equal
                                - Exists
                                type: string
                              tolerationSeconds:
                                format: int64
                                type: integer
                              value:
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
                          description: |-
                            How the pods are spread over zones, Kubernetes nodes or other topology domains. Without it,
                            pods of the same cluster are preferably scheduled in different zones.
                          items:
                            properties:
                              labelSelector:
                                properties:
                                  matchExpressions:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        operator:
                                          enum:
                                          - DoesNotExist
                                          - Exists
                                          - In
                                          - NotIn
                                          type: string
                                        values:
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
                                    type: object
                                type: object
                              matchLabelKeys:
                                items:
                                  type: string
                                type: array
                              maxSkew:
                                format: int32
                                maximum: 2147483647.0
                                minimum: 1.0
                                type: integer
                              minDomains:
                                format: int32
                                maximum: 2147483647.0
                                minimum: 1.0
                                type: integer
                              nodeAffinityPolicy:
                                enum:
                                - Honor
                                - Ignore
                                type: string
                              nodeTaintsPolicy:
                                enum:
                                - Honor
                                - Ignore
                                type: string
                              topologyKey:
                                type: string
                              whenUnsatisfiable:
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
                            properties:
                              mountPath:
                                type: string
                              mountPropagation:
                                type: string
                              name:
                                type: string
                              readOnly:
                                type: boolean
                              recursiveReadOnly:
                                type: string
                              subPath:
                                type: string
                              subPathExpr:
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
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  items:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        mode:
                                          format: int32
                                          maximum: 2147483647.0
                                          minimum: -2147483648.0
                                          type: integer
                                        path:
                                          type: string
                                      required:
                                      - key
                                      - path
                                      type: object
                                    type: array
                                  name:
                                    type: string
                                  optional:
                                    type: boolean
                                required:
                                - name
                                type: object
                              csi:
                                description: A volume that a CSI driver creates for the pod.
                                nullable: true
                                properties:
                                  driver:
                                    type: string
                                  fsType:
                                    type: string
                                  nodePublishSecretRef:
                                    properties:
                                      name:
                                        type: string
                                    required:
                                    - name
                                    type: object
                                  readOnly:
                                    type: boolean
                                  volumeAttributes:
                                    additionalProperties:
                                      type: string
                                    type: object
                                required:
                                - driver
                                type: object
                              emptyDir:
                                description: An empty folder, which is deleted with the pod.
                                nullable: true
                                properties:
                                  medium:
                                    type: string
                                  sizeLimit:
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
                                    type: string
                                  readOnly:
                                    type: boolean
                                required:
                                - claimName
                                type: object
                              projected:
                                description: Files from several sources.
                                nullable: true
                                properties:
                                  defaultMode:
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  sources:
                                    items:
                                      properties:
                                        clusterTrustBundle:
                                          properties:
                                            labelSelector:
                                              properties:
                                                matchExpressions:
                                                  items:
                                                    properties:
                                                      key:
                                                        type: string
                                                      operator:
                                                        enum:
                                                        - DoesNotExist
                                                        - Exists
                                                        - In
                                                        - NotIn
                                                        type: string
                                                      values:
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
                                                  type: object
                                              type: object
                                            name:
                                              type: string
                                            optional:
                                              type: boolean
                                            path:
                                              type: string
                                            signerName:
                                              type: string
                                          required:
                                          - path
                                          type: object
                                        configMap:
                                          properties:
                                            items:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  mode:
                                                    format: int32
                                                    maximum: 2147483647.0
                                                    minimum: -2147483648.0
                                                    type: integer
                                                  path:
                                                    type: string
                                                required:
                                                - key
                                                - path
                                                type: object
                                              type: array
                                            name:
                                              type: string
                                            optional:
                                              type: boolean
                                          required:
                                          - name
                                          type: object
                                        downwardAPI:
                                          properties:
                                            items:
                                              items:
                                                properties:
                                                  fieldRef:
                                                    properties:
                                                      apiVersion:
                                                        type: string
                                                      fieldPath:
                                                        type: string
                                                    required:
                                                    - fieldPath
                                                    type: object
                                                  mode:
                                                    format: int32
                                                    maximum: 2147483647.0
                                                    minimum: -2147483648.0
                                                    type: integer
                                                  path:
                                                    type: string
                                                  resourceFieldRef:
                                                    properties:
                                                      containerName:
                                                        type: string
                                                      divisor:
                                                        maximum: 2147483647.0
                                                        minimum: -2147483648.0
                                                        nullable: true
                                                        x-kubernetes-int-or-string: true
                                                      resource:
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
                                          properties:
                                            certificateChainPath:
                                              type: string
                                            credentialBundlePath:
                                              type: string
                                            keyPath:
                                              type: string
                                            keyType:
                                              type: string
                                            maxExpirationSeconds:
                                              format: int32
                                              maximum: 2147483647.0
                                              minimum: -2147483648.0
                                              type: integer
                                            signerName:
                                              type: string
                                          required:
                                          - keyType
                                          - signerName
                                          type: object
                                        secret:
                                          properties:
                                            items:
                                              items:
                                                properties:
                                                  key:
                                                    type: string
                                                  mode:
                                                    format: int32
                                                    maximum: 2147483647.0
                                                    minimum: -2147483648.0
                                                    type: integer
                                                  path:
                                                    type: string
                                                required:
                                                - key
                                                - path
                                                type: object
                                              type: array
                                            name:
                                              type: string
                                            optional:
                                              type: boolean
                                          required:
                                          - name
                                          type: object
                                        serviceAccountToken:
                                          properties:
                                            audience:
                                              type: string
                                            expirationSeconds:
                                              format: int64
                                              type: integer
                                            path:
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
                                    format: int32
                                    maximum: 2147483647.0
                                    minimum: -2147483648.0
                                    type: integer
                                  items:
                                    items:
                                      properties:
                                        key:
                                          type: string
                                        mode:
                                          format: int32
                                          maximum: 2147483647.0
                                          minimum: -2147483648.0
                                          type: integer
                                        path:
                                          type: string
                                      required:
                                      - key
                                      - path
                                      type: object
                                    type: array
                                  optional:
                                    type: boolean
                                  secretName:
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
                  scale-up, after all of them have joined, and moves replicas that needlessly share a zone.
                  `Continuous` does the same, and also keeps disk use, traffic and leaders of all nodes even.
                enum:
                - Manual
                - OnScale
                - Continuous
                type: string
              replaceLostVolumes:
                description: |-
                  Whether the operator gives a node empty volumes when the machine with its local volume is gone,
                  which means that the Kubernetes Node has been deleted for `replaceLostVolumesAfter`.
                  It replaces the volumes of one
                  node at a time, none while a third of the nodes are away or there is no Raft leader, and none that
                  may have the last copy of a partition. Off by default. A change restarts no node.
                type: boolean
              replaceLostVolumesAfter:
                description: |-
                  How long a machine may be gone before `replaceLostVolumes` gives up its volumes. Defaults to `15m`.
                  The time begins again after an outage of the cluster. A change restarts no node.
                maxLength: 32
                nullable: true
                type: string
                x-kubernetes-validations:
                - message: This must be a duration above zero in days, hours, minutes and seconds, such as 30s, 1h30m or 7d.
                  rule: self.matches('^([0-9]{1,4}d)?([0-9]{1,5}h)?([0-9]{1,5}m)?([0-9]{1,7}s)?$') && self.matches('[1-9]')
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
              schemaRegistry:
                description: |-
                  Turns the schema registry on, behind the Service `CLUSTER-registry` on port 9691. The Secret of each
                  `ChronikAccess` gets its URL. A change restarts the nodes one after the other. It waits until all
                  nodes run release 0.3 or later. Without this field the schemas stay in the topic `_schemas`.
                nullable: true
                properties:
                  listener:
                    description: Name of the listener whose logins, certificate and `allowedPeers` the registry uses.
                    maxLength: 15
                    minLength: 1
                    type: string
                required:
                - listener
                type: object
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
            - message: default.replication.factor in config is more than the cluster has nodes. Lower it, or remove it.
              optionalOldSelf: true
              rule: '!has(self.config) || !has(self.config.default__dot__replication__dot__factor) || (type(self.config.default__dot__replication__dot__factor) == int ? self.config.default__dot__replication__dot__factor < 0 : !self.config.default__dot__replication__dot__factor.matches(''^[0-9]{1,18}$'')) || int(self.config.default__dot__replication__dot__factor) <= self.pools.map(p, p.?replicas.orValue(self.?replicas.orValue(0))).sum() || oldSelf.hasValue() && has(oldSelf.value().config) && (has(oldSelf.value().config.default__dot__replication__dot__factor) ? oldSelf.value().config.default__dot__replication__dot__factor == self.config.default__dot__replication__dot__factor : dyn(oldSelf.value().config)[?''default.replication.factor''].orValue('''') == self.config.default__dot__replication__dot__factor)'
            - message: min.insync.replicas in config is more than the cluster has nodes. Lower it, or remove it.
              optionalOldSelf: true
              rule: '!has(self.config) || !has(self.config.min__dot__insync__dot__replicas) || (type(self.config.min__dot__insync__dot__replicas) == int ? self.config.min__dot__insync__dot__replicas < 0 : !self.config.min__dot__insync__dot__replicas.matches(''^[0-9]{1,18}$'')) || int(self.config.min__dot__insync__dot__replicas) <= self.pools.map(p, p.?replicas.orValue(self.?replicas.orValue(0))).sum() || oldSelf.hasValue() && has(oldSelf.value().config) && (has(oldSelf.value().config.min__dot__insync__dot__replicas) ? oldSelf.value().config.min__dot__insync__dot__replicas == self.config.min__dot__insync__dot__replicas : dyn(oldSelf.value().config)[?''min.insync.replicas''].orValue('''') == self.config.min__dot__insync__dot__replicas)'
            - message: log.retention.ms in config is less than a second, which deletes all records. A week is 604800000, and -1 keeps them.
              optionalOldSelf: true
              rule: '!has(self.config) || !has(self.config.log__dot__retention__dot__ms) || (type(self.config.log__dot__retention__dot__ms) == int ? self.config.log__dot__retention__dot__ms < 0 : !self.config.log__dot__retention__dot__ms.matches(''^[0-9]{1,18}$'')) || int(self.config.log__dot__retention__dot__ms) >= 1000 || oldSelf.hasValue() && has(oldSelf.value().config) && (has(oldSelf.value().config.log__dot__retention__dot__ms) ? oldSelf.value().config.log__dot__retention__dot__ms == self.config.log__dot__retention__dot__ms : dyn(oldSelf.value().config)[?''log.retention.ms''].orValue('''') == self.config.log__dot__retention__dot__ms)'
            - message: console.listener must be the name of a listener. The default listener is called kafka.
              rule: '!has(self.console) || self.listeners.exists(l, l.name == self.console.listener)'
            - message: With a console, no listener can have its port 9591, or be called console.
              rule: '!has(self.console) || self.listeners.all(l, l.port != 9591 && l.name != ''console'')'
            - message: console.oidc needs console.url, and a console.listener with authentication of type OAuthBearer.
              rule: '!has(self.console) || !has(self.console.oidc) || has(self.console.url) && self.listeners.exists(l, l.name == self.console.listener && has(l.authentication) && l.authentication.type == ''OAuthBearer'')'
            - message: console.oidc.parameters has a parameter that the console sets itself, such as scope or response_mode. Remove it.
              rule: '!has(self.console) || !has(self.console.oidc) || !has(self.console.oidc.parameters) || !self.console.oidc.parameters.matches(''(^|&)(client_id|code_challenge|code_challenge_method|nonce|redirect_uri|response_mode|response_type|scope|state)='')'
            - message: schemaRegistry.listener must be the name of a listener. The default listener is called kafka.
              rule: '!has(self.schemaRegistry) || self.listeners.exists(l, l.name == self.schemaRegistry.listener)'
            - message: With a schema registry, no listener can have its port 9691, or be called registry.
              rule: '!has(self.schemaRegistry) || self.listeners.all(l, l.port != 9691 && l.name != ''registry'')'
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
                  the message says what to do. `DataSafe`: every partition has several replicas, and all are in sync.
                  `ListenersReady`: all nodes have the listeners and the authorization of the spec. `Balanced`:
                  the load of the nodes is even. It is present with `rebalance: Continuous`, or while a node has
                  no partitions. `BackupHealthy`: the last backup is recent and complete. It is present with
                  `objectStorage`, and has no effect on `Ready`. `ZoneRedundant`: a majority of the voters
                  survives the loss of any zone, and each partition is in as many zones as possible. It is absent if
                  zones are unknown, is never `True` for a single voter, and has no effect on `Ready`.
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
