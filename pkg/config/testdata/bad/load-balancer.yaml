apiVersion: cfctl.clusterfactory.io/v1beta1
kind: Cluster
spec:
  hosts:
    - {role: controller, ssh: {address: 10.10.0.2}}
    - {role: controller, ssh: {address: 10.10.0.3}}
    - {role: worker, ssh: {address: 10.10.0.4}}
  k0s:
    config:
      spec:
        api: {externalAddress: 10.10.4.10, k0sApiPort: 6443}
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
metadata:
  name: Control_Plane
  namespace: x
spec:
  adress: 1.2.3.4
  address: 10.10.4.11
  hosts:
    - ssh: {address: 10.10.0.2}
    - ssh: {address: lb}
      privateAddress: 10.10.0.3
    - ssh: {address: 10.10.0.4}
    - ssh: {address: LB}
    - {}
  ports: {kubeAPI: 7443, konnectivity: 0, controllerJoin: 9443}
  balance: source
  check: http
  configPath: haproxy.cfg
  stats: {listen: "9000"}
  drainTimeout: 30
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
spec: {}
