# The syncer uses every permission here: it reads the controllers, their upgrades, the Lease of kubectl commands and
# etcd's size and quota, elects a leader, and reports its status. It can't read Secrets.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ha-syncer
rules:
  - apiGroups: [etcd.k0sproject.io]
    resources: [etcdmembers]
    verbs: [list, watch]
  - apiGroups: [autopilot.k0sproject.io]
    resources: [controlnodes]
    verbs: [list, watch]
  - nonResourceURLs: [/metrics]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: ha-syncer
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ha-syncer}
subjects:
  - {kind: ServiceAccount, name: ha-syncer, namespace: kubectl-ha}
---
# A kubectl command holds this Lease while it changes the control plane. It records etcd's quota in the ConfigMap.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ha-syncer-operation
  namespace: kube-system
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [kubectl-ha]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [kubectl-ha]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ha-syncer-operation
  namespace: kube-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: ha-syncer-operation}
subjects:
  - {kind: ServiceAccount, name: ha-syncer, namespace: kubectl-ha}
---
# Events for Nodes are in this namespace, because Nodes have none.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ha-syncer-events
  namespace: default
rules:
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ha-syncer-events
  namespace: default
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: ha-syncer-events}
subjects:
  - {kind: ServiceAccount, name: ha-syncer, namespace: kubectl-ha}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: ha-syncer
  namespace: kubectl-ha
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create] # resourceNames doesn't work with create
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [ha-syncer]
    verbs: [get, update]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [ha-syncer-status]
    verbs: [patch]
  - apiGroups: [""]
    resources: [events]
    verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: ha-syncer
  namespace: kubectl-ha
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: ha-syncer}
subjects:
  - {kind: ServiceAccount, name: ha-syncer, namespace: kubectl-ha}
