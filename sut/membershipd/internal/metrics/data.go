package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/unibus/unibus/sut/membershipd/health"
)

// This file exports the part of a node's health status that concerns streams and consumers as Prometheus metrics: their
// availability, the storage limits, and the comparison of replicas.

var (
	descServes = gauge("serves",
		"1 if the node is healthy, or lacks only disk space or current replicas.")
	descExamined  = gauge("data_examined", "1 if this node's check of all streams and consumers is up to date.")
	descStreams   = gauge("data_streams", "Streams of all accounts in the cluster.")
	descConsumers = gauge("data_consumers",
		"Consumers of all accounts in the cluster, excluding ephemeral consumers.")
	descUnreplicated = gauge("data_unreplicated", "Streams and consumers in the cluster with fewer than 3 replicas.")
	descNoQuorum     = gauge("data_no_quorum", "Streams and consumers in the cluster that have lost their quorum.")
	descLeaderless   = gauge("data_leaderless", "Streams and consumers on this node with a quorum but no leader.")
	descBehind       = gauge("data_behind", "Streams and consumers that are missing or behind on this node.")
	descLimitBytes   = gauge("limit_bytes",
		"Bytes used of a storage limit: streams (cluster-wide), store, memory or disk.", "limit")
	descLimitMax = gauge("limit_max_bytes",
		"Size of a storage limit. Publishes fail when it is reached.", "limit")
	descLimitState = gauge("limit_state", "0 if there is room, 1 if the limit is near, 2 if it is reached.", "limit")
)

var dataDescs = []*prometheus.Desc{descServes, descExamined, descStreams, descConsumers, descUnreplicated, descNoQuorum,
	descLeaderless, descBehind, descLimitBytes, descLimitMax, descLimitState, descDiffer, descQuarantineFiles,
	descUncompared, descHealed, descCompared}

// collectData reports on all streams and consumers, and on the space for them.
func collectData(s health.Status, set func(d *prometheus.Desc, v float64, labels ...string)) {
	set(descServes, boolValue(s.Serves))
	set(descExamined, boolValue(s.Data.Examined))
	set(descStreams, float64(s.Data.Streams))
	set(descConsumers, float64(s.Data.Consumers))
	set(descUnreplicated, float64(s.Data.Unreplicated.Count))
	set(descNoQuorum, float64(s.Data.NoQuorum.Count))
	set(descLeaderless, float64(s.Data.Leaderless.Count))
	set(descBehind, float64(s.Data.Behind.Count))
	for _, l := range s.Limits {
		set(descLimitBytes, float64(l.Bytes), l.Name)
		set(descLimitMax, float64(l.MaxBytes), l.Name)
		// The sum is 0 for room, 1 for near the limit and 2 for full.
		set(descLimitState, boolValue(l.State != health.LimitOK)+boolValue(l.State == health.LimitFull), l.Name)
	}
}

var (
	descDiffer          = gauge("replicas_differ", "Streams and consumers on this node that differ from other replicas.")
	descQuarantineFiles = gauge("replicas_kept_files",
		"Files of quarantined messages, which a replica had and its leader lacked.")
	descUncompared = gauge("replicas_uncompared",
		"Messages whose contents this node has yet to compare with other replicas.")
	descHealed = prometheus.NewDesc("unibus_replicas_healed_total",
		"Replicas that this node has resynced.", nil, nil)
	descCompared = prometheus.NewDesc("unibus_replicas_read_bytes_total",
		"Bytes read to compare replicas.", nil, nil)
)

// collectReplicas reports on the comparison of this node's replicas with their peers.
func collectReplicas(r health.Replicas, ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(descDiffer, prometheus.GaugeValue, float64(r.Differ.Count))
	ch <- prometheus.MustNewConstMetric(descQuarantineFiles, prometheus.GaugeValue, float64(r.Kept.Count))
	ch <- prometheus.MustNewConstMetric(descUncompared, prometheus.GaugeValue, float64(r.Uncompared))
	ch <- prometheus.MustNewConstMetric(descHealed, prometheus.CounterValue, float64(r.Healed.Count))
	ch <- prometheus.MustNewConstMetric(descCompared, prometheus.CounterValue, float64(r.ReadBytes))
}
