package checkformat

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/unibus/unibus/scenarios/checkup"
	"github.com/unibus/unibus/sut/base/spelling"
)

// This file writes the result of 'chaos check' as Prometheus metrics. The label "item" names the checked cluster.

// Prometheus writes the report as gauges in the Prometheus text format. failOn is the lowest severity that counts as a
// failure. namespace is the prefix of the metric names, and must be valid as such. There are no per-stream series, so
// the number of series does not grow with the cluster.
func Prometheus(w io.Writer, r *checkup.Report, failOn checkup.Severity, namespace string) error {
	registry := prometheus.NewRegistry()
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: namespace, Subsystem: "check", Name: name,
			Help: help, ConstLabels: prometheus.Labels{"item": itemName(r)}}, labels)
		registry.MustRegister(g)
		return g
	}
	status := StatusOf(r, failOn)
	gauge("status_code", "0 ok, 1 warning, 2 critical, 3 incomplete", "status").
		WithLabelValues(status.String()).Set(float64(status))
	for _, f := range metrics(r) {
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

// ReadItemLabel returns the value of the "item" label in a file that [Prometheus] wrote earlier, or "" if
// there is none. When a cluster does not respond, its name is unknown; reusing the earlier label
// keeps its metrics in the same series.
func ReadItemLabel(file, namespace string) (item string) {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() { // reading a pipe or terminal could block
		return ""
	}
	text, _ := spelling.ReadFile(file, 1<<20) // an unreadable file has no label
	_, labels, _ := strings.Cut(string(text), namespace+"_check_status_code{")
	// Labels are written in sorted order, so item precedes status. On a mismatch, item stays empty.
	_, _ = fmt.Sscanf(labels, "item=%q", &item)
	return item
}
