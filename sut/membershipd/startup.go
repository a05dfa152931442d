package membershipd

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/api"
	"github.com/unibus/unibus/sut/membershipd/certs"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/leave"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// A step is one part of the start. The first error ends the start, and node.stop undoes the steps so far.
type step struct {
	name string
	run  func(context.Context) error
}

// steps is the start of a node.
func (n *node) steps() []step {
	return []step{
		// A mistake in the build or the settings ends the start here.
		{"check the embedded server", n.checkServer},
		{"log the settings", n.logSettings},
		{"claim the data directory", n.claimDataDir},
		{"unlock the store", n.store.unlock},
		{"check the volume", n.store.checkVolume},
		{"find the size of the cluster", n.cluster.findSize},
		{"load secrets, certificates and users", n.load},

		// From here on the node may wait for long. Its health endpoints say for what.
		{"serve HTTP", n.serveHTTP},
		{"read when the node was last up", n.store.readLastAlive},
		{"watch health, certificates and disk", n.watchHost},
		{"stay out if removed", n.store.refuseIfRemoved},
		{"wait for the disk", n.store.waitForDisk},
		{"rewrite files after a failure", n.store.rewriteAfterFailure},
		{"wait for the other nodes if new", n.waitForPeers},
		{"stay out if short of space", n.waitForRoom},
		{"compare the clock", n.waitForClock},
		{"repair and open the store", n.openStore},
		{"start the server", n.startServer},

		// The control plane needs no quorum to start. Its tasks keep trying.
		{"connect to the server", n.connect},
		{"guard the server", n.inPlane(n.guardServer)},
		{"budget the disk", n.inPlane(startBudget)},
		{"take part in the cluster", n.inPlane(n.cluster.start)},
		{"monitor the cluster", n.inPlane(startMonitors)},
		{"follow the users", n.inPlane(n.access.start)},
		{"watch the store and the clock", n.inPlane(n.store.start)},
		{"keep the audit trail", n.inPlane(n.keepAuditTrail)},
		{"serve the control API", n.inPlane(n.serveAPI)},
	}
}

