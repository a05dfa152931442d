package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
)

var leaderMoves = prometheus.NewDesc("unibus_leader_moves_total",
	"Step-downs of leaders and campaigns that this node's daemon caused, by reason.", []string{"reason"}, nil)

// movesCollector reads the counts of package leadership at each scrape.
type movesCollector func() map[leadership.Reason]uint64

func (c movesCollector) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, ch) }

func (c movesCollector) Collect(ch chan<- prometheus.Metric) {
	for why, n := range c() {
		ch <- prometheus.MustNewConstMetric(leaderMoves, prometheus.CounterValue, float64(n), why.String())
	}
}
