package metrics

import (
	"github.com/nats-io/nats-server/v2/server"
	"github.com/prometheus/client_golang/prometheus"
)

var (
	descMirrorBehind = gauge("mirror_behind",
		"Last known lag of a mirror, in messages. Only the mirror's leader reports it.", "stream")
	descMirrorSeen = gauge("mirror_seen_seconds",
		"Time since a mirror last heard from its origin stream; -1 for never.", "stream")
)

// mirrorCollector reports the lag and the last activity of each mirror that this node leads.
type mirrorCollector struct{ led func() []server.StreamDetail }

// Describe implements prometheus.Collector.
func (c mirrorCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- descMirrorBehind
	ch <- descMirrorSeen
}

// Collect implements prometheus.Collector.
func (c mirrorCollector) Collect(ch chan<- prometheus.Metric) {
	for _, s := range c.led() {
		if s.Mirror == nil {
			continue
		}
		seen := -1.0
		if s.Mirror.Active >= 0 {
			seen = s.Mirror.Active.Seconds()
		}
		ch <- prometheus.MustNewConstMetric(descMirrorBehind, prometheus.GaugeValue, float64(s.Mirror.Lag), s.Name)
		ch <- prometheus.MustNewConstMetric(descMirrorSeen, prometheus.GaugeValue, seen, s.Name)
	}
}
