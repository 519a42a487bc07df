package syncer

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"time"

	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/kubectl-ha/kubectl-ha/pkg/health"
	"github.com/kubectl-ha/kubectl-ha/pkg/kube"
)

const (
	// inspectInterval is long, because an API server collects all of its metrics for each request.
	inspectInterval = 5 * time.Minute
	// inspectTimeout limits each request.
	inspectTimeout = 30 * time.Second

	// sizeMetric is the size of the database of the API server's own etcd member.
	sizeMetric = `apiserver_storage_size_bytes{storage_cluster_id="etcd-0"} `
)

// inspector exports metrics about problems that take down a control plane without any change: certificates that expire,
// and etcd's quota. If it can't read a value, the last one stays, so that an outage doesn't resolve an alert.
type inspector struct {
	client      *directClient
	configMaps  corev1client.ConfigMapInterface // in kube-system
	controllers func() ([]Controller, bool)
	metrics     *metrics
	log         *slog.Logger

	inspected []Controller // those that may have metrics
}

// run updates the metrics until ctx ends.
func (i *inspector) run(ctx context.Context) {
	for ctx.Err() == nil {
		delay := shortDelay
		if controllers, known := i.controllers(); known {
			delay = inspectInterval
			if err := i.inspect(ctx, controllers); err != nil && ctx.Err() == nil {
				i.log.Warn("can't update all metrics about certificates and etcd", "err", err)
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(delay):
		}
	}
}

func (i *inspector) inspect(ctx context.Context, controllers []Controller) error {
	members := slices.DeleteFunc(slices.Clone(controllers), func(c Controller) bool {
		return c.Role == previousMember || !c.Address.IsValid()
	})
	for _, before := range i.inspected {
		if nameAt(members, before.Address) != before.Name {
			i.metrics.serverExpiry.DeleteLabelValues(before.Name)
			i.metrics.etcdSize.DeleteLabelValues(before.Name)
		}
	}
	i.inspected = members

	errs := []error{i.readQuota(ctx)}
	for _, c := range members {
		if err := i.askAPIServer(ctx, c); err != nil {
			errs = append(errs, fmt.Errorf("getting /metrics from %s: %w", c.Name, err))
		}
	}
	return errors.Join(errs...)
}

// readQuota reads etcd's quota from the ConfigMap that the kubectl commands write. The API doesn't know it.
func (i *inspector) readQuota(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	configMap, err := kube.ReadConfigMap(ctx, i.configMaps)
	if err != nil {
		return err
	}
	if configMap.EtcdQuota < 0 {
		i.metrics.etcdQuota.Reset()
		return nil
	}
	i.metrics.etcdQuota.WithLabelValues().Set(float64(cmp.Or(configMap.EtcdQuota, health.DefaultQuota)))
	return nil
}

func (i *inspector) askAPIServer(ctx context.Context, c Controller) error {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	response, err := i.client.get(ctx, c.Address, "/metrics")
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired {
		i.recordExpiry(c, invalid.Cert)
	}
	if err != nil {
		return err
	}
	defer response.Body.Close()
	for _, certificate := range response.TLS.VerifiedChains[0] {
		i.recordExpiry(c, certificate)
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("it responded with %s", response.Status)
	}
	size, err := databaseSize(response.Body)
	if err == nil {
		i.metrics.etcdSize.WithLabelValues(c.Name).Set(size)
	}
	return err
}

func (i *inspector) recordExpiry(c Controller, certificate *x509.Certificate) {
	expiry := float64(certificate.NotAfter.Unix())
	if certificate.IsCA {
		i.metrics.caExpiry.WithLabelValues().Set(expiry)
	} else {
		i.metrics.serverExpiry.WithLabelValues(c.Name).Set(expiry)
	}
}

// databaseSize finds sizeMetric in an API server's metrics. They have several megabytes, so it reads one line at a
// time, and only as far as necessary.
func databaseSize(metrics io.Reader) (float64, error) {
	lines := bufio.NewScanner(metrics)
	for lines.Scan() {
		if value, found := bytes.CutPrefix(lines.Bytes(), []byte(sizeMetric)); found {
			return strconv.ParseFloat(string(value), 64)
		}
	}
	return 0, cmp.Or(lines.Err(), errors.New("it doesn't report the size of etcd's database"))
}
