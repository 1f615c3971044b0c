# Generated from operator/src/crd. Run `make crds` to update it.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    chronik.io/version: 0.4.0
  name: chronikaccesses.chronik.io
spec:
  group: chronik.io
  names:
    kind: ChronikAccess
    plural: chronikaccesses
    shortNames:
    - cha
    singular: chronikaccess
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.user.name
      name: User
      type: string
    - jsonPath: .status.listener
      name: Listener
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Why the Secret is not delivered
      jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Status
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A Secret of the same name with everything that an application needs to connect to a cluster.
        properties:
          spec:
            description: Which user the application connects as, and to which listener.
            properties:
              listener:
                description: |-
                  Name of the cluster's listener. Defaults to one with the user's kind of authentication. Internal
                  listeners are preferred, then those with TLS, then the first in the cluster's spec.
                maxLength: 15
                minLength: 1
                nullable: true
                type: string
              template:
                description: Additions to the Secret.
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
              user:
                description: The `ChronikUser` to connect as. It names the cluster.
                properties:
                  name:
                    description: Name of the resource.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                    type: string
                  namespace:
                    description: |-
                      Its namespace. Defaults to that of this resource. A user in another namespace must list this one
                      in its `allowedNamespaces`.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - name
                type: object
            required:
            - user
            type: object
          status:
            default:
              conditions:
              - lastTransitionTime: 1970-01-01T00:00:00Z
                message: The operator has not seen the resource yet. It must watch this namespace.
                reason: Pending
                status: Unknown
                type: Ready
              observedGeneration: -1
            description: Observed state of the Secret.
            nullable: true
            properties:
              binding:
                description: The Secret, as the Service Binding specification names it. Absent while there is none.
                nullable: true
                properties:
                  name:
                    default: ''
                    description: Name of the Secret.
                    type: string
                type: object
              conditions:
                default: []
                description: 'Conditions of the resource. `Ready`: the Secret is up to date.'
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
              listener:
                description: Name of the listener that the Secret connects to.
                nullable: true
                type: string
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                nullable: true
                type: integer
            type: object
        required:
        - spec
        title: ChronikAccess
        type: object
    served: true
    storage: true
    subresources:
      status: {}
