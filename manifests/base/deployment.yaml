apiVersion: apps/v1
kind: Deployment
metadata:
  name: ha-syncer
  namespace: kubectl-ha
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: ha-syncer}
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  template:
    metadata:
      labels: {app.kubernetes.io/name: ha-syncer}
    spec:
      serviceAccountName: ha-syncer
      automountServiceAccountToken: false
      priorityClassName: system-cluster-critical
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      affinity:
        # The Node can read the pod's SSH key. Kubelets can't set this label, so a worker can't attract the pods.
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions:
                  - {key: node-restriction.kubernetes.io/ha-syncer, operator: Exists}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: ha-syncer}
      tolerations:
        - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
        - {key: node-role.kubernetes.io/master, operator: Exists, effect: NoSchedule}
        # If a host is gone for longer than 30 seconds, it's probably not just a restart.
        - {key: node.kubernetes.io/not-ready, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 30}
      containers:
        - name: ha-syncer
          image: ghcr.io/kubectl-ha/ha-syncer
          imagePullPolicy: IfNotPresent
          # If the container exits, its status says why.
          terminationMessagePolicy: FallbackToLogsOnError
          args:
            - --load-balancers=$(LOAD_BALANCERS)
            - --api-servers=$(API_SERVERS)
            - --identity=$(POD_NAME)
          env:
            - name: LOAD_BALANCERS
              valueFrom: {configMapKeyRef: {name: ha-syncer-config, key: loadBalancers}}
            - name: API_SERVERS
              valueFrom: {configMapKeyRef: {name: ha-syncer-config, key: apiServers}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # Detect a hanging API server within seconds.
            - {name: HTTP2_READ_IDLE_TIMEOUT_SECONDS, value: "5"}
            - {name: HTTP2_PING_TIMEOUT_SECONDS, value: "3"}
            - {name: GOMEMLIMIT, value: 48MiB}
          ports:
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: ssh, mountPath: /etc/ha-syncer/ssh, readOnly: true}
            - {name: api, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      volumes:
        - name: ssh
          secret: {secretName: ha-syncer-ssh, defaultMode: 288}
        # The default mount is turned off, so that only this pod gets a token. This mount has the same content.
        - name: api
          projected:
            defaultMode: 288
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 3607}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
              - downwardAPI:
                  items:
                    - {path: namespace, fieldRef: {fieldPath: metadata.namespace}}
