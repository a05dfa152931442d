package membershipd

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/api"
	"github.com/unibus/unibus/sut/membershipd/internal/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/leave"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
)

// This file starts a node as a fixed list of steps; shutdown.go undoes them. Background tasks run under the node's
// supervisor, n.sup, and a task that passes an error to n.sup.Fail stops the node.
//
// The control plane is everything that needs the running server: the daemon's own buckets, its API and its monitors.
// It uses one connection per account: Control for the daemon's data, System for nats-server's system account, and Bus
// for the users.

// A step is one stage of a node's startup. The first error aborts the startup, and node.stop undoes the earlier steps.
type step struct {
	name string
	run  func(context.Context) error
}

// steps returns the startup sequence.
func (n *node) steps() []step {
	return []step{
		// These steps fail quickly if the build or the configuration is wrong.
		{"check the embedded server", n.checkServer},
		{"log the settings", n.logSettings},
		{"claim the data directory", n.claimDataDir},
		{"unlock the store", n.store.checkEncryptionKeys},
		{"check the volume", n.store.checkVolume},
		{"find the size of the cluster", n.cluster.findSize},
		{"load secrets, certificates and users", n.load},

		// From here on, a step may wait for a long time. HTTP comes first, so that the health endpoints can say why.
		{"serve HTTP", n.serveHTTP},
		{"read when the node was last up", n.store.readLastAlive},
		{"watch health, certificates and disk", n.startHostMonitors},
		{"stay out if removed", n.store.refuseIfRemoved},
		{"wait for the disk", n.store.waitForDisk},
		{"rewrite files after a failure", n.store.rewriteAfterFailure},
		{"wait for the other nodes if new", n.waitForPeers},
		{"stay out if short of space", n.waitForDiskSpace},
		{"compare the clock", n.waitForClock},
		{"note which streams the store has", n.store.noteStreams},
		{"repair and open the store", n.openStore},
		{"start the server", n.startServer},

		// The control plane starts without a quorum. Its tasks retry until there is one.
		{"connect to the server", n.connect},
		{"guard the server", n.controlPlaneStep(n.startServerGuards)},
		{"guard the consumers", n.guardConsumers},
		{"budget the disk", n.controlPlaneStep(startBudget)},
		{"take part in the cluster", n.controlPlaneStep(n.cluster.start)},
		{"monitor the cluster", n.controlPlaneStep(startMonitors)},
		{"follow the users", n.controlPlaneStep(n.access.start)},
		{"watch the store and the clock", n.controlPlaneStep(n.store.start)},
		{"keep the audit trail", n.controlPlaneStep(n.startAuditTrail)},
		{"serve the control API", n.controlPlaneStep(n.serveAPI)},
	}
}

