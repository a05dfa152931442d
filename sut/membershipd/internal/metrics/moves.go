package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
)

var (
	leaderMoves = prometheus.NewDesc("unibus_leader_moves_total",
		"Leader step-downs and elections that this node's daemon caused, by reason.", []string{"reason"}, nil)
	failoverCampaigns = prometheus.NewDesc("unibus_failover_campaigns_total",
		"Elections that this node started early because a Raft group had a quorum but no leader.", nil, nil)
	failoverStepDowns = prometheus.NewDesc("unibus_failover_stepdowns_total",
		"Times that this node stepped down as a Raft leader because it lost its quorum or a link.", nil, nil)
)

// movesCollector reports the step-downs and campaigns that package leadership has counted.
type movesCollector func() map[leadership.Reason]uint64

func (c movesCollector) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, ch) }

func (c movesCollector) Collect(ch chan<- prometheus.Metric) {
	counter := func(d *prometheus.Desc, n uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
	}
	moves := c()
	for why, n := range moves {
		counter(leaderMoves, n, why.String())
	}
	counter(failoverCampaigns, moves[leadership.NoLeader])
	counter(failoverStepDowns, moves[leadership.QuorumLost]+moves[leadership.BrokenLink])
}