func (n *node) start(ctx context.Context) error {
	n.started = time.Now()
	for _, s := range n.steps() {
		n.log.Debug("next step of the start", "step", s.name)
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
	n.cfg.warnOfOnDamage(n.log)
	n.cfg.logSettings(n.log)
	if mutant.Planted != mutant.None {
		n.log.Error("this build contains a deliberate bug; never deploy it", "bug", mutant.Planted)
	}
	return nil
}

// claimDataDir keeps the directory locked until no task of this node can write to it.
func (n *node) claimDataDir(context.Context) error {
	release, err := claimDataDir(n.cfg)
	if err != nil {
		return err
	}
	n.atExit(func() { n.sup.Finally(func() { _ = release() }) }) // the process ends anyway
	return nil
}

func (n *node) load(context.Context) (err error) {
	if n.secrets, err = loadSecrets(n.cfg, n.log); err != nil {
		return err
	}
	if n.tls, err = certs.New(n.cfg.Files, n.cfg.Routes, n.log); err != nil {
		return err
	}
	return n.access.load(n.secrets)
}

func (n *node) serveHTTP(ctx context.Context) error {
	n.report = &reporter{cfg: n.cfg, started: n.started, eval: n.eval, store: n.store, access: n.access, tls: n.tls,
		build: n.build, running: n.running.Load}
	e := &endpoints{eval: n.eval.Evaluator, status: n.report.status, log: n.log,
		metrics: n.metrics.Handler(n.report.metricSources())}
	stop, err := listenHTTP(ctx, n.cfg.HTTPListen, e.routes(), n.sup.Fail)
	if err != nil {
		return err
	}
	n.atExit(stop)
	return nil
}

// watchHost starts the tasks that outlast the server.
func (n *node) watchHost(ctx context.Context) error {
	tasks, life := n.sup.NewGroup(context.WithoutCancel(ctx))
	n.life = life
	n.atExit(tasks.Stop)
	tasks.Go("health", n.eval.Run)
	tasks.Go("certificates", func(ctx context.Context) { n.tls.Watch(ctx, n.reloads) })
	tasks.Go("disk probe", n.store.disk.Run)
	return nil
}

func (n *node) waitForPeers(ctx context.Context) error {
	if fresh, err := storeIsNew(n.cfg.DataDir); !fresh {
		return err
	}
	met, forming, err := n.cluster.meet(ctx, n.tls.Of(certs.Routes).TLSConfig())
	if !met || forming {
		return waited(met, err)
	}
	return waited(n.store.guard.WaitUntilReplicated(ctx, n.connectToPeers))
}

func (n *node) waitForRoom(ctx context.Context) error {
	return n.store.waitForRoom(ctx, n.connectToPeers)
}

func (n *node) waitForClock(ctx context.Context) error {
	return n.store.waitForClock(ctx, n.connectToPeers)
}

// connectToPeers reaches the other nodes while this node's own server does not run.
func (n *node) connectToPeers() (*nats.Conn, func(), error) {
	opts, err := serverOptions(n.cfg, n.cluster.clusterSize(), n.secrets.routePass, n.tls)
	if err != nil {
		return nil, nil, err
	}
	return embedded.RoutesOnly(opts, n.secrets.identity, n.log, n.build.workarounds, n.sup.Fail)
}

func (n *node) openStore(ctx context.Context) error {
	n.atExit(n.store.guard.Close)
	opts, err := serverOptions(n.cfg, n.cluster.clusterSize(), n.secrets.routePass, n.tls)
	if err != nil {
		return err
	}
	if err := n.cfg.connectSites(opts, n.tls); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	auth := n.access.authenticator(n.secrets, n.metrics.Login)
	opts.CustomClientAuthentication = auth

	with := n.cfg.embedding(opts, n.store.guard, n.log)
	with.Alone, with.Peers = n.cluster.clusterSize() == 1, n.connectToPeers
	with.Events, with.Fail = n.events(), n.sup.Fail
	with.Resync = func(ctx context.Context) (bool, error) { return n.store.resyncStreams(ctx, with.Peers) }
	with.Released = func() { n.cluster.routesChanged.Send(); n.eval.Kick() }
	with.Admit = func(s *embedded.Server) error {
		auth.Use(s.NATS)
		n.access.users.Use(s.Clients())
		return n.cfg.firewall(opts, n.tls, n.log, n.sup.Fail).InstallContext(n.life, s.NATS)
	}
	n.server, err = embedded.Open(ctx, n.life, with)
	return waited(n.server != nil, err)
}

// events passes the events of the server to the parts.
func (n *node) events() *seam.Events {
	noteFailure := sync.OnceFunc(n.store.noteFailure)
	events := embedded.NewEvents(n.log.With("from", "nats-server"), n.build.workarounds, func(err error) {
		noteFailure() // before a kill can cut the shutdown short
		n.sup.Fail(err)
	})
	n.cluster.attach(events)
	events.On(seam.StreamLeaderless, func(e seam.Event) {
		if r := n.running.Load(); r != nil && r.compare != nil {
			r.compare.CatchUp(n.life, e.Account+"/"+e.Stream)
		}
	})
	return events
}

func (n *node) startServer(ctx context.Context) error {
	n.log.Info("start", "version", n.cfg.Version, "replicas", n.cfg.Replicas, "sync", n.cfg.Sync,
		"cluster_size", n.cluster.clusterSize())
	select {
	case <-n.server.Start(ctx):
		return n.sup.Poll() // reported during the start
	case err := <-n.sup.Failed():
		return err
	case <-ctx.Done():
		n.eval.announceStop()
		return errInterrupted
	}
}

// connect begins the control plane, and shows the running server to the evaluator.
func (n *node) connect(ctx context.Context) error {
	conns, err := n.server.Connect(n.secrets.identity)
	if err != nil {
		return err
	}
	ctx = leadership.NewContext(ctx, n.server.Leadership)
	tasks, ctx := n.sup.NewGroup(context.WithoutCancel(ctx)) // they end after the API
	n.plane = &controlPlane{ctx: ctx, tasks: tasks, conns: conns}

	r := &running{server: n.server, Conns: conns}
	self := nodeRecord(n.cfg, n.secrets.identity.PublicKey, n.started)
	r.monitors = newMonitors(n.server, conns, self, n.cfg.DataDir, n.cluster.beats, n.eval, n.log)
	r.boot = n.cluster.newBootstrap(n.server, r.js())
	r.audit = api.NewTrail(r.js(), n.log, n.eval.leadsMeta)
	r.leave = leave.New(n.cfg.Name, n.cfg.DataDir, n.server.NATS, conns.System)
	r.budget = n.store.newBudget(r)
	r.compare = n.store.compareReplicas(tasks, n.server, conns.System)
	n.running.Store(r)
	n.eval.Kick()
	return nil
}

// inPlane makes a step of a function that adds tasks to the control plane. The function gets their context.
func (n *node) inPlane(start func(context.Context, *supervisor.Group, *running) error) func(context.Context) error {
	//nolint:contextcheck // the tasks outlast the context of the start
	return func(context.Context) error { return start(n.plane.ctx, n.plane.tasks, n.running.Load()) }
}

func (n *node) guardServer(ctx context.Context, tasks *supervisor.Group, r *running) error {
	return r.server.StartGuards(ctx, tasks, r.System, n.eval.ready, n.eval.peersUp)
}

func startMonitors(_ context.Context, tasks *supervisor.Group, r *running) error {
	r.startMonitors(tasks, r.server, r.js())
	return nil
}

func (n *node) keepAuditTrail(_ context.Context, tasks *supervisor.Group, r *running) error {
	tasks.GoOrFail("audit trail", r.audit.Run)
	tasks.Go("audit of repairs", func(ctx context.Context) {
		n.sup.Fail(n.store.guard.ConfirmLosses(ctx))
		r.audit.RecordRepairs(ctx, api.Repairs{Node: n.cfg.Name, Key: n.secrets.identity.PublicKey, Started: n.started,
			What: n.store.repairs()})
	})
	ofStreams := &api.StreamTrail{Trail: r.audit, Holder: n.access.holder}
	tasks.GoOrFail("audit of streams", func(ctx context.Context) error { return ofStreams.Run(ctx, r.Bus) })
	return nil
}

func (n *node) serveAPI(ctx context.Context, tasks *supervisor.Group, r *running) (err error) {
	a := api.New(api.Config{
		Node: n.cfg.Name, ClusterSize: n.cluster.clusterSize, JS: r.js(), Sys: streams.Client{NC: r.System}, Log: n.log,
		Users: n.access.users, Identities: n.access.identities(n.secrets), Trail: r.audit,
		Replicas: n.cluster.target, Scale: r.scaleTo, Health: n.eval.View, Status: n.report.freshStatus,
		Count: n.metrics.Request, TakeDisk: r.budget.TakeRecord, Resolve: r.compare.Resolve,
	})
	n.access.seed(tasks, api.NewSeeder(a, n.cfg.DataDir, n.secrets.seed))
	tasks.Go("static keys", func(ctx context.Context) { n.secrets.static.Watch(ctx, n.log, r.server.Clients().CloseKey) })
	n.plane.stopAPI, err = a.Serve(ctx)
	return err
}
