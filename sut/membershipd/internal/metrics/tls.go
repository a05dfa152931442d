package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/unibus/unibus/sut/membershipd/internal/certs"
)

var (
	descTLS         = gauge("tls_enabled", "1 if the listener is encrypted.", "listener")
	descTLSNotAfter = gauge("tls_not_after_seconds",
		"Unix time at which the certificate in use, or the first of the CAs, expires.", "listener", "kind")
	descTLSStale = gauge("tls_reload_failed",
		"1 if the certificate files are unusable, so that the previous certificates stay in use.", "listener")
	descTLSReloads = prometheus.NewDesc("unibus_tls_reloads_total", "Reloads of changed certificates.",
		[]string{"listener"}, nil)
	descTLSRefusals = prometheus.NewDesc("unibus_tls_reload_failures_total",
		"Changed certificates that could not be used.", []string{"listener"}, nil)
)

// tlsCollector reads the certificates in use at each scrape.
type tlsCollector struct{ tls *certs.Set }

// Describe implements prometheus.Collector.
func (c tlsCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descTLS, descTLSNotAfter, descTLSStale, descTLSReloads, descTLSRefusals} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c tlsCollector) Collect(ch chan<- prometheus.Metric) {
	names := certs.ListenerNames
	if c.tls.Of(certs.Websockets) != nil {
		names = append([]string{certs.Websockets}, names...)
	}
	for _, name := range names {
		s := c.tls.Of(name).Status(time.Now())
		ch <- prometheus.MustNewConstMetric(descTLS, prometheus.GaugeValue, boolValue(s.Enabled), name)
		if !s.Enabled {
			continue
		}
		ch <- prometheus.MustNewConstMetric(descTLSNotAfter, prometheus.GaugeValue, float64(s.NotAfter.Unix()), name,
			"certificate")
		if s.AuthorityNotAfter != nil {
			ch <- prometheus.MustNewConstMetric(descTLSNotAfter, prometheus.GaugeValue,
				float64(s.AuthorityNotAfter.Unix()), name, "authority")
		}
		ch <- prometheus.MustNewConstMetric(descTLSStale, prometheus.GaugeValue, boolValue(s.ReloadError != ""), name)
		ch <- prometheus.MustNewConstMetric(descTLSReloads, prometheus.CounterValue, float64(s.Reloads), name)
		ch <- prometheus.MustNewConstMetric(descTLSRefusals, prometheus.CounterValue, float64(s.ReloadFailures), name)
	}
}
