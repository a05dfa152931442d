// Package metrics exports a node's Prometheus metrics. The table in docs/monitor.md is generated from
// their help texts.
//
// [Counters] are updated as events happen. All other metrics are computed from [Sources] at each scrape.
package metrics

import (
	"net/http"
	"regexp"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
)

// Counters count the events of one node.
type Counters struct {
	requests *prometheus.CounterVec
	latency  *prometheus.HistogramVec
	logins   *prometheus.CounterVec

	// Snapshots counts stream snapshots for replicas that did not catch up.
	Snapshots prometheus.Counter
}

// New returns counters at zero.
func New() *Counters {
	return &Counters{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "unibus_api_requests_total", Help: "Requests to the control API that this node answered."},
			[]string{"endpoint", "code"}),
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "unibus_api_request_seconds", Help: "Time to answer a request to the control API.",
			Buckets: []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5}}, []string{"endpoint"}),
		logins: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "unibus_logins_total",
			Help: "Logins, by outcome. Attempts without a valid signature are not counted."},
			[]string{"outcome"}),
		Snapshots: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "unibus_catchup_snapshots_total",
			Help: "Stream snapshots that this leader took for a replica that did not catch up."}),
	}
}

// Sources supplies the values that are read at each scrape.
type Sources struct {
	Status      func() health.Status
	Store       func() health.Store
	Counts      func() Counts
	LedStreams  func() []server.StreamDetail // the users' streams that this node leads
	LeaderMoves func() map[leadership.Reason]uint64
	TLS         *certs.Set

	FailoverAfter time.Duration
}

// Handler serves the counters and the sources. It has its own registry, so that several nodes can run in one process.
func (m *Counters) Handler(from Sources) http.Handler {
	// Also export the live heap size, which shows how much memory users and streams take.
	runtimeMetrics := collectors.WithGoCollectorRuntimeMetrics(
		collectors.GoRuntimeMetricsRule{Matcher: regexp.MustCompile(`^/gc/heap/live:bytes$`)})
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(runtimeMetrics),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	registry.MustRegister(m.daemonCollectors(from)...)
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

// daemonCollectors returns the collectors of all metrics whose names begin with "unibus_".
func (m *Counters) daemonCollectors(from Sources) []prometheus.Collector {
	failoverAfter := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "unibus_failover_after_seconds",
		Help: "The setting --failover-after: how long this node waits for a silent leader."}, from.FailoverAfter.Seconds)
	return []prometheus.Collector{m.requests, m.latency, m.logins, m.Snapshots, failoverAfter,
		&nodeCollector{from.Status, from.Counts}, tlsCollector{from.TLS}, mirrorCollector{from.LedStreams},
		scrubCollector{from.Store}, movesCollector(from.LeaderMoves)}
}

// Request records a control API request and its latency.
func (m *Counters) Request(endpoint, code string, took time.Duration) {
	m.requests.WithLabelValues(endpoint, code).Inc()
	m.latency.WithLabelValues(endpoint).Observe(took.Seconds())
}

// RecordLogin records the outcome of a login by a client that presented a valid signature.
func (m *Counters) RecordLogin(ok bool) {
	outcome := "refused"
	if ok {
		outcome = "accepted"
	}
	m.logins.WithLabelValues(outcome).Inc()
}
