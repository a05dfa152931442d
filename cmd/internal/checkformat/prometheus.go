package checkformat

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/unibus/unibus/sut/checkup"
	"github.com/unibus/unibus/sut/spelling"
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

// ItemIn returns the label item of the metrics in a file, or "". A cluster that does not answer must
// keep its series.
func ItemIn(file, namespace string) (item string) {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	text, _ := spelling.ReadFile(file, 1<<20) // nothing if it fails
	_, labels, _ := strings.Cut(string(text), namespace+"_check_status_code{")
	_, _ = fmt.Sscanf(labels, "item=%q", &item)
	return item
}
