package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/unibus/unibus/sut/membershipd/health"
)

// This file exports a node's health status, which /healthz is based on too, as Prometheus metrics. The control plane is
// the daemon's own data, such as users and roles, which it keeps in key-value buckets and an audit stream.
//
// The helper gauge puts "unibus_" before each name. A new metric must be added to both Describe and Collect.

// Counts holds the values that [health.Status] does not include.
type Counts struct {
	Routes, Clients               int
	ProbeFailures, SessionsClosed uint64
	LastBackup                    *time.Time // nil while unknown
}

// nodeCollector reports the node's latest health status at each scrape.
type nodeCollector struct {
	status func() health.Status
	counts func() Counts
}

var (
	descInfo         = gauge("info", "Always 1. The labels give the node's name and version.", "node", "version")
	descReady        = gauge("ready", "1 if the node is healthy, as /healthz reports it.")
	descQuorumHave   = gauge("quorum_have", "Nodes that count towards the quorum, including this node.")
	descQuorumNeed   = gauge("quorum_need", "Nodes that a quorum requires.")
	descClusterSize  = gauge("cluster_size", "Number of nodes in the cluster.")
	descLeader       = gauge("meta_leader", "1 for the node that this one considers the meta leader.", "leader")
	descIsLeader     = gauge("is_meta_leader", "1 if this node leads the meta group.")
	descReplicas     = gauge("bucket_replicas", "Replicas of a control-plane stream.", "bucket")
	descWantReplicas = gauge("bucket_want_replicas", "Configured number of replicas for control-plane streams.")
	descCurrent      = gauge("bucket_current",
		"1 if the stream can be written and this node's replica is current.", "bucket")
	descLag = gauge("bucket_lag",
		"Entries by which this node's replica lags. The leader reports its slowest replica.", "bucket")
	descBytes      = gauge("bucket_bytes", "Size of a control-plane stream, including history.", "bucket")
	descMaxBytes   = gauge("bucket_max_bytes", "Maximum size of a control-plane stream.", "bucket")
	descPeerSeen   = gauge("peer_seen_seconds", "Time since this node last heard from a peer; -1 for never.", "peer")
	descClockAhead = gauge("clock_ahead_seconds",
		"How far this node's clock is ahead of a peer's clock, accurate to a second.",
		"peer")
	descProbeAge       = gauge("probe_age_seconds", "Time since the last successful test write began; -1 for never.")
	descHealthCheckAge = gauge("judgement_age_seconds", "Time since the node last checked its own health.")
	descDegraded       = gauge("posture_degraded", "1 if the loss of one more node may stop the control plane.")
	descRoutes         = gauge("routes", "Open routes.")
	descConnections    = gauge("connections", "Open client connections, including the node's own.")
	descUsers          = gauge("users", "Users that this node knows, including disabled ones.")
	descQuarantined    = gauge("quarantined_records",
		"User, role, room and member records that this build cannot read. They grant no permissions.")
	descUsersAge = gauge("users_age_seconds",
		"Time since the node last confirmed that its user records are current; -1 for never.")
	descUsersLoaded = gauge("users_loaded", "1 if the node has loaded all user records since the process started.")
	descApplied     = gauge("users_applied_revision", "Last revision of a bucket that this node has applied.",
		"bucket")
	descSessions       = gauge("user_sessions", "Open connections of users.")
	descEnforce        = gauge("enforce", "1 if users are limited to the permissions of their roles and rooms.")
	descSessionsClosed = prometheus.NewDesc("unibus_sessions_closed_total",
		"Connections that were closed because their user's permissions changed.", nil, nil)
	descRewinds = prometheus.NewDesc("unibus_users_rewinds_total",
		"Times that the node reloaded a control-plane bucket because its revision went backwards.", nil, nil)
	descVerifiedBytes = gauge("store_audit_bytes", "Bytes of the store that the node verified at startup.")
	descVerifySeconds = gauge("store_audit_seconds", "Time that the verification of the store took at startup.")
	descDamaged       = gauge("store_damaged", "1 while the store has damage that is not repaired yet.")
	descRepaired      = gauge("store_repaired", "Damaged streams and Raft logs that this node repaired at startup.")
	descLost          = gauge("store_lost",
		"Streams that lost acknowledged messages. A stream counts until an operator removes its report.")
	descBackup = gauge("last_backup_timestamp_seconds",
		"Unix time of the last backup of all streams, or of the cluster's first start if there is none.")
	descProbeFailed = prometheus.NewDesc("unibus_probe_failures_total",
		"Test writes of the health check that failed.", nil, nil)
)

