apiVersion: cfctl.clusterfactory.io/v1beta1
kind: Cluster
metadata:
  ? [a, b]
  : c
  ? ""
  : d
  <<: text
spec:
  hosts:
    - &a {role: controller, ssh: {address: 10.10.0.2}, port: 1}
    - <<: [*a, text]
      ssh: {address: 10.10.0.3}
    - <<: [*a, {role: worker, hostname: merged}]
      ssh: {address: 10.10.0.4}
      hostname:
