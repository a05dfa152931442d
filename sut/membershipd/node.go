package membershipd

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/sut/membershipd/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/metrics"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
	"github.com/unibus/unibus/sut/membershipd/monitor"
)

// A node is one run of the daemon, from start to stop. It only wires the parts together. No part refers back to the
// node, which structure_test.go enforces.
type node struct {
	cfg     Config
	log     *slog.Logger
	reloads <-chan struct{}
	sup     *supervisor.Supervisor
	eval    *nodeHealth
	metrics *metrics.Counters

	cluster *membership
	store   *storage
	access  *accessPlane

	// The startup steps set these fields, in this order.
	started time.Time
	build   serverBuild
	secrets secrets
	tls     *certs.Set
	report  *reporter
	life    context.Context // outlives Run's context, to cover the lame duck period
	server  *embedded.Server
	plane   *controlPlane
	running atomic.Pointer[running]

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
	n := &node{cfg: cfg, log: log, reloads: reloads, sup: supervisor.New(log), eval: &nodeHealth{},
		metrics: metrics.New()}
	n.cluster = newMembership(cfg, log, n.eval)
	n.store = newStorage(cfg, log, n.eval, n.metrics, n.sup, n.cluster.clusterSize)
	n.access = newAccessPlane(cfg, log, n.eval, n.running.Load)
	f := facts{cluster: n.cluster, store: n.store, access: n.access, stopping: n.eval.stopping.Load,
		running: n.running.Load}
	n.eval.Evaluator = monitor.NewEvaluator(log, f.collect, f.changed)
	return n
}

// atExit registers a function for node.stop to call after the server has stopped.
func (n *node) atExit(cleanup func()) { n.cleanups = append(n.cleanups, cleanup) }