// Describe implements prometheus.Collector.
func (c *nodeCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descInfo, descReady, descQuorumHave, descQuorumNeed, descClusterSize, descLeader, descIsLeader, descReplicas,
		descWantReplicas, descCurrent, descLag, descBytes, descMaxBytes, descPeerSeen, descClockAhead, descProbeAge,
		descHealthCheckAge, descDegraded, descRoutes, descConnections, descProbeFailed, descUsers, descQuarantined,
		descUsersAge, descUsersLoaded, descApplied, descSessions, descEnforce, descSessionsClosed, descRewinds,
		descWorkaround, descActions, descVerifiedBytes, descVerifySeconds, descDamaged, descRepaired, descLost,
		descBackup,
	} {
		ch <- d
	}
	for _, d := range dataDescs {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *nodeCollector) Collect(ch chan<- prometheus.Metric) {
	set := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	status, counts := c.status(), c.counts()
	set(descInfo, 1, status.Node, status.Version)
	set(descReady, boolValue(status.Ready))
	collectData(status, set)
	collectWorkarounds(status.Server.Workarounds, ch)
	collectReplicas(status.Replicas, ch)
	set(descQuorumHave, float64(status.Quorum.Have))
	set(descQuorumNeed, float64(status.Quorum.Need))
	set(descClusterSize, float64(status.ClusterSize))
	if status.MetaLeader != "" {
		set(descLeader, 1, status.MetaLeader)
	}
	set(descIsLeader, boolValue(status.MetaLeader == status.Node))
	set(descWantReplicas, float64(status.Posture.Replicas))
	set(descProbeAge, status.ProbeSeconds)
	set(descHealthCheckAge, status.AgeSeconds)
	set(descDegraded, boolValue(status.Posture.State != health.PostureOK))
	for _, p := range status.Peers {
		set(descPeerSeen, p.SeenSeconds, p.Name)
		if p.ClockAheadSeconds != nil {
			set(descClockAhead, *p.ClockAheadSeconds, p.Name)
		}
	}
	streams := status.Buckets
	if status.Audit.Name != "" { // the audit stream, which has the same metrics as a bucket
		// Limit the capacity, so that append copies the slice and does not write into the shared status.
		streams = append(streams[:len(streams):len(streams)], status.Audit)
	}
	for _, b := range streams {
		set(descReplicas, float64(b.Replicas), b.Name)
		set(descCurrent, boolValue(b.Current), b.Name)
		set(descLag, float64(b.Lag), b.Name)
		if b.MaxBytes > 0 {
			set(descBytes, float64(b.Bytes), b.Name)
			set(descMaxBytes, float64(b.MaxBytes), b.Name)
		}
	}
	set(descUsers, float64(status.Access.Users))
	set(descQuarantined, float64(status.Access.Quarantines))
	set(descUsersAge, status.Access.AgeSeconds)
	set(descUsersLoaded, boolValue(status.Access.Loaded))
	set(descSessions, float64(status.Access.Sessions))
	set(descEnforce, boolValue(status.Posture.Enforce))
	set(descVerifiedBytes, float64(status.Store.AuditedBytes))
	set(descVerifySeconds, status.Store.AuditSeconds)
	set(descDamaged, boolValue(len(status.Store.Damaged) > 0))
	set(descRepaired, float64(len(status.Store.Repaired)))
	set(descLost, float64(len(status.Store.Lost)))
	if at := counts.LastBackup; at != nil {
		set(descBackup, float64(at.Unix()))
	}
	for bucket, revision := range status.Access.Applied {
		set(descApplied, float64(revision), bucket)
	}
	ch <- prometheus.MustNewConstMetric(descSessionsClosed, prometheus.CounterValue, float64(counts.SessionsClosed))
	ch <- prometheus.MustNewConstMetric(descRewinds, prometheus.CounterValue, float64(status.Access.Rewinds))
	set(descRoutes, float64(counts.Routes))
	set(descConnections, float64(counts.Clients))
	ch <- prometheus.MustNewConstMetric(descProbeFailed, prometheus.CounterValue, float64(counts.ProbeFailures))
}
