package membershipd

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/metrics"
	"github.com/unibus/unibus/sut/membershipd/internal/monitor"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
)

// A node is one run of the daemon, from start to stop. It only wires the parts together. No part refers back to the
// node, which structure_test.go enforces.
type node struct {
	cfg       Config
	log       *slog.Logger
	reloads   <-chan struct{}        // requests to reload the certificates
	sup       *supervisor.Supervisor // runs background tasks, and receives the first fatal error
	evaluator *nodeHealth            // evaluates the node's health, and holds the latest result
	metrics   *metrics.Counters

	cluster *membership  // joining the cluster, and its size
	store   *storage     // protection of the store and the disk
	access  *accessPlane // users and logins

	// The startup steps set these fields, in this order.
	startedAt    time.Time
	build        serverBuild
	secrets      secrets
	tls          *certs.Set
	reporter     *reporter
	lifetimeCtx  context.Context // outlives Run's context, to cover the lame duck period
	server       *embedded.Server
	controlPlane *controlPlane
	running      atomic.Pointer[runningParts] // nil until the node has connected to its server

	cleanups []func() // run in reverse order, after the server has stopped
}

// controlPlane holds the tasks and internal connections that need the running server. They are stopped before the
// server is.
type controlPlane struct {
	ctx     context.Context // the tasks' context
	tasks   *supervisor.Group
	conns   embedded.Conns
	stopAPI func() error // nil until the API is served
}

func newNode(cfg Config, log *slog.Logger, reloads <-chan struct{}) *node {
	n := &node{cfg: cfg, log: log, reloads: reloads, sup: supervisor.New(log), evaluator: &nodeHealth{},
		metrics: metrics.New()}
	n.cluster = newMembership(cfg, log, n.evaluator)
	n.store = newStorage(cfg, log, n.evaluator, n.metrics, n.sup, n.cluster.clusterSize)
	n.access = newAccessPlane(cfg, log, n.evaluator, n.running.Load)
	// The parts need the health, and its evaluator needs the parts. So n.evaluator starts empty, and gets its Evaluator
	// last. The factCollector gathers the parts' state for each evaluation, and tells them when the result changes.
	f := factCollector{cluster: n.cluster, store: n.store, access: n.access, stopping: n.evaluator.stopping.Load,
		running: n.running.Load}
	n.evaluator.Evaluator = monitor.NewEvaluator(log, f.collect, f.onHealthChange)
	return n
}

// atExit registers a function for node.stop to call after the server has stopped.
func (n *node) atExit(cleanup func()) { n.cleanups = append(n.cleanups, cleanup) }
