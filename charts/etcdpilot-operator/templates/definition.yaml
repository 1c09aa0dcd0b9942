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
            x-kubernetes-preserve-unknown-fields: true
            properties:
              members:
                description: How many members. Three survive one failure, and five survive two.
                type: integer
                minimum: 1
                maximum: 9
              etcd:
                description: Release and options of etcd.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              hosts:
                description: Images, volumes, resources and placement of the pods.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              tls:
                description: Certificates.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              backup:
                description: Where backups go, how often they are taken, and which ones stay.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              upkeep:
                description: What the operator may change without a person.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              auth:
                description: Users and roles of etcd.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              member-list:
                description: The members one by one, in place of members.
                type: array
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
              consumers:
                description: Clients that use the cluster. Each gets a Secret.
                type: array
                items:
                  type: object
                  x-kubernetes-preserve-unknown-fields: true
          status:
            description: What the operator has seen and done.
            type: object
            x-kubernetes-preserve-unknown-fields: true
{{- end }}
