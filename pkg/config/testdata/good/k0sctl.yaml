# A typical k0sctl file, with anchors, variables, a bastion, workers and its own k0s configuration.
apiVersion: k0sctl.k0sproject.io/v1beta1
kind: cluster
metadata:
  name: site-a
  user: admin
spec:
  hosts:
    - &controller
      role: controller
      ssh: &ssh
        address: cp1.site-a.example
        user: ubuntu
        keyPath: keys/id_ed25519
        bastion:
          address: bastion.site-a.example
          port: 2222
          user: jump
          hostKey: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGdCiLI9Kw7KsXWdkmOqTRpYhJTCNqxEHhLNWh4vqm0b
      privateAddress: 192.168.10.1
      dataDir: /srv/k0s
      kubeletRootDir: /srv/kubelet
      environment:
        HTTPS_PROXY: http://proxy.site-a.example:3128
        NO_PROXY: 10.0.0.0/8,192.168.0.0/16,.site-a.example
        RETRIES: 3
      uploadBinary: yes
      k0sBinaryPath: ./k0s
      installFlags:
        - --enable-worker
        - --no-taints
        - '--kubelet-extra-args="--max-pods=200 --v=2"'
        - --labels "topology.kubernetes.io/zone=a"
        - --profile=large
      hooks:
        apply:
          before:
            - mkdir -p /srv/k0s
            - echo $$HOME on ${SITE}
          after: [systemctl is-active k0scontroller]
    - <<: *controller
      ssh:
        <<: *ssh
        address: cp2.site-a.example
      privateAddress: 192.168.10.2
      installFlags:
        - --labels "topology.kubernetes.io/zone=b"
      hostname: cp2
      os: debian
    - role: controller
      openSSH:
        address: cp3
        configPath: ssh/config
        options:
          ForwardAgent: true
          SendEnv: [LANG, LC_ALL]
        disableMultiplexing: true
      privateAddress: 192.168.10.3
      useExistingK0s: true
    - role: worker
      localhost:
        enabled: true
      privateInterface: eth1
      files:
        - name: image-bundle
          src: images/*.tar
          dstDir: /var/lib/k0s/images/
          perm: 0600
        - src: https://files.site-a.example/%v/motd
          dst: /etc/motd
          dirPerm: "755"
          user: root
          group: adm
        - name: note
          data: |
            Powered by k0s
          dstDir: /etc
    - role: worker
      ssh:
        address: 2001:db8::10
        options: {Compression: yes}
  k0s:
    version: 1.36.3+k0s.2
    versionChannel: latest
    dynamicConfig: true
    config:
      apiVersion: k0s.k0sproject.io/v1beta1
      kind: ClusterConfig
      metadata:
        name: k0s
      spec:
        api:
          sans: [api.site-a.example]
        telemetry:
          enabled: no
        images:
          calico:
            cni: {image: calico/cni, version: v3.16.2}
  options:
    concurrency:
      limit: 5
---
apiVersion: k0s.k0sproject.io/v1beta1
kind: ClusterConfig
spec:
  api:
    externalAddress: api.site-a.example
---
apiVersion: v1
kind: Namespace
metadata:
  name: from-k0sctl
---
apiVersion: kubectl-ha.io/v1alpha1
kind: LoadBalancer
metadata:
  name: site-a
spec:
  address: API.site-a.example.
  hosts:
    - ssh: {address: lb1.site-a.example}
      privateAddress: 192.168.10.11
    - openSSH: {address: lb2}
      privateAddress: 192.168.10.12
  ports: {kubeAPI: 6443}
  balance: roundrobin
  check: tls
  configPath: /etc/haproxy/conf.d/k0s.cfg
  stats: {listen: "127.0.0.1:9001"}
  drainTimeout: 1m30s
---
