{{- /* As `etcdpilot operator manifests --only definition` prints it. */ -}}
{{- if .Values.definition }}
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: etcdclusters.etcdpilot.invalid
  annotations:
    helm.sh/resource-policy: keep
spec:
  group: etcdpilot.invalid
  scope: Namespaced
  names:
    kind: EtcdCluster
    plural: etcdclusters
    singular: etcdcluster
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
      scale:
        specReplicasPath: .spec.members
        statusReplicasPath: .status.voters
    additionalPrinterColumns:
    - name: Phase
      type: string
      jsonPath: .status.phase
    - name: Voters
      type: integer
      jsonPath: .status.voters
    - name: Working
      type: integer
      jsonPath: .status.workingVoters
    - name: Version
      type: string
      jsonPath: .status.version
    - name: Approve
      type: string
      jsonPath: .status.conditions[?(@.type=="ApprovalNeeded")].status
    - name: Warnings
      type: integer
      jsonPath: .status.warningCount
    - name: Backup
      type: date
      jsonPath: .status.lastBackup.time
    - name: Age
      type: date
      jsonPath: .metadata.creationTimestamp
    schema:
      openAPIV3Schema:
        description: An etcd cluster. Deleting it deletes neither pods nor data.
        type: object
        required:
        - spec
        properties:
          spec:
            description: A cluster file of etcdpilot.
            type: object
            properties:
              token:
                description: 'etcd''s initial-cluster-token. Default: a random one.'
                x-kubernetes-preserve-unknown-fields: true
                maxProperties: 0
                maxItems: 0
                nullable: true
              etcd:
                description: Release and options of etcd.
                type: object
                properties:
                  version:
                    description: Release, such as 3.5.37.
                    type: string
                    nullable: true
                  options:
                    description: etcd's own options, without the leading dashes.
                    type: object
                    additionalProperties:
                      x-kubernetes-preserve-unknown-fields: true
                      maxProperties: 0
                      nullable: true
                    nullable: true
                  watch-after-change:
                    description: 'How long the first member with a new configuration or release must keep running before the
                      next one gets it. Default: $ETCDPILOT_WATCH_AFTER_CHANGE, or 15s; 0s for local members.'
                    x-kubernetes-int-or-string: true
                    nullable: true
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - rule: dyn(self).all(key, key in ['version', 'options', 'watch-after-change', 'watch__dash__after__dash__change'])
                  message: 'has an unknown key; keys here: version, options, watch-after-change'
                nullable: true
              hosts:
                description: Settings for the pods of all members.
                type: object
                properties:
                  kind:
                    description: 'Values: kubernetes.'
                    type: string
                    allOf:
                    - enum:
                      - kubernetes
                    nullable: true
                  kubernetes:
                    description: 'Where and how the pods run. Only with `kind: kubernetes`.'
                    type: object
                    properties:
                      image:
                        description: 'Repository of etcd''s image, whose tags are like v3.6.18. For other tags, write the
                          whole name with {version} in it. From etcd 3.8 on, registry.k8s.io/etcd takes the place of the default.
                          Default: gcr.io/etcd-development/etcd.'
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      tools-image:
                        description: 'An image with sh and the tools of BusyBox or coreutils, with which volumes are read.
                          Members do not use it. Default: docker.io/library/busybox:stable.'
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      pull-policy:
                        description: 'With Always, no member can start while the registry is down. Values: IfNotPresent, Always,
                          Never. Default: IfNotPresent.'
                        type: string
                        allOf:
                        - enum:
                          - IfNotPresent
                          - Always
                          - Never
                        nullable: true
                      pull-secrets:
                        description: Secrets with logins for the registry.
                        type: array
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 0
                          maxItems: 0
                          nullable: true
                        nullable: true
                      resources:
                        description: 'Of each member. Default: requests of 100m and 256Mi, and no limits.'
                        type: object
                        properties:
                          requests:
                            description: As in a container.
                            type: object
                            properties:
                              cpu:
                                description: Cores, such as 500m.
                                x-kubernetes-preserve-unknown-fields: true
                                maxProperties: 0
                                maxItems: 0
                                nullable: true
                              memory:
                                description: Bytes, such as 1Gi.
                                x-kubernetes-preserve-unknown-fields: true
                                maxProperties: 0
                                maxItems: 0
                                nullable: true
                              ephemeral-storage:
                                description: Bytes for the log on the node.
                                x-kubernetes-preserve-unknown-fields: true
                                maxProperties: 0
                                maxItems: 0
                                nullable: true
                            x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-validations:
                            - rule: dyn(self).all(key, key in ['cpu', 'memory', 'ephemeral-storage', 'ephemeral__dash__storage'])
                              message: 'has an unknown key; keys here: cpu, memory, ephemeral-storage'
                            nullable: true
                          limits:
                            description: As in a container.
                            type: object
                            properties:
                              cpu:
                                description: Cores, such as 500m.
                                x-kubernetes-preserve-unknown-fields: true
                                maxProperties: 0
                                maxItems: 0
                                nullable: true
                              memory:
                                description: Bytes, such as 1Gi.
                                x-kubernetes-preserve-unknown-fields: true
                                maxProperties: 0
                                maxItems: 0
                                nullable: true
                              ephemeral-storage:
                                description: Bytes for the log on the node.
                                x-kubernetes-preserve-unknown-fields: true
                                maxProperties: 0
                                maxItems: 0
                                nullable: true
                            x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-validations:
                            - rule: dyn(self).all(key, key in ['cpu', 'memory', 'ephemeral-storage', 'ephemeral__dash__storage'])
                              message: 'has an unknown key; keys here: cpu, memory, ephemeral-storage'
                            nullable: true
                        x-kubernetes-preserve-unknown-fields: true
                        x-kubernetes-validations:
                        - rule: dyn(self).all(key, key in ['requests', 'limits'])
                          message: 'has an unknown key; keys here: requests, limits'
                        nullable: true
                      storage:
                        description: The volume of each member.
                        type: object
                        properties:
                          class:
                            description: 'StorageClass of new volumes. Default: the default one.'
                            x-kubernetes-preserve-unknown-fields: true
                            maxProperties: 0
                            maxItems: 0
                            nullable: true
                          size:
                            description: 'Volumes grow to this size, if their class allows it. Default: 8Gi.'
                            x-kubernetes-preserve-unknown-fields: true
                            maxProperties: 0
                            maxItems: 0
                            nullable: true
                        x-kubernetes-preserve-unknown-fields: true
                        x-kubernetes-validations:
                        - rule: dyn(self).all(key, key in ['class', 'size'])
                          message: 'has an unknown key; keys here: class, size'
                        nullable: true
                      node-selector:
                        description: Labels that a node must have.
                        type: object
                        additionalProperties:
                          x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 0
                          maxItems: 0
                          nullable: true
                        nullable: true
                      tolerations:
                        description: Taints that a node may have.
                        type: array
                        items:
                          description: As in a pod.
                          type: object
                          properties:
                            key:
                              description: Key of the taint.
                              x-kubernetes-preserve-unknown-fields: true
                              maxProperties: 0
                              maxItems: 0
                              nullable: true
                            operator:
                              description: 'Exists: with any value. Default: Equal. Values: Equal, Exists.'
                              type: string
                              allOf:
                              - enum:
                                - Equal
                                - Exists
                              nullable: true
                            value:
                              description: Value of the taint.
                              x-kubernetes-preserve-unknown-fields: true
                              maxProperties: 0
                              maxItems: 0
                              nullable: true
                            effect:
                              description: 'Effect of the taint. Default: any. Values: NoSchedule, PreferNoSchedule, NoExecute.'
                              type: string
                              allOf:
                              - enum:
                                - NoSchedule
                                - PreferNoSchedule
                                - NoExecute
                              nullable: true
                            tolerationSeconds:
                              description: How long a pod stays with NoExecute.
                              x-kubernetes-int-or-string: true
                              pattern: ^[0-9]+$
                              nullable: true
                          x-kubernetes-preserve-unknown-fields: true
                          x-kubernetes-validations:
                          - rule: dyn(self).all(key, key in ['key', 'operator', 'value', 'effect', 'tolerationSeconds'])
                            message: 'has an unknown key; keys here: key, operator, value, effect, tolerationSeconds'
                          nullable: true
                        nullable: true
                      one-per-node:
                        description: 'false: members may share a node, and then fail together. Default: true.'
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        anyOf:
                        - enum:
                          - true
                          - false
                        - pattern: (?i)^(true|yes|on|false|no|off)$
                          minimum: 1
                          maximum: 0
                        nullable: true
                      priority-class:
                        description: PriorityClass of the pods.
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      labels:
                        description: More labels for the pods.
                        type: object
                        additionalProperties:
                          x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 0
                          maxItems: 0
                          nullable: true
                        nullable: true
                      annotations:
                        description: Annotations for the pods.
                        type: object
                        additionalProperties:
                          x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 0
                          maxItems: 0
                          nullable: true
                        nullable: true
                      run-as:
                        description: 'ID of the user and the group of etcd. auto: Kubernetes assigns them, as OpenShift does.
                          Default: 65532.'
                        x-kubernetes-int-or-string: true
                        nullable: true
                      cluster-domain:
                        description: 'DNS domain of Kubernetes, for the SANs of certificates. Default: cluster.local.'
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - rule: dyn(self).all(key, key in ['image', 'tools-image', 'pull-policy', 'pull-secrets', 'resources',
                        'storage', 'node-selector', 'tolerations', 'one-per-node', 'priority-class', 'labels', 'annotations',
                        'run-as', 'cluster-domain', 'tools__dash__image', 'pull__dash__policy', 'pull__dash__secrets', 'node__dash__selector',
                        'one__dash__per__dash__node', 'priority__dash__class', 'run__dash__as', 'cluster__dash__domain'])
                      message: 'has an unknown key; keys here: image, tools-image, pull-policy, pull-secrets, resources, storage,
                        node-selector, tolerations, one-per-node, priority-class, labels, annotations, run-as, cluster-domain'
                    nullable: true
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - rule: dyn(self).all(key, key in ['kind', 'kubernetes'])
                  message: 'has an unknown key; keys here: kind, kubernetes'
                nullable: true
              tls:
                description: Certificates.
                type: object
                properties:
                  mode:
                    description: 'mutual: members and clients show certificates. off: http. Values: mutual, off. Default:
                      mutual.'
                    x-kubernetes-preserve-unknown-fields: true
                    maxProperties: 0
                    maxItems: 0
                    allOf:
                    - enum:
                      - mutual
                      - 'off'
                      - false
                    nullable: true
                  profile:
                    description: 'per-member: each member has its own keys. shared: all have the same. Values: per-member,
                      shared. Default: per-member.'
                    type: string
                    allOf:
                    - enum:
                      - per-member
                      - shared
                    nullable: true
                  certificates:
                    description: 'own: issued and renewed by etcdpilot. given: you have the files, and name them in `given`.
                      requested: somebody else signs the requests that `pki request` creates; add the certificates with `pki
                      import`. installed: somebody else installs and renews the certificates on the hosts; only for a cluster
                      that was adopted. Values: own, given, requested, installed. Default: own.'
                    type: string
                    allOf:
                    - enum:
                      - own
                      - given
                      - requested
                      - installed
                    nullable: true
                  secrets:
                    description: 'Secrets in the namespace of the cluster with tls.crt, tls.key and ca.crt, as cert-manager
                      writes them. {name} stands for the name of each member. Only with `kind: kubernetes`.'
                    type: object
                    properties:
                      server:
                        description: Of the server certificate, such as prod-{name}-server.
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      peer:
                        description: 'Of the peer certificate. Default: `server`.'
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      operator:
                        description: Of a client certificate for etcdpilot itself, with the common name root. Its ca.crt is
                          the CA of all servers and clients.
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      clients:
                        description: Of your clients' certificates. An old CA stays trusted while one of them needs it.
                        type: array
                        items:
                          x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 0
                          maxItems: 0
                          nullable: true
                        nullable: true
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - rule: dyn(self).all(key, key in ['server', 'peer', 'operator', 'clients'])
                      message: 'has an unknown key; keys here: server, peer, operator, clients'
                    nullable: true
                  authorities:
                    description: 'separate: one for peers, one for servers and clients. single: one for all. Values: separate,
                      single. Default: separate.'
                    type: string
                    allOf:
                    - enum:
                      - separate
                      - single
                    nullable: true
                  clients-may-be-peers:
                    description: 'Only for `authorities: single`. There, anyone with a client certificate could join as a
                      member, unless you set one common name for all members with `subject.CN`. false: a cluster without this
                      common name is refused. true: it is built nevertheless. Default: false.'
                    x-kubernetes-preserve-unknown-fields: true
                    maxProperties: 0
                    maxItems: 0
                    anyOf:
                    - enum:
                      - true
                      - false
                    - pattern: (?i)^(true|yes|on|false|no|off)$
                      minimum: 1
                      maximum: 0
                    nullable: true
                  authority-name:
                    description: 'Common name of the CA. Default: NAME-ca.'
                    x-kubernetes-preserve-unknown-fields: true
                    maxProperties: 0
                    maxItems: 0
                    nullable: true
                  key:
                    description: 'Type of the members'' keys. Values: ecdsa-p256, ecdsa-p384, ecdsa-p521, rsa-2048, rsa-3072,
                      rsa-4096. Default: ecdsa-p256.'
                    type: string
                    allOf:
                    - enum:
                      - ecdsa-p256
                      - ecdsa-p384
                      - ecdsa-p521
                      - rsa-2048
                      - rsa-3072
                      - rsa-4096
                    nullable: true
                  authority-key:
                    description: 'Type of the CA keys. Default: as `key`. Values: ecdsa-p256, ecdsa-p384, ecdsa-p521, rsa-2048,
                      rsa-3072, rsa-4096.'
                    type: string
                    allOf:
                    - enum:
                      - ecdsa-p256
                      - ecdsa-p384
                      - ecdsa-p521
                      - rsa-2048
                      - rsa-3072
                      - rsa-4096
                    nullable: true
                  lifetime:
                    description: How long new certificates are valid.
                    type: object
                    properties:
                      ca:
                        description: 'Of the CAs. Default: 10y.'
                        type: string
                        nullable: true
                      leaf:
                        description: 'Of all other certificates. Default: until their CA expires if etcdpilot has created
                          it, otherwise 1y.'
                        type: string
                        nullable: true
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - rule: dyn(self).all(key, key in ['ca', 'leaf'])
                      message: 'has an unknown key; keys here: ca, leaf'
                    nullable: true
                  subject:
                    description: Parts of the subject of every certificate.
                    type: object
                    properties:
                      CN:
                        description: 'Common name of the members'' certificates. Default: the name of the member.'
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      O:
                        description: Organisation.
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      OU:
                        description: Organisational unit.
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      C:
                        description: Country, two letters.
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      ST:
                        description: State or province.
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      L:
                        description: Locality.
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - rule: dyn(self).all(key, key in ['CN', 'O', 'OU', 'C', 'ST', 'L'])
                      message: 'has an unknown key; keys here: CN, O, OU, C, ST, L'
                    nullable: true
                  extra-names:
                    description: More names and addresses for all certificates.
                    type: array
                    items:
                      x-kubernetes-preserve-unknown-fields: true
                      maxProperties: 0
                      maxItems: 0
                      nullable: true
                    nullable: true
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - rule: dyn(self).all(key, key in ['mode', 'profile', 'certificates', 'secrets', 'authorities', 'clients-may-be-peers',
                    'authority-name', 'key', 'authority-key', 'lifetime', 'subject', 'extra-names', 'clients__dash__may__dash__be__dash__peers',
                    'authority__dash__name', 'authority__dash__key', 'extra__dash__names'])
                  message: 'has an unknown key; keys here: mode, profile, certificates, secrets, authorities, clients-may-be-peers,
                    authority-name, key, authority-key, lifetime, subject, extra-names'
                nullable: true
              members:
                type: integer
                minimum: 1
                maximum: 9
                description: How many. Three survive one failure, and five survive two.
              backup:
                description: Where backups go, how often they are taken, and which ones stay.
                type: object
                properties:
                  store:
                    description: s3://bucket/prefix.
                    type: string
                    nullable: true
                  endpoint:
                    description: Address of the object store, if it is not the usual one.
                    type: string
                    nullable: true
                  region:
                    description: Region of an S3 bucket.
                    x-kubernetes-preserve-unknown-fields: true
                    maxProperties: 0
                    maxItems: 0
                    nullable: true
                  secret:
                    description: 'In Kubernetes: Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for S3, and perhaps
                      AWS_SESSION_TOKEN and ca.crt.'
                    x-kubernetes-preserve-unknown-fields: true
                    maxProperties: 0
                    maxItems: 0
                    nullable: true
                  copy:
                    description: A second store, which gets a copy of each backup.
                    type: object
                    properties:
                      store:
                        description: Its path or URL, as in `backup.store`.
                        type: string
                        nullable: true
                      endpoint:
                        description: Address of the object store, if it is not the usual one.
                        type: string
                        nullable: true
                      region:
                        description: Region of an S3 bucket.
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      secret:
                        description: 'In Kubernetes: Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for S3, and perhaps
                          AWS_SESSION_TOKEN and ca.crt.'
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - rule: dyn(self).all(key, key in ['store', 'endpoint', 'region', 'secret'])
                      message: 'has an unknown key; keys here: store, endpoint, region, secret'
                    nullable: true
                  encrypt-to:
                    description: Public keys of age or SSH. Backups are then compressed, encrypted for these keys, and signed.
                    x-kubernetes-preserve-unknown-fields: true
                    maxProperties: 0
                    nullable: true
                  local-key:
                    description: 'Encrypt backups also for a key in the state directory, so that restore drills run by themselves.
                      Default: true.'
                    x-kubernetes-preserve-unknown-fields: true
                    maxProperties: 0
                    maxItems: 0
                    anyOf:
                    - enum:
                      - true
                      - false
                    - pattern: (?i)^(true|yes|on|false|no|off)$
                      minimum: 1
                      maximum: 0
                    nullable: true
                  signed-by:
                    description: Public keys of the machines whose backups are trusted. The first encrypted backup prints
                      that of this machine.
                    x-kubernetes-preserve-unknown-fields: true
                    maxProperties: 0
                    nullable: true
                  schedule:
                    description: hourly, daily, weekly, or an interval such as 6h.
                    type: string
                    nullable: true
                  keep:
                    description: Which backups stay. A backup stays if any of the rules keeps it.
                    type: object
                    properties:
                      last:
                        description: This many of the newest backups.
                        x-kubernetes-int-or-string: true
                        pattern: ^[0-9]+$
                        nullable: true
                      hourly:
                        description: 'This many hourly backups: the newest one of each hour.'
                        x-kubernetes-int-or-string: true
                        pattern: ^[0-9]+$
                        nullable: true
                      daily:
                        description: 'This many daily backups: the newest one of each day.'
                        x-kubernetes-int-or-string: true
                        pattern: ^[0-9]+$
                        nullable: true
                      weekly:
                        description: 'This many weekly backups: the newest one of each week.'
                        x-kubernetes-int-or-string: true
                        pattern: ^[0-9]+$
                        nullable: true
                      monthly:
                        description: 'This many monthly backups: the newest one of each month.'
                        x-kubernetes-int-or-string: true
                        pattern: ^[0-9]+$
                        nullable: true
                    x-kubernetes-preserve-unknown-fields: true
                    x-kubernetes-validations:
                    - rule: dyn(self).all(key, key in ['last', 'hourly', 'daily', 'weekly', 'monthly'])
                      message: 'has an unknown key; keys here: last, hourly, daily, weekly, monthly'
                    nullable: true
                  recovery-key:
                    description: Public key from `etcdpilot state new-key`, or one of age or SSH. Each backup then includes
                      an encrypted copy of the state directory. If this machine is lost, another one can manage the cluster
                      with this copy.
                    type: string
                    nullable: true
                  stream:
                    description: 'Record every change. `stream: true` is enough.'
                    x-kubernetes-preserve-unknown-fields: true
                    properties:
                      keep:
                        description: 'How far back every moment can be restored. Default: 2d.'
                        type: string
                        nullable: true
                    maxItems: 0
                    nullable: true
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - rule: dyn(self).all(key, key in ['store', 'endpoint', 'region', 'secret', 'copy', 'encrypt-to', 'local-key',
                    'signed-by', 'schedule', 'keep', 'recovery-key', 'stream', 'encrypt__dash__to', 'local__dash__key', 'signed__dash__by',
                    'recovery__dash__key'])
                  message: 'has an unknown key; keys here: store, endpoint, region, secret, copy, encrypt-to, local-key, signed-by,
                    schedule, keep, recovery-key, stream'
                nullable: true
              upkeep:
                description: What `upkeep run` may change without a person. It proposes everything else.
                type: object
                properties:
                  automatic:
                    description: 'certificates: renew them. defragment: return free space to the disks. nospace: make a full
                      database writable again. learners: remove those that never started. replace: if the host of a member
                      is gone, a new member on a spare host takes its place; in Kubernetes, a member that has lost its volume
                      gets a new one. Default: certificates and defragment.'
                    type: array
                    items:
                      description: 'Values: certificates, defragment, nospace, learners, replace.'
                      type: string
                      allOf:
                      - enum:
                        - certificates
                        - defragment
                        - nospace
                        - learners
                        - replace
                      nullable: true
                    nullable: true
                  windows:
                    description: 'When changes may begin, in the time of this machine, such as Mon-Fri 01:00-05:00. Certificates
                      are renewed at any time. Default: always.'
                    type: array
                    items:
                      type: string
                      nullable: true
                    nullable: true
                  changes-per-day:
                    description: 'How many changes may be made in 24 hours, apart from renewed certificates. Default: 5.'
                    x-kubernetes-int-or-string: true
                    pattern: ^[0-9]+$
                    nullable: true
                  repair-after:
                    description: 'How long a host must be unreachable before its member is replaced, and how long a learner
                      may take to start. Default: 30m.'
                    type: string
                    nullable: true
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - rule: dyn(self).all(key, key in ['automatic', 'windows', 'changes-per-day', 'repair-after', 'changes__dash__per__dash__day',
                    'repair__dash__after'])
                  message: 'has an unknown key; keys here: automatic, windows, changes-per-day, repair-after'
                nullable: true
              consumers:
                description: Clients that use the cluster. `apply` keeps them up to date.
                type: array
                items:
                  description: A program that uses the cluster. `apply` keeps its endpoints and certificates up to date, and
                    reloads it on one host after the other.
                  type: object
                  properties:
                    program:
                      description: 'The program. `other`: any other program. It gets a settings file from `template`, or only
                        certificates. Values: kube-apiserver, patroni, flannel, coredns, apisix, milvus, other.'
                      type: string
                      allOf:
                      - enum:
                        - kube-apiserver
                        - patroni
                        - flannel
                        - coredns
                        - apisix
                        - milvus
                        - other
                      nullable: true
                    name:
                      description: 'Name for messages, and the common name of its certificate. Default: the program.'
                      x-kubernetes-preserve-unknown-fields: true
                      maxProperties: 0
                      maxItems: 0
                      nullable: true
                    etcd-user:
                      description: 'Its user in etcd, if the cluster file has a section `auth`. Default: a user with its name.'
                      x-kubernetes-preserve-unknown-fields: true
                      maxProperties: 0
                      maxItems: 0
                      nullable: true
                    secret:
                      description: 'In Kubernetes: the Secret that gets its certificate, its password and the endpoint. Default:
                        CLUSTER-client-NAME.'
                      x-kubernetes-preserve-unknown-fields: true
                      maxProperties: 0
                      maxItems: 0
                      nullable: true
                    workloads:
                      description: 'In Kubernetes: what is restarted when that Secret changes, such as deployment/apisix.'
                      type: array
                      items:
                        type: string
                        nullable: true
                      nullable: true
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - rule: dyn(self).all(key, key in ['program', 'name', 'etcd-user', 'secret', 'workloads', 'etcd__dash__user'])
                    message: 'has an unknown key; keys here: program, name, etcd-user, secret, workloads'
                  nullable: true
                nullable: true
              auth:
                description: 'Users and roles. Each program in `consumers` gets a user and a role with its name, unless you
                  list them here. If a program has `program: other`, list its user here. The user `root` belongs to etcdpilot.'
                type: object
                properties:
                  enabled:
                    description: 'false: users and roles are prepared, but every client can use all keys. Default: true.'
                    x-kubernetes-preserve-unknown-fields: true
                    maxProperties: 0
                    maxItems: 0
                    anyOf:
                    - enum:
                      - true
                      - false
                    - pattern: (?i)^(true|yes|on|false|no|off)$
                      minimum: 1
                      maximum: 0
                    nullable: true
                  roles:
                    description: Roles, and what they permit.
                    type: array
                    items:
                      description: A role, which users can share.
                      type: object
                      properties:
                        name:
                          description: Name of the role.
                          x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 0
                          maxItems: 0
                          nullable: true
                        permissions:
                          description: What it permits.
                          type: array
                          items:
                            description: What a role may do with one key, with all keys that begin with `prefix`, or with
                              a range.
                            type: object
                            properties:
                              access:
                                description: 'read, write or readwrite. Values: read, write, readwrite.'
                                type: string
                                allOf:
                                - enum:
                                  - read
                                  - write
                                  - readwrite
                                nullable: true
                              key:
                                description: One key, or the first of a range.
                                x-kubernetes-preserve-unknown-fields: true
                                maxProperties: 0
                                maxItems: 0
                                nullable: true
                              range-end:
                                description: The first key after the range. Only with `key`.
                                x-kubernetes-preserve-unknown-fields: true
                                maxProperties: 0
                                maxItems: 0
                                nullable: true
                              prefix:
                                description: All keys that begin with this. "" means all keys.
                                x-kubernetes-preserve-unknown-fields: true
                                maxProperties: 0
                                maxItems: 0
                                nullable: true
                            x-kubernetes-preserve-unknown-fields: true
                            x-kubernetes-validations:
                            - rule: dyn(self).all(key, key in ['access', 'key', 'range-end', 'prefix', 'range__dash__end'])
                              message: 'has an unknown key; keys here: access, key, range-end, prefix'
                            nullable: true
                          nullable: true
                      x-kubernetes-preserve-unknown-fields: true
                      x-kubernetes-validations:
                      - rule: dyn(self).all(key, key in ['name', 'permissions'])
                        message: 'has an unknown key; keys here: name, permissions'
                      nullable: true
                    nullable: true
                  users:
                    description: Users, and their roles.
                    type: array
                    items:
                      description: A user. Its name is also the common name of its certificate.
                      type: object
                      properties:
                        name:
                          description: Name of the user.
                          x-kubernetes-preserve-unknown-fields: true
                          maxProperties: 0
                          maxItems: 0
                          nullable: true
                        roles:
                          description: Its roles. `root` permits everything.
                          type: array
                          items:
                            x-kubernetes-preserve-unknown-fields: true
                            maxProperties: 0
                            maxItems: 0
                            nullable: true
                          nullable: true
                        login:
                          description: 'certificate: log in with a certificate. password: log in with a password, also through
                            etcd''s HTTP API. Default: certificate. Without TLS, and for Patroni and APISIX: password. Values:
                            certificate, password.'
                          type: string
                          allOf:
                          - enum:
                            - certificate
                            - password
                          nullable: true
                      x-kubernetes-preserve-unknown-fields: true
                      x-kubernetes-validations:
                      - rule: dyn(self).all(key, key in ['name', 'roles', 'login'])
                        message: 'has an unknown key; keys here: name, roles, login'
                      nullable: true
                    nullable: true
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - rule: dyn(self).all(key, key in ['enabled', 'roles', 'users'])
                  message: 'has an unknown key; keys here: enabled, roles, users'
                nullable: true
              member-list:
                description: The members one by one, in place of their number.
                type: array
                items:
                  description: One member.
                  type: object
                  properties:
                    name:
                      description: Name of the member.
                      x-kubernetes-preserve-unknown-fields: true
                      maxProperties: 0
                      maxItems: 0
                      nullable: true
                    options:
                      description: Options of etcd for this member only.
                      type: object
                      additionalProperties:
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        nullable: true
                      nullable: true
                    extra-names:
                      description: More names and addresses for the certificates of this member.
                      type: array
                      items:
                        x-kubernetes-preserve-unknown-fields: true
                        maxProperties: 0
                        maxItems: 0
                        nullable: true
                      nullable: true
                    zone:
                      description: Rack or availability zone. A pod runs only on nodes of this zone.
                      x-kubernetes-preserve-unknown-fields: true
                      maxProperties: 0
                      maxItems: 0
                      nullable: true
                  x-kubernetes-preserve-unknown-fields: true
                  x-kubernetes-validations:
                  - rule: dyn(self).all(key, key in ['name', 'options', 'extra-names', 'zone', 'extra__dash__names'])
                    message: 'has an unknown key; keys here: name, options, extra-names, zone'
                  nullable: true
                nullable: true
              start:
                type: object
                properties:
                  from:
                    description: latest, volumes, empty, a backup's name, --revision N, or MEMBER:pvc/CLAIM.
                    type: string
                  secret:
                    description: Secret with the backup's `key`.
                    type: string
                x-kubernetes-preserve-unknown-fields: true
                x-kubernetes-validations:
                - rule: dyn(self).all(key, key in ['from', 'secret'])
                  message: 'has an unknown key; keys here: from, secret'
                nullable: true
                description: The data of the first start, if there are backups or old volumes.
            x-kubernetes-preserve-unknown-fields: true
            x-kubernetes-validations:
            - rule: dyn(self).all(key, key in ['token', 'etcd', 'hosts', 'tls', 'members', 'backup', 'upkeep', 'consumers',
                'auth', 'member-list', 'start', 'member__dash__list'])
              message: 'has an unknown key; keys here: token, etcd, hosts, tls, members, backup, upkeep, consumers, auth,
                member-list, start'
          status:
            description: What the operator has seen and done.
            type: object
            x-kubernetes-preserve-unknown-fields: true
            default:
              observedGeneration: 0
              conditions:
              - type: Ready
                status: 'False'
                reason: Pending
                message: No operator has seen this resource yet.
                observedGeneration: 0
                lastTransitionTime: '1970-01-01T00:00:00Z'
              - type: Reconciling
                status: 'True'
                reason: Pending
                message: No operator has seen this resource yet.
                observedGeneration: 0
                lastTransitionTime: '1970-01-01T00:00:00Z'
              - type: Stalled
                status: 'False'
                reason: Pending
                message: No operator has seen this resource yet.
                observedGeneration: 0
                lastTransitionTime: '1970-01-01T00:00:00Z'
{{- end }}
