# Test cases for the alerts in components/prometheusrule. `make alerts` runs them with promtool. The series are like those of the
# syncer with Prometheus Operator: scraped every 30 seconds, with the pod's name. Time starts at 0.
rule_files: [rules.yaml]
evaluation_interval: 30s
tests:
  - name: everything is fine, and the second replica was never active
    interval: 30s
    input_series:
      - {series: 'ha_syncer_leader{pod="a"}', values: 1x60}
      - {series: 'ha_syncer_leader{pod="b"}', values: 0x60}
      - {series: 'ha_syncer_last_success_timestamp_seconds{load_balancer="10.10.4.10:22",pod="a"}', values: 0+30x60}
      - {series: 'ha_syncer_last_success_timestamp_seconds{load_balancer="10.10.4.10:22",pod="b"}', values: 0x60}
      - {series: 'ha_syncer_syncs_total{load_balancer="10.10.4.10:22",result="success",pod="a"}', values: 0+3x60}
      - {series: 'ha_syncer_backend_servers{backend="kubeAPI_backend",load_balancer="10.10.4.10:22",state="up",pod="a"}', values: 3x60}
      - {series: 'ha_syncer_backend_servers{backend="kubeAPI_backend",load_balancer="10.10.4.10:22",state="maint",pod="a"}', values: 1x60}
      - {series: 'ha_syncer_backend_servers{backend="kubeAPI_backend",load_balancer="10.10.4.10:22",state="down",pod="a"}', values: 0x60}
    alert_rule_test:
      - {eval_time: 30m, alertname: LoadBalancerNotSynced}
      - {eval_time: 30m, alertname: LoadBalancerChangeRefused}
      - {eval_time: 30m, alertname: LoadBalancerServersDown}
      - {eval_time: 30m, alertname: LoadBalancerWithoutSyncer}

  - name: one load balancer is up to date for ten minutes, another was never reached
    interval: 30s
    input_series:
      - {series: 'ha_syncer_last_success_timestamp_seconds{load_balancer="10.10.4.10:22",pod="a"}', values: 0+30x20 600x40}
      - {series: 'ha_syncer_last_success_timestamp_seconds{load_balancer="10.10.4.11:22",pod="a"}', values: 0x60}
    alert_rule_test:
      - {eval_time: 5m, alertname: LoadBalancerNotSynced}
      - eval_time: 16m
        alertname: LoadBalancerNotSynced
        exp_alerts:
          - &never
            exp_labels: {load_balancer: '10.10.4.11:22', severity: warning}
            exp_annotations:
              summary: HAProxy on 10.10.4.11:22 has not been up to date for 5 minutes
              description: &status 'To see why, run: kubectl -n kubectl-ha get configmap ha-syncer-status -o yaml'
      - eval_time: 17m
        alertname: LoadBalancerNotSynced
        exp_alerts:
          - *never
          - exp_labels: {load_balancer: '10.10.4.10:22', severity: warning}
            exp_annotations: {summary: HAProxy on 10.10.4.10:22 has not been up to date for 5 minutes, description: *status}

  - name: all changes are refused after ten minutes
    interval: 30s
    input_series:
      - {series: 'ha_syncer_syncs_total{load_balancer="10.10.4.10:22",result="refused",pod="a"}', values: _x20 1+1x40}
    alert_rule_test:
      - {eval_time: 15m, alertname: LoadBalancerChangeRefused}
      - eval_time: 17m
        alertname: LoadBalancerChangeRefused
        exp_alerts:
          - exp_labels: {load_balancer: '10.10.4.10:22', severity: critical}
            exp_annotations:
              summary: The syncer refuses to change HAProxy on 10.10.4.10:22, because the change is not safe
              description: *status

  - name: changes are only refused for two minutes, for example until health checks pass
    interval: 30s
    input_series:
      - {series: 'ha_syncer_syncs_total{load_balancer="10.10.4.10:22",result="refused",pod="a"}', values: _x20 1+1x4 5x40}
    alert_rule_test:
      - {eval_time: 14m, alertname: LoadBalancerChangeRefused}
      - {eval_time: 17m, alertname: LoadBalancerChangeRefused}

  - name: a server is down after ten minutes, in one of two backends
    interval: 30s
    input_series:
      - {series: 'ha_syncer_backend_servers{backend="kubeAPI_backend",load_balancer="10.10.4.10:22",state="down",pod="a"}', values: 0x19 1x40}
      - {series: 'ha_syncer_backend_servers{backend="konnectivity_backend",load_balancer="10.10.4.10:22",state="down",pod="a"}', values: 0x60}
    alert_rule_test:
      - {eval_time: 14m30s, alertname: LoadBalancerServersDown}
      - eval_time: 15m30s
        alertname: LoadBalancerServersDown
        exp_alerts:
          - exp_labels: {backend: kubeAPI_backend, load_balancer: '10.10.4.10:22', severity: warning}
            exp_annotations: {summary: Servers of kubeAPI_backend on 10.10.4.10:22 are down}

  - name: the second replica takes over after four minutes, and disappears after twenty
    interval: 30s
    input_series:
      - {series: 'ha_syncer_leader{pod="a"}', values: 1x19 stale}
      - {series: 'ha_syncer_leader{pod="b"}', values: 0x27 1x11 stale}
    alert_rule_test:
      - {eval_time: 13m30s, alertname: LoadBalancerWithoutSyncer}
      - {eval_time: 24m, alertname: LoadBalancerWithoutSyncer}
      - eval_time: 26m
        alertname: LoadBalancerWithoutSyncer
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: No replica of ha-syncer is active}

  - name: replicas are running, but none is active
    interval: 30s
    input_series:
      - {series: 'ha_syncer_leader{pod="a"}', values: 0x60}
      - {series: 'ha_syncer_leader{pod="b"}', values: 0x60}
    alert_rule_test:
      - {eval_time: 4m30s, alertname: LoadBalancerWithoutSyncer}
      - eval_time: 5m
        alertname: LoadBalancerWithoutSyncer
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: No replica of ha-syncer is active}

  - name: the latest backup of cp1 becomes too old after ten minutes, and cp2 has none
    interval: 30s
    input_series:
      - {series: 'ha_syncer_backup_overdue_timestamp_seconds{controller="cp1",pod="a"}', values: 600x80}
      - {series: 'ha_syncer_backup_overdue_timestamp_seconds{controller="cp2",pod="a"}', values: 0x80}
    alert_rule_test:
      - {eval_time: 14m, alertname: BackupOverdue}
      - eval_time: 24m
        alertname: BackupOverdue
        exp_alerts:
          - &none
            exp_labels: {controller: cp2, severity: warning}
            exp_annotations:
              summary: The latest scheduled backup of cp2 is too old
              description: &journal 'To see why, run this on the controller: journalctl -u kubectl-ha-backup'
      - eval_time: 26m
        alertname: BackupOverdue
        exp_alerts:
          - *none
          - exp_labels: {controller: cp1, severity: warning}
            exp_annotations: {summary: The latest scheduled backup of cp1 is too old, description: *journal}

  - name: the virtual address moves after ten minutes, and no load balancer has it after twenty
    interval: 30s
    input_series:
      - {series: 'ha_syncer_virtual_address{load_balancer="10.10.4.10:22",pod="a"}', values: 1x19 0x40}
      - {series: 'ha_syncer_virtual_address{load_balancer="10.10.4.11:22",pod="a"}', values: 0x19 1x19 0x20}
    alert_rule_test:
      - {eval_time: 19m, alertname: VirtualAddressNotAssigned}
      - eval_time: 24m
        alertname: VirtualAddressNotAssigned
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: 0 load balancers have the virtual address of the API, instead of one
              description: 'To see what is wrong, run: kubectl ha status -f FILE'

  - name: after ten minutes, the certificates have 30 days left, except the one of cp2
    interval: 30s
    input_series:
      - series: 'ha_syncer_api_server_certificate_expiry_timestamp_seconds{controller="cp1",pod="a"}'
        values: 2592600x80
      - series: 'ha_syncer_ca_certificate_expiry_timestamp_seconds{pod="a"}'
        values: 2592600x80
      - series: 'ha_syncer_health_check_certificate_expiry_timestamp_seconds{load_balancer="10.10.4.10:22",pod="a"}'
        values: 2592600x80
      - series: 'ha_syncer_api_server_certificate_expiry_timestamp_seconds{controller="cp2",pod="a"}'
        values: 31536000x80
    alert_rule_test:
      - {eval_time: 24m, alertname: APIServerCertificateExpiring}
      - {eval_time: 24m, alertname: CACertificateExpiring}
      - {eval_time: 24m, alertname: HealthCheckCertificateExpiring}
      - eval_time: 26m
        alertname: APIServerCertificateExpiring
        exp_alerts:
          - exp_labels: {controller: 'cp1', severity: warning}
            exp_annotations:
              summary: The API server certificate of cp1 expires in less than 30 days
              description: 'To renew it, run: kubectl ha restart -f FILE'
      - eval_time: 26m
        alertname: CACertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: The CA of the cluster expires in less than 30 days
              description: 'To replace it, see https://docs.k0sproject.io/stable/troubleshooting/certificate-authorities/'
      - eval_time: 26m
        alertname: HealthCheckCertificateExpiring
        exp_alerts:
          - exp_labels: {load_balancer: '10.10.4.10:22', severity: warning}
            exp_annotations:
              summary: The health check certificate of HAProxy on 10.10.4.10:22 expires in less than 30 days
              description: 'To renew it, run: kubectl ha apply -f FILE'

  - name: an etcd member grows to 85% of the quota after ten minutes, and the user raises the quota after thirty
    interval: 30s
    input_series:
      - {series: 'ha_syncer_etcd_database_size_bytes{controller="cp1",pod="a"}', values: 790x80}
      - {series: 'ha_syncer_etcd_database_size_bytes{controller="cp2",pod="a"}', values: 790x19 850x60}
      - {series: 'ha_syncer_etcd_quota_bytes{pod="a"}', values: 1000x59 2000x20}
    alert_rule_test:
      - {eval_time: 19m, alertname: EtcdAlmostFull}
      - eval_time: 21m
        alertname: EtcdAlmostFull
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: etcd has reached 85% of its quota
              description: >-
                To see what to do, run: kubectl ha status -f FILE.
                If you have already raised the quota, run: kubectl ha apply -f FILE
      - {eval_time: 31m, alertname: EtcdAlmostFull}
