package checkformat

import (
	"io"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/unibus/unibus/sut/checkup"
)

// Prometheus writes gauges whose names begin with namespace, which must be valid. No stream has a
// series of its own, so their number does not grow with the cluster.
func Prometheus(w io.Writer, r *checkup.Report, failOn checkup.Severity, namespace string) error {
	registry := prometheus.NewRegistry()
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: namespace, Subsystem: "check", Name: name,
			Help: help, ConstLabels: prometheus.Labels{"item": item(r)}}, labels)
		registry.MustRegister(g)
		return g
	}
	status := StatusOf(r, failOn)
	gauge("status_code", "0 ok, 1 warning, 2 critical, 3 incomplete", "status").
		WithLabelValues(status.String()).Set(float64(status))
	for _, f := range figures(r) {
		gauge(f.name, f.help).WithLabelValues().Set(float64(f.value))
	}
	findings := gauge("findings", "Findings of one check", "check", "severity")
	for _, f := range r.Findings {
		findings.WithLabelValues(f.ID, string(f.Severity)).Inc()
	}
	families, err := registry.Gather()
	if err != nil {
		return err
	}
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(w, family); err != nil {
			return err
		}
	}
	return nil
}
