# The kubectl-ha syncer. For your cluster, set the load balancers in configMapGenerator below, or merge them in an overlay. Also
# create the Secret ha-syncer-ssh with the keys ssh-privatekey and known_hosts.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# Don't set `namespace:`. It would also move the Roles in kube-system and default.
labels:
  - pairs:
      app.kubernetes.io/name: ha-syncer
      app.kubernetes.io/part-of: kubectl-ha
resources:
  - namespace.yaml
  - serviceaccount.yaml
  - rbac.yaml
  - status.yaml
  - deployment.yaml
  - poddisruptionbudget.yaml
  - service.yaml
configMapGenerator:
  - name: ha-syncer-config # if it was ha-syncer, kustomize would also rename the Lease in the Role
    namespace: kubectl-ha
    literals:
      - loadBalancers=
      - apiServers=
images:
  - name: ghcr.io/kubectl-ha/ha-syncer
    newTag: dev # from `make image`; the registry only has the tags of releases
