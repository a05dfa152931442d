package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/unibus/unibus/sut/membershipd/health"
)

var (
	descWorkaround = gauge("workaround_enabled",
		"1 if a workaround for a bug of nats-server is on, 0 if it is disabled. Absent if the server has the fix.", "name")
	descActions = prometheus.NewDesc("unibus_workaround_actions_total", "Times that a workaround has intervened.",
		[]string{"name"}, nil)
)

// collectWorkarounds reports each workaround's state and action count. It omits workarounds that the server does not
// need, so that an alert on the value 0 matches only those that an operator has disabled.
func collectWorkarounds(all []health.Workaround, ch chan<- prometheus.Metric) {
	for _, w := range all {
		if w.State == health.WorkaroundNotNeeded {
			continue
		}
		ch <- prometheus.MustNewConstMetric(descWorkaround, prometheus.GaugeValue, boolValue(w.State == health.WorkaroundOn),
			w.Name)
		ch <- prometheus.MustNewConstMetric(descActions, prometheus.CounterValue, float64(w.Actions), w.Name)
	}
}