func (n *node) start(ctx context.Context) error {
	n.startedAt = time.Now()
	for _, s := range n.steps() {
		n.log.Debug("startup step", "step", s.name)
		if err := s.run(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (n *node) checkServer(ctx context.Context) (err error) {
	n.build, err = checkServer(ctx, n.cfg, n.log)
	return err
}

func (n *node) logSettings(context.Context) error {
	n.cfg.warnIfOnDamageSet(n.log)
	n.cfg.logSettings(n.log)
	if mutant.Planted != mutant.None {
		n.log.Error("this build contains a deliberate bug; never deploy it", "bug", mutant.Planted)
	}
	return nil
}

// claimDataDir locks the data directory. At exit, the lock is released only after all of the node's tasks have ended,
// because a hanging task could still write to the directory.
func (n *node) claimDataDir(context.Context) error {
	release, err := claimDataDir(n.cfg)
	if err != nil {
		return err
	}
	n.atExit(func() { n.sup.AfterTasksEnd(func() { _ = release() }) }) // the process ends anyway
	return nil
}

func (n *node) load(context.Context) (err error) {
	if n.secrets, err = loadSecrets(n.cfg, n.log); err != nil {
		return err
	}
	if n.tls, err = certs.New(n.cfg.Files, n.cfg.Routes, n.log); err != nil {
		return err
	}
	n.cluster.founder.TLS = n.tls.Of(certs.Routes).TLSConfig()
	return n.access.load(n.secrets)
}

func (n *node) serveHTTP(ctx context.Context) error {
	n.reporter = &reporter{cfg: n.cfg, started: n.startedAt, eval: n.evaluator, store: n.store, access: n.access,
		tls: n.tls, build: n.build, running: n.running.Load}
	e := &endpoints{eval: n.evaluator.Evaluator, status: n.reporter.status,
		metrics: n.metrics.Handler(n.reporter.metricSources())}
	stop, err := listenHTTP(ctx, n.cfg.HTTPListen, e.routes(), n.sup.Fail)
	if err != nil {
		return err
	}
	n.atExit(stop)
	return nil
}

// startHostMonitors starts the tasks that run from before the server starts until after it has stopped.
func (n *node) startHostMonitors(ctx context.Context) error {
	tasks, lifetimeCtx := n.sup.NewGroup(context.WithoutCancel(ctx))
	n.lifetimeCtx = lifetimeCtx // outlives ctx, to cover the lame duck period
	n.atExit(tasks.StopWithTimeout)
	tasks.Go("health", n.evaluator.Run)
	tasks.Go("certificates", func(ctx context.Context) { n.tls.Watch(ctx, n.reloads) })
	tasks.Go("disk probe", n.store.disk.Run)
	return nil
}

// waitForPeers delays the start of a node with an empty store until it has met the other nodes. If the cluster already
// exists, this node may have lost its disk along with entries that it had acknowledged. It then also waits until the
// other nodes have caught up with each other; see [repair.Guard.WaitUntilReplicated].
func (n *node) waitForPeers(ctx context.Context) error {
	if fresh, err := storeIsNew(n.cfg.DataDir); !fresh {
		return err
	}
	met, clusterIsNew, err := n.cluster.meet(ctx, n.tls.Of(certs.Routes).TLSConfig())
	if !met || clusterIsNew { // the wait failed or was interrupted, or there is nothing more to wait for
		return errUnlessCompleted(met, err)
	}
	return errUnlessCompleted(n.store.guard.WaitUntilReplicated(ctx, n.connectToPeers))
}

func (n *node) waitForDiskSpace(ctx context.Context) error {
	return n.store.waitForDiskSpace(ctx, n.connectToPeers)
}

func (n *node) waitForClock(ctx context.Context) error {
	return n.store.waitForClock(ctx, n.connectToPeers)
}

// connectToPeers connects to the other nodes through a temporary routes-only server, for use while this node's real
// server is not running. The returned function closes the connection and that server.
func (n *node) connectToPeers() (*nats.Conn, func(), error) {
	opts, err := serverOptions(n.cfg, n.cluster.clusterSize(), n.secrets.routePass, n.tls)
	if err != nil {
		return nil, nil, err
	}
	return embedded.RoutesOnly(opts, n.secrets.identity, n.log, n.build.workarounds, n.sup.Fail)
}

// openStore repairs the store and creates the embedded server, without starting it.
func (n *node) openStore(ctx context.Context) error {
	n.atExit(n.store.guard.Close)
	opts, err := serverOptions(n.cfg, n.cluster.clusterSize(), n.secrets.routePass, n.tls)
	if err != nil {
		return err
	}
	if err := n.cfg.connectSites(opts, n.tls); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	auth := n.access.authenticator(n.secrets, n.metrics.RecordLogin)
	opts.CustomClientAuthentication = auth

	embedCfg := n.cfg.embedding(opts, n.store.guard, n.log)
	embedCfg.SingleNode = n.cluster.clusterSize() == 1
	embedCfg.Peers = n.connectToPeers
	embedCfg.Events = n.events()
	embedCfg.Fail = n.sup.Fail
	embedCfg.Resync = func(ctx context.Context) (bool, error) { return n.store.resyncStreams(ctx, embedCfg.Peers) }
	// OnProbationEnd is called when replicas that returned after a restart have been checked, and begin to serve.
	embedCfg.OnProbationEnd = func() { n.cluster.routesChanged.Send(); n.evaluator.Kick() }
	// SetUpAuth sets up authentication and the firewall before the server starts to accept connections.
	embedCfg.SetUpAuth = func(s *embedded.Server) error {
		auth.Use(s.NATS)
		n.access.users.Use(s.Clients())
		return n.cfg.firewall(opts, n.tls, n.log, n.sup.Fail).InstallContext(n.lifetimeCtx, s.NATS)
	}
	n.server, err = embedded.Open(ctx, n.lifetimeCtx, embedCfg)
	opened := n.server != nil // Open may return neither a server nor an error if ctx has ended
	return errUnlessCompleted(opened, err)
}

// events returns a dispatcher that passes the server's events to the parts of the node.
func (n *node) events() *seam.Events {
	noteFailure := sync.OnceFunc(n.store.noteFailure)
	events := embedded.NewEvents(n.log.With("from", "nats-server"), n.build.workarounds, func(err error) {
		noteFailure() // now, because the process may be killed during the shutdown
		n.sup.Fail(err)
	})
	n.cluster.attach(events)
	events.On(seam.StreamLeads, func(e seam.Event) { n.store.guard.NoteLeadership(e.Account, e.Stream) })
	// n.running is nil until the step "connect to the server" has run.
	events.On(seam.StreamLeaderless, func(e seam.Event) {
		if r := n.running.Load(); r != nil && r.comparer != nil {
			r.comparer.CatchUp(n.lifetimeCtx, e.Account+"/"+e.Stream)
		}
	})
	return events
}

func (n *node) startServer(ctx context.Context) error {
	n.log.Info("start", "version", n.cfg.Version, "replicas", n.cfg.Replicas, "sync", n.cfg.Sync,
		"cluster_size", n.cluster.clusterSize())
	n.server.CallGuard.MayRepeat = n.access.users.MayRepeat
	select {
	case <-n.server.Start(ctx):
		return n.sup.PollFailure() // a failure may have been reported during the start
	case err := <-n.sup.Failed():
		return err
	case <-ctx.Done():
		n.evaluator.markStopping()
		return errInterrupted
	}
}

// connect opens the internal connections, creates the components that need them, and publishes those in n.running.
func (n *node) connect(ctx context.Context) error {
	conns, err := n.server.Connect(n.secrets.identity)
	if err != nil {
		return err
	}
	ctx = leadership.NewContext(ctx, n.server.Leadership)
	tasks, ctx := n.sup.NewGroup(context.WithoutCancel(ctx)) // the tasks must keep running until the API has stopped
	n.controlPlane = &controlPlane{ctx: ctx, tasks: tasks, conns: conns}

	r := &runningParts{server: n.server, Conns: conns}
	self := nodeRecord(n.cfg, n.secrets.identity.PublicKey, n.startedAt)
	r.monitors = newMonitors(n.server, conns, self, n.cfg.DataDir, n.cluster.heartbeats, n.evaluator, n.log)
	r.bootstrap = n.cluster.newBootstrap(n.server, r.js())
	r.audit = api.NewTrail(r.js(), n.log, n.evaluator.leadsMeta)
	r.leaver = leave.New(n.cfg.Name, n.cfg.DataDir, n.server.NATS, conns.System)
	r.budget = n.store.newBudget(r)
	r.comparer = n.store.compareReplicas(ctx, tasks, n.server, conns.System)
	n.running.Store(r)
	n.evaluator.Kick()
	return nil
}

// controlPlaneStep adapts a function that starts control plane tasks into a step. The function receives the control
// plane's context instead of the step's.
func (n *node) controlPlaneStep(
	start func(context.Context, *supervisor.Group, *runningParts) error,
) func(context.Context) error {
	//nolint:contextcheck // the tasks outlast the context of the start
	return func(context.Context) error { return start(n.controlPlane.ctx, n.controlPlane.tasks, n.running.Load()) }
}

func (n *node) startServerGuards(ctx context.Context, tasks *supervisor.Group, r *runningParts) error {
	return r.server.StartGuards(ctx, tasks, r.System, n.evaluator.ready, n.evaluator.peersUp)
}

func (n *node) guardConsumers(context.Context) error {
	//nolint:contextcheck // each check of a request has a time limit of its own
	return n.access.identities(n.secrets).GuardConsumers(n.server.NATS)
}

func startMonitors(_ context.Context, tasks *supervisor.Group, r *runningParts) error {
	r.startMonitors(tasks, r.server, r.js())
	return nil
}

// startAuditTrail starts the tasks that write the audit trail, including the record of what this start repaired.
func (n *node) startAuditTrail(_ context.Context, tasks *supervisor.Group, r *runningParts) error {
	tasks.GoOrFail("audit trail", r.audit.Run)
	tasks.Go("audit of repairs", func(ctx context.Context) {
		n.store.guard.ConfirmLosses(ctx) // discards the losses in streams that turn out to be deleted
		r.audit.RecordRepairs(ctx, api.Repairs{Node: n.cfg.Name, Key: n.secrets.identity.PublicKey, Started: n.startedAt,
			What: n.store.repairs()})
	})
	streamTrail := &api.StreamTrail{Trail: r.audit, Node: n.cfg.Name, Holder: n.access.userByKey,
		Deletions: r.server.CallGuard.Deletions(), DrainTimeout: 2 * time.Second}
	tasks.GoOrFail("audit of streams", func(ctx context.Context) error { return streamTrail.Run(ctx, r.Bus) })
	return nil
}

func (n *node) serveAPI(ctx context.Context, tasks *supervisor.Group, r *runningParts) (err error) {
	a := api.New(api.Config{
		Node: n.cfg.Name, ClusterSize: n.cluster.clusterSize, JS: r.js(), Sys: streams.Client{NC: r.System}, Log: n.log,
		Users: n.access.users, Identities: n.access.identities(n.secrets), Trail: r.audit,
		Replicas: n.cluster.replicaTarget, Scale: r.scaleTo, Health: n.evaluator.View, Status: n.reporter.freshStatus,
		Count: n.metrics.Request, TakeDisk: r.budget.TakeRecord, Resolve: r.comparer.Resolve,
	})
	n.access.importSeedFile(tasks, api.NewSeeder(a, n.cfg.DataDir, n.secrets.seedFile))
	tasks.Go("static keys", func(ctx context.Context) {
		n.secrets.staticKeys.Watch(ctx, n.log, r.server.Clients().CloseKey)
	})
	n.controlPlane.stopAPI, err = a.Serve(ctx)
	return err
}
