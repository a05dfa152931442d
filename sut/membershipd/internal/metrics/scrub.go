package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/unibus/unibus/sut/membershipd/health"
)

var (
	descScrubProgress = gauge("scrub_progress_ratio",
		"Completed fraction of the current or last pass of the scrub (the background checksum check).")
	descScrubLast = gauge("scrub_last_pass_timestamp_seconds",
		"Unix time at which the whole store was last verified.")
	descScrubInterval = gauge("scrub_interval_seconds",
		"Pause between two passes of the scrub; 0 if the scrub is off.")
	descUnverified = gauge("store_unverified_bytes",
		"Bytes that the node skipped at startup and has not verified yet.")
	descScrubBytes = prometheus.NewDesc("unibus_scrub_bytes_total", "Bytes that the scrub has read.", nil, nil)
)

// scrubCollector reports the progress of the scrub, the background verification of the store.
type scrubCollector struct{ status func() health.Store }

// Describe implements prometheus.Collector.
func (c scrubCollector) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, ch) }

// Collect implements prometheus.Collector.
func (c scrubCollector) Collect(ch chan<- prometheus.Metric) {
	s := c.status().Scrub
	set := func(d *prometheus.Desc, v float64) { ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v) }
	set(descScrubProgress, s.Progress())
	set(descScrubLast, float64(max(s.LastPass.Unix(), 0)))
	set(descScrubInterval, s.IntervalSeconds)
	set(descUnverified, float64(s.UnverifiedBytes))
	ch <- prometheus.MustNewConstMetric(descScrubBytes, prometheus.CounterValue, float64(s.ReadBytes))
}
