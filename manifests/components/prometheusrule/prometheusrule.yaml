apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: ha-syncer
  namespace: kubectl-ha
spec:
  groups:
    - name: ha-syncer
      rules:
        - alert: LoadBalancerNotSynced
          expr: time() - max by (load_balancer) (ha_syncer_last_success_timestamp_seconds) > 300
          for: 1m
          labels: {severity: warning}
          annotations:
            summary: 'HAProxy on {{ $labels.load_balancer }} has not been up to date for 5 minutes'
            description: 'To see why, run: kubectl -n kubectl-ha get configmap ha-syncer-status -o yaml'
        - alert: LoadBalancerChangeRefused
          expr: sum by (load_balancer) (increase(ha_syncer_syncs_total{result="refused"}[2m])) > 0
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: 'The syncer refuses to change HAProxy on {{ $labels.load_balancer }}, because the change is not safe'
            description: 'To see why, run: kubectl -n kubectl-ha get configmap ha-syncer-status -o yaml'
        - alert: LoadBalancerServersDown
          expr: max by (load_balancer, backend) (ha_syncer_backend_servers{state="down"}) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'Servers of {{ $labels.backend }} on {{ $labels.load_balancer }} are down'
        - alert: VirtualAddressNotAssigned
          expr: sum(ha_syncer_virtual_address) != 1
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: '{{ $value }} load balancers have the virtual address of the API, instead of one'
            description: 'To see what is wrong, run: kubectl ha status -f FILE'
        - alert: BackupOverdue
          expr: time() > max by (controller) (ha_syncer_backup_overdue_timestamp_seconds)
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: 'The latest scheduled backup of {{ $labels.controller }} is too old'
            description: 'To see why, run this on the controller: journalctl -u kubectl-ha-backup'
        - alert: APIServerCertificateExpiring
          expr: min by (controller) (ha_syncer_api_server_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: 'The API server certificate of {{ $labels.controller }} expires in less than 30 days'
            description: 'To renew it, run: kubectl ha restart -f FILE'
        - alert: CACertificateExpiring
          expr: min(ha_syncer_ca_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: 'The CA of the cluster expires in less than 30 days'
            description: 'To replace it, see https://docs.k0sproject.io/stable/troubleshooting/certificate-authorities/'
        - alert: HealthCheckCertificateExpiring
          expr: min by (load_balancer) (ha_syncer_health_check_certificate_expiry_timestamp_seconds) - time() < 30 * 86400
          for: 15m
          labels: {severity: warning}
          annotations:
            summary: 'The health check certificate of HAProxy on {{ $labels.load_balancer }} expires in less than 30 days'
            description: 'To renew it, run: kubectl ha apply -f FILE'
        - alert: EtcdAlmostFull
          expr: max(ha_syncer_etcd_database_size_bytes) / max(ha_syncer_etcd_quota_bytes) >= 0.8
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: 'etcd has reached {{ $value | humanizePercentage }} of its quota'
            description: >-
              To see what to do, run: kubectl ha status -f FILE.
              If you have already raised the quota, run: kubectl ha apply -f FILE
        - alert: LoadBalancerWithoutSyncer
          expr: absent(ha_syncer_leader == 1)
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: 'No replica of ha-syncer is active'
