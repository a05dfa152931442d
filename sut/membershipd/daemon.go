// Package membershipd is the unibus daemon: an embedded nats-server with JetStream, and a control
// plane for users, roles, rooms and settings.
//
// It holds the configuration and the life cycle of a node, and composes the packages below it:
//
//	Run -> lock the data directory -> serve HTTP -> load the users from disk
//	    -> first start only: wait for all nodes          (rendezvous)
//	    -> compare the clock with the other nodes        (package clock)
//	    -> audit the store, repair damage                (package repair)
//	    -> start the embedded server
//	    -> run the control plane                         (packages monitor, streams, users, api)
//	    -> ctx ends:          stop the API, move clients away (lame duck), return nil
//	    -> disk or JetStream lost, clock wrong: return an error; a supervisor starts the daemon again
//	    -> damage found:      stop the server and begin again, or return repair.ErrDamaged
//
// A node without a quorum stays up, reports why it is not ready, and keeps trying. Only the very
// first start needs all nodes, unless [Config.NewCluster] is set.
package membershipd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/api"
	"github.com/unibus/unibus/sut/membershipd/certs"
	"github.com/unibus/unibus/sut/membershipd/clock"
	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/compare"
	"github.com/unibus/unibus/sut/membershipd/internal/failover"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/monitor"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/membershipd/sso"
	"github.com/unibus/unibus/sut/membershipd/streams"
	"github.com/unibus/unibus/sut/membershipd/users"
)

const (
	internalReconnect = 50 * time.Millisecond
	watchInterval     = 250 * time.Millisecond // between two checks of JetStream and the disk
	stopGrace         = 3 * time.Second        // for the embedded server to stop without a lame duck
	// beyond --lame-duck: nats-server first stops JetStream, which is slow on a slow disk
	duckGrace  = 10 * time.Second
	routeGrace = 500 * time.Millisecond // for messages of clients to leave over the routes
	taskGrace  = 5 * time.Second        // for all other tasks to end
)

// ErrDiskLost stops a daemon whose disk failed to sync, or hangs. After a failed sync the kernel
// may have dropped writes without a report. The next start writes the latest files again, once the
// disk works.
var ErrDiskLost = errors.New("the disk lost writes")

// ErrJetStreamLost stops a daemon whose embedded server disabled JetStream, for example on a full
// disk.
var ErrJetStreamLost = errors.New("JetStream was disabled by the embedded server")

// Daemon is one node.
type Daemon struct {
	cfg     Config
	log     *slog.Logger
	started time.Time
	now     func() time.Time // the clock to compare with other nodes
	volume  func(dir string) space.Volume

	eval    *monitor.Evaluator
	disk    *diskProber
	guard   *repair.Guard
	server  *embedded // set before it starts
	metrics *metrics
	target  *streams.ReplicaTarget
	beats   *monitor.Heartbeats
	clocks  *clock.Monitor
	fatal   chan error    // the first error that must stop the process
	tls     *certs.Set    // set by Run before anything uses it
	reloads chan struct{} // see Reload
	foreign []string      // streams in the data directory that the node does not serve

	routesChanged failover.Signal
	workarounds   *workaround.Set

	users *users.Cache
	sso   *sso.Issuer // nil for none
	seed  atomic.Pointer[api.Seeder]

	size     atomic.Int64 // of the cluster, as far as this node knows
	seeding  atomic.Bool  // the seed file may still have to be imported
	stopping atomic.Bool

	lastBackup   atomic.Pointer[time.Time]  // see followBackups
	routeRefused atomic.Pointer[time.Time]  // when another node last refused the password for routes
	meeting      atomic.Pointer[rendezvous] // set while the node waits for all others before its first start
	running      atomic.Pointer[node]

	founding  atomic.Value // a string, see foundingState
	vacancies vacancies    // only the evaluator uses it

	unfinished []<-chan struct{} // tasks that did not end in time; only Run uses it
	serverGone bool              // the embedded server has stopped in order; only Run uses it
}

// node holds what exists only while the embedded server runs.
type node struct {
	srv   *server.Server
	nc    *nats.Conn
	bus   *nats.Conn // in the account of the users
	obs   *monitor.Observer
	data  *monitor.Census
	space *monitor.Space
	probe *monitor.Prober
	boot  *streams.Bootstrap
	audit *api.Trail
	leave *leaver

	compare *compare.Comparer // nil if replicas are not compared
}

// New checks the settings. It starts and writes nothing.
func New(cfg Config) (*Daemon, error) {
	if err := cfg.Check(); err != nil {
		return nil, err
	}
	_ = cfg.translateOnDamage() // Check has tried it
	return newDaemon(cfg, make(chan struct{}, 1)), nil
}

func newDaemon(cfg Config, reloads chan struct{}) *Daemon {
	d := &Daemon{cfg: cfg, now: time.Now, volume: space.Measure, log: cfg.logger().With("node", cfg.Name),
		target: streams.NewReplicaTarget(cfg.Replicas), fatal: make(chan error, 1), reloads: reloads,
		beats: monitor.NewHeartbeats(cfg.Name), routesChanged: failover.NewSignal()}
	d.workarounds, _ = workaround.New(nil) // only a name can be wrong
	d.foreign, _ = foreignStreams(cfg.DataDir)
	d.clocks = clock.New(clock.Config{
		Name: cfg.Name, DataDir: cfg.DataDir, OnClock: cfg.OnClock, ClusterSize: d.clusterSize,
		Now: func() time.Time { return d.now() }, Fatal: d.fatal,
	}, d.log)
	d.users = users.New(users.Config{Node: cfg.Name, Dir: cfg.accessDir(), Enforce: cfg.Enforce,
		MaxStaleness: cfg.AuthMaxStaleness, Limits: cfg.roleLimits()}, d.log)
	if cfg.OIDCIssuer != "" {
		d.sso = sso.New(cfg.OIDCIssuer, cfg.OIDCAudience, cfg.OIDCClaim, cfg.OIDCGroups, d.log)
		d.sso.AllowClients(cfg.OIDCClients)
	}
	d.disk = newDiskProber(cfg.DataDir, d.log)
	d.guard = repair.New(repair.Config{Name: cfg.Name, DataDir: cfg.DataDir, Policy: cfg.OnCorruption,
		Keys: cfg.Encryption.keys(), ClusterSize: d.clusterSize, Fatal: d.fatal,
		Fail: d.fail, Ready: func() bool { return !d.stopping.Load() && d.eval.View().Ready },
		ScrubRate: cfg.ScrubRate, ScrubInterval: cfg.ScrubInterval}, d.log)
	d.metrics = newMetrics(d)
	d.eval = monitor.NewEvaluator(d.log, d.collect, d.changed)
	return d
}

// Run runs the node. It returns nil if ctx ended it, and an error otherwise.
//
// When the scrub finds damage, Run stops the embedded server, repairs the store and starts a new server.
// A server that has met the damage itself cannot be stopped. Run then returns [repair.ErrDamaged], and
// the data directory stays locked: end the process at once.
func (d *Daemon) Run(ctx context.Context) error {
	err := d.run(ctx)
	for last := d; errors.Is(err, errTurn) && last.leftStore() && !d.cfg.EndOnDamage; {
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the next start repairs
		}
		d.log.Warn("this node restarts", "why", err)
		last = newDaemon(d.cfg, d.reloads)
		err = last.run(ctx)
	}
	if ended := ctx.Err(); ended != nil && errors.Is(err, ended) {
		d.log.Info("this node was stopped while it started", "interrupted", err)
		return nil
	}
	return err
}

func (d *Daemon) run(ctx context.Context) error {
	ctx = workaround.NewContext(ctx, d.workarounds)
	d.started = time.Now()
	d.warnOfOnDamage()
	d.logSettings()
	if mutant.Planted != mutant.None {
		d.log.Error("this build contains a deliberate bug; never deploy it", "bug", mutant.Planted)
	}
	release, err := claimDataDir(d.cfg)
	if err != nil {
		return err
	}
	defer func() { d.release(release) }()
	if err := d.cfg.Encryption.keys().Unlock(d.cfg.DataDir); err != nil {
		return adviseOnKeys(err)
	}
	if err := d.checkVolume(); err != nil {
		return err
	}
	if err := d.findSize(); err != nil {
		return err
	}
	secrets, err := d.loadSecrets()
	if err != nil {
		return err
	}
	d.seeding.Store(secrets.seed != nil)
	if d.tls, err = certs.New(d.cfg.Files, d.cfg.Routes, d.log); err != nil {
		return err
	}
	if err := d.users.Load(secrets.publicKey); err != nil {
		return err
	}
	stopHTTP, err := d.listenHTTP(ctx)
	if err != nil {
		return err
	}
	defer stopHTTP()
	life, stop := context.WithCancel(context.WithoutCancel(ctx)) // outlives ctx, while clients are moved away
	var tasks sync.WaitGroup
	defer d.await(&tasks)
	defer stop()
	last, err := lastAlive(d.cfg.DataDir) // read it before the disk probe writes
	if err != nil {
		return err
	}
	tasks.Go(func() { d.eval.Run(life) })
	tasks.Go(func() { d.tls.Watch(life, d.reloads) })
	tasks.Go(func() { d.disk.run(life) })
	if removed, err := d.wasRemoved(); removed || err != nil {
		d.log.Error("this node was removed from the cluster and does not start")
		d.guard.SetReason("this node was removed from the cluster: stop its service, or move " + d.cfg.DataDir +
			" away to let it join as a new node")
		d.eval.Kick()
		<-ctx.Done()
		return err
	}
	if !d.disk.wait(ctx) {
		return nil
	}
	if err := durable.SyncDir(d.cfg.DataDir); err != nil { // the probe's file tells when this node was last up
		d.log.Warn("cannot sync the data directory", "error", err)
	}
	if err := d.rewriteAfterFailure(); err != nil {
		return err
	}
	if met, err := d.waitForPeers(ctx, secrets); !met {
		return err
	}
	if right, err := d.clocks.WaitUntilRight(ctx, last, d.connector(secrets), d.guard.SetReason); !right {
		return err
	}
	defer d.guard.Close()
	if d.server, err = d.newServer(ctx, life, secrets); d.server == nil {
		return err
	}
	if err = d.runServer(ctx, life, secrets); err != nil && !errors.Is(err, repair.ErrDamaged) {
		d.noteFailure()
	}
	if d.guard.Stuck() || errors.Is(err, repair.ErrDamaged) && !d.serverGone {
		d.unfinished = append(d.unfinished, make(chan struct{})) // that server ends only with the process
	}
	return err
}

// leftStore reports whether nothing of a daemon that has run can touch the store again.
func (d *Daemon) leftStore() bool { return d.serverGone && len(d.unfinished) == 0 && !d.guard.Stuck() }

// await waits for the tasks, but at most taskGrace: one of them may wait for a hanging disk.
func (d *Daemon) await(tasks *sync.WaitGroup) {
	if done, inTime := await.AtMost(taskGrace, tasks.Wait); !inTime {
		d.log.Warn("some tasks did not end in time: the disk may hang")
		d.unfinished = append(d.unfinished, done)
	}
}

// release unlocks the data directory once this daemon can no longer write to it.
func (d *Daemon) release(directory func() error) {
	left := d.unfinished
	end := func() {
		for _, done := range left {
			<-done
		}
		_ = directory() // the process ends anyway
	}
	if len(left) > 0 {
		go end()
		return
	}
	end()
}

// waitForPeers waits for the other nodes if this one has no store. It returns false if ctx ended
// first.
func (d *Daemon) waitForPeers(ctx context.Context, s secrets) (bool, error) {
	fresh, err := storeIsNew(d.cfg)
	if err != nil || !fresh {
		return err == nil, err
	}
	r := newRendezvous(d.cfg, d.tls.Of(certs.Routes).TLSConfig(), d.eval.Kick)
	d.meeting.Store(r)
	d.eval.Kick()
	d.log.Info("the store is new: wait for the other nodes", "cluster_size", d.clusterSize(), "need", r.need())
	met, err := r.wait(ctx)
	d.meeting.Store(nil)
	if !met || len(r.present()) > 0 { // several empty nodes: the cluster is forming
		return met, err
	}
	return d.guard.WaitUntilReplicated(ctx, d.connector(s))
}

// resyncStreams fetches again what this node may have deleted while its clock was wrong. It returns
// true when the server may start.
func (d *Daemon) resyncStreams(ctx context.Context, s secrets) (bool, error) {
	left, err := d.clocks.WasWrong()
	ignored := d.cfg.OnClock == clock.Ignore || !d.workarounds.On(workaround.ClockAge)
	if err != nil || !left || ignored || mutant.Planted == mutant.ForgottenKept {
		return err == nil, err
	}
	whole, err := d.guard.Resync(ctx, d.connector(s))
	if err != nil || ctx.Err() != nil {
		return false, err
	}
	if !whole {
		return true, nil // keep the note for the next start
	}
	err = d.clocks.ClearNote()
	return err == nil, err
}

// secrets holds what a node must read before it starts.
type secrets struct {
	routePass string
	identity  nkeys.KeyPair
	publicKey string
	static    *users.StaticKeys
	seed      *api.SeedFile // nil for none
}

func (d *Daemon) loadSecrets() (s secrets, err error) {
	passwords, err := routePasswords(d.cfg.ClusterPassFile).read()
	if err != nil {
		return s, err
	}
	s.routePass = passwords[0]
	if s.identity, err = loadOrCreateIdentity(d.cfg.internalIDFile()); err != nil {
		return s, err
	}
	if s.publicKey, err = s.identity.PublicKey(); err != nil {
		return s, fmt.Errorf("read the internal identity: %w", err)
	}
	if s.static, err = users.ReadStaticKeys(d.cfg.StaticKeysFile); err != nil {
		return s, err
	}
	if s.seed, err = api.LoadSeed(d.cfg.SeedFile, d.cfg.DataDir, d.log); errors.Is(err, api.ErrSeedRefused) {
		err = fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return s, err
}

// Reload makes the daemon read its certificates, keys and authorities again, like SIGHUP. It
// returns at once. Invalid files are reported and not used.
func (d *Daemon) Reload() {
	if d.cfg.settings().Changed() {
		d.log.Warn("the file of --config has changed: the node keeps its settings until it starts again")
	}
	select {
	case d.reloads <- struct{}{}:
	default:
	}
}

// fail stops the daemon. Only the first error counts.
func (d *Daemon) fail(err error) {
	select {
	case d.fatal <- err:
	default:
	}
}

// newServer repairs the store, and builds its server. It returns nil if ctx ended first.
func (d *Daemon) newServer(ctx, life context.Context, s secrets) (*embedded, error) {
	opts, err := serverOptions(d.cfg, d.clusterSize(), s.routePass, d.tls)
	if err != nil {
		return nil, err
	}
	if err := d.cfg.connectSites(opts, d.tls); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	auth := users.NewIdentities(s.publicKey, s.static, d.users).Authenticator(d.log, d.metrics.login)
	if d.sso != nil {
		auth.AcceptTokens(d.tokenLogin)
	}
	opts.CustomClientAuthentication = auth
	noteFailure := sync.OnceFunc(d.noteFailure)
	events := newEvents(d.log.With("from", "nats-server"), d.workarounds, func(err error) {
		noteFailure() // before a kill can cut the shutdown short
		d.fail(err)
	})
	events.On(seam.RouteChanges, func(seam.Event) { d.routesChanged.Send() })
	events.On(seam.RouteRefused, func(seam.Event) { d.routeRefused.Store(new(time.Now())) })
	events.On(seam.StreamLeaderless, func(e seam.Event) { d.catchUp(life, e.Account+"/"+e.Stream) })
	return newEmbedded(ctx, life, embedding{
		cfg: d.cfg, opts: opts, alone: d.clusterSize() == 1, log: d.log, events: events, guard: d.guard,
		peers: d.connector(s), failOn: d.failOn,
		released: func() { d.routesChanged.Send(); d.eval.Kick() },
		resync:   func() (bool, error) { return d.resyncStreams(ctx, s) },
		admit: func(srv *server.Server) error {
			auth.Use(srv)
			d.users.Use(connections{srv})
			return d.firewall(opts).InstallContext(life, srv)
		},
	})
}

// connections are the clients of the embedded server.
type connections struct{ srv *server.Server }

// Close implements users.Connections. An error means that the connection is gone.
func (c connections) Close(cid uint64) { _ = c.srv.DisconnectClientByID(cid) }

// Open implements users.Connections.
func (c connections) Open(cid uint64) bool { return c.srv.GetClient(cid) != nil }

// runServer starts the embedded server, which recovers the store, and stays until the end.
func (d *Daemon) runServer(ctx, life context.Context, s secrets) error {
	srv := d.server.srv
	d.log.Info("start", "version", d.cfg.Version, "replicas", d.cfg.Replicas, "sync", d.cfg.Sync, "cluster_size",
		d.clusterSize())
	up := make(chan struct{})
	go func() {
		stop := d.showRecovery(ctx)
		srv.Start()
		stop()
		close(up)
	}()
	select {
	case <-up:
	case err := <-d.fatal:
		d.shutdownWithin(srv)
		return err
	case <-ctx.Done():
		d.stopping.Store(true)
		d.eval.Kick()
		d.shutdownWithin(srv)
		return nil
	}
	return d.runControlPlane(ctx, life, srv, s)
}

// shutdownWithin shuts the server down. It does not wait longer than stopGrace, because a server
// that is starting can hang.
func (d *Daemon) shutdownWithin(srv *server.Server) {
	_, inTime := await.AtMost(stopGrace, func() {
		srv.Shutdown()
		srv.WaitForShutdown()
	})
	if !inTime {
		d.log.Warn("the embedded server did not stop in time")
	}
}

func (d *Daemon) runControlPlane(ctx, life context.Context, srv *server.Server, s secrets) error {
	select {
	case err := <-d.fatal: // reported during the start
		d.shutdownWithin(srv)
		return err
	default:
	}
	nc, err := connectInternal(srv, s, users.InternalName)
	if err != nil {
		d.shutdownWithin(srv)
		return err
	}
	sys, err := connectInternal(srv, s, users.SystemName)
	if err != nil {
		nc.Close()
		d.shutdownWithin(srv)
		return err
	}
	bus, err := connectInternal(srv, s, users.BusName)
	if err != nil {
		nc.Close()
		sys.Close()
		d.shutdownWithin(srv)
		return err
	}
	life, stop := context.WithCancel(life)
	var tasks sync.WaitGroup
	tasks.Go(func() { d.users.RemoveConsumers(life, streams.Client{NC: bus}, d.peersUp) })
	stopAPI, err := d.startTasks(life, &tasks, srv, nc, sys, bus, s)
	if err == nil {
		err = d.waitForEnd(ctx, srv, d.running.Load().leave.done)
	}
	d.stopping.Store(true)
	d.eval.Kick()
	if stopAPI != nil {
		err = errors.Join(err, stopAPI()) // from now on the other nodes answer the API
	}
	stop()
	d.await(&tasks)
	nc.Close()
	sys.Close()
	bus.Close()
	if errors.Is(err, clock.ErrWrong) {
		seam.StopRaft(srv) // snapshots would lack the messages that this node has deleted too early
	}
	if err != nil && !errors.Is(err, errTurn) {
		d.shutdownWithin(srv)
		return err
	}
	d.lameDuck(srv)
	return err
}

// peersUp returns the other nodes, and whether each is up.
func (d *Daemon) peersUp() map[string]bool {
	up := map[string]bool{}
	for _, p := range d.eval.View().Peers {
		up[p.Name] = p.Current
	}
	return up
}

// connectInternal connects in process with the node's own identity. The name selects the account.
func connectInternal(srv nats.InProcessConnProvider, s secrets, name string) (nc *nats.Conn, err error) {
	const attempts = 5 // a handshake times out if the process is paused meanwhile
	for range attempts {
		nc, err = nats.Connect("", nats.InProcessServer(srv), nats.Name(name), nats.Nkey(s.publicKey, s.identity.Sign),
			nats.MaxReconnects(-1), nats.ReconnectWait(internalReconnect), nats.ReconnectBufSize(-1),
			nats.IgnoreAuthErrorAbort(),
			nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})) // the monitor notices what matters
		if err == nil {
			return nc, nil
		}
	}
	return nil, fmt.Errorf("connect to the embedded server: %w", err)
}

func (d *Daemon) startTasks(ctx context.Context, tasks *sync.WaitGroup, srv *server.Server, nc, sys,
	bus *nats.Conn, s secrets) (stopAPI func() error, err error) {
	js := streams.Client{NC: nc}
	remote := monitor.NewRemote(js)
	told := monitor.NewPeerStats(sys)
	n := &node{srv: srv, nc: nc, bus: bus, obs: monitor.NewObserver(d.cfg.Name, srv, remote, d.beats, told.Reported)}
	n.data = monitor.NewCensus(srv, d.log, d.peersUp, d.eval.Kick)
	n.space = monitor.NewSpace(srv, d.cfg.DataDir, d.log)
	n.probe = monitor.NewProber(js, d.log, d.record(s), func() {
		if !d.eval.View().Ready {
			d.eval.Kick()
		}
	})
	n.boot = streams.NewBootstrap(js, d.log, d.eval.Facts, d.expectedMembers(srv), d.target, d.eval.Kick,
		func(peer string) error { return seam.AddPeer(srv, streams.MetaGroup, peer) })
	n.audit = api.NewTrail(js, d.log, func() bool { f, ok := d.eval.Facts(); return ok && streams.LeadsMeta(f) })
	n.leave = &leaver{node: d.cfg.Name, dir: d.cfg.DataDir, srv: srv, sys: streams.Client{NC: sys},
		done: make(chan struct{})}
	n.compare = d.compareReplicas(ctx, tasks, srv, sys)
	d.running.Store(n)
	d.eval.Kick()
	if err := d.server.runGuards(ctx, tasks, sys, func() bool { return d.eval.View().Ready }, d.peersUp); err != nil {
		return nil, err
	}
	budget := d.newBudget(srv)
	if err := d.server.calls.Spend(streams.AccountBus, budget); err != nil {
		return nil, err
	}
	tasks.Go(func() { d.failOn(budget.Run(ctx, nc)) })
	if err := n.leave.listen(ctx, nc); err != nil {
		return nil, err
	}
	tasks.Go(func() { d.failOn(d.beats.Run(ctx, nc)) })
	tasks.Go(func() { d.failOn(d.failOver(ctx, n, sys)) })
	tasks.Go(func() { d.failOn(told.Run(ctx, func() []*server.RouteInfo { return streams.Routes(srv) })) })
	tasks.Go(func() { d.failOn(n.boot.FollowSetting(ctx, nc)) })
	tasks.Go(func() { remote.Run(ctx) })
	tasks.Go(func() { d.failOn(coalesceHeartbeats(ctx, srv)) })
	tasks.Go(func() { d.failOn(n.data.Run(ctx)) })
	tasks.Go(func() { d.failOn(n.space.Run(ctx)) })
	tasks.Go(func() { d.failOn(d.guardPorts(ctx, srv)) })
	tasks.Go(func() { d.followBackups(ctx, js) })
	tasks.Go(func() { d.failOn(d.foundCluster(ctx, srv, sys)) })
	tasks.Go(func() { n.boot.Run(ctx) })
	tasks.Go(func() { n.probe.Run(ctx) })
	tasks.Go(func() { d.failOn(n.audit.Run(ctx)) })
	if d.sso != nil {
		tasks.Go(func() { d.sso.Run(ctx) })
	}
	tasks.Go(func() { repair.NewCatchup(srv, d.log, d.metrics.snapshots).Run(ctx) })
	tasks.Go(func() { d.scrub(ctx, n) })
	tasks.Go(func() { d.failOn(d.guard.Watch(ctx, nc, d.takesClients, streams.AccountControl, streams.AccountBus)) })
	d.users.Watch(ctx, tasks, js)
	tasks.Go(func() { d.users.Persist(ctx, nc) })
	tasks.Go(func() { d.failOn(d.users.Refresh(ctx, nc)) })
	ready := func() bool { return d.eval.View().Serves }
	tasks.Go(func() { d.failOn(repair.RecheckAcks(ctx, srv, ready)) })
	asked, err := nc.Subscribe(repair.Subject, d.guard.Answer)
	if err != nil {
		return nil, fmt.Errorf("listen for questions about copies: %w", err)
	}
	timed, err := nc.Subscribe(clock.Subject, func(m *nats.Msg) { d.clocks.Answer(ready, m) })
	if err != nil {
		return nil, fmt.Errorf("listen for questions about the time: %w", err)
	}
	tasks.Go(func() { d.failOn(d.clocks.Watch(ctx, nc)) })
	tasks.Go(func() { d.failOn(d.clocks.CorrectDeliveries(ctx, srv)) })
	context.AfterFunc(ctx, func() { _ = errors.Join(asked.Unsubscribe(), timed.Unsubscribe()) })
	tasks.Go(func() {
		d.failOn(d.guard.ConfirmLosses(ctx))
		n.audit.RecordRepairs(ctx, api.Repairs{Node: d.cfg.Name, Key: s.publicKey, Started: d.started,
			What: append(printables(d.guard.Status().Repaired), printables(d.guard.Status().Lost)...)})
	})
	ofStreams := &api.StreamTrail{Trail: n.audit, Holder: func(key string) (string, bool) {
		return d.users.Index().Holder(key)
	}}
	tasks.Go(func() { d.failOn(ofStreams.Run(ctx, bus)) })
	known := users.NewIdentities(s.publicKey, s.static, d.users)
	a := api.New(api.Config{
		Node: d.cfg.Name, ClusterSize: d.clusterSize, JS: js, Sys: streams.Client{NC: sys}, Log: d.log,
		Users: d.users, Identities: known, Trail: n.audit,
		Replicas: d.target, Scale: func(r int) { d.scaleTo(n, r) }, Health: d.eval.View, Status: d.freshStatus,
		Count: d.metrics.count, TakeDisk: budget.TakeRecord, Resolve: n.compare.Resolve,
	})
	seed := api.NewSeeder(a, d.cfg.DataDir, s.seed)
	d.seed.Store(seed)
	tasks.Go(func() {
		seed.Run(ctx)
		d.seeding.Store(false)
	})
	tasks.Go(func() { s.static.Watch(ctx, d.log, func(key string) { disconnectKey(srv, key) }) })
	return a.Serve(ctx)
}

func (d *Daemon) failOn(err error) {
	if err != nil {
		d.fail(err)
	}
}

func (d *Daemon) scaleTo(n *node, replicas int) {
	n.boot.Raise(strconv.Itoa(replicas))
	// only a hint: every node also reads the setting
	_ = n.nc.Publish(streams.SubjectReplicaTarget, []byte(strconv.Itoa(replicas)))
}

func (d *Daemon) record(s secrets) monitor.NodeRecord {
	client, cluster := d.cfg.ClientAdvertise, d.cfg.ClusterAdvertise
	if client == "" {
		client = d.cfg.ClientListen
	}
	if cluster == "" {
		cluster = d.cfg.ClusterListen
	}
	return monitor.NodeRecord{Name: d.cfg.Name, PublicKey: s.publicKey, Client: client, Cluster: cluster,
		Version: d.cfg.Version, Started: d.started.UTC()}
}

// waitForEnd returns nil when ctx ends or the node was removed from the cluster, and an error when
// the node cannot continue.
func (d *Daemon) waitForEnd(ctx context.Context, srv *server.Server, removed <-chan struct{}) error {
	ticks := tick.Every(ctx, watchInterval)
	for {
		select {
		case <-ctx.Done():
			d.log.Info("shut down", "lame_duck", d.cfg.LameDuck)
			return nil
		case <-removed:
			d.log.Info("shut down: this node was removed from the cluster")
			return nil
		case err := <-d.fatal:
			return err
		case <-ticks:
			if !srv.JetStreamEnabled() {
				return ErrJetStreamLost
			}
			if err := d.disk.lost(); err != nil {
				return err
			}
		}
	}
}

// lameDuck moves leaders and clients to the other nodes, then stops the server. It is limited in
// time.
func (d *Daemon) lameDuck(srv *server.Server) {
	if mutant.Planted == mutant.LameDuckDrops {
		if bus, err := srv.LookupAccount(streams.AccountBus); err == nil {
			_ = bus.AddMapping(">", "unibus.draining.>")
		}
	}
	var inTime bool
	ended := d.guard.Await(func() {
		_, inTime = await.AtMost(d.cfg.LameDuck+duckGrace, func() {
			if d.cfg.LameDuck > 0 {
				srv.LameDuckShutdown()
			}
			srv.Shutdown()
			srv.WaitForShutdown()
		})
	})
	switch {
	case !ended:
		d.log.Warn("the lame duck ends early: the embedded server waits for a damaged block")
		_, _ = await.AtMost(stopGrace, func() { closeClients(srv) })
	case !inTime:
		d.log.Warn("the lame duck took too long")
		_, _ = await.AtMost(stopGrace, func() { closeClients(srv) })
		d.shutdownWithin(srv)
	default:
		d.serverGone = true
		d.noteCleanStop()
	}
}

// closeClients disconnects clients while the routes are still open. A server that shuts down closes
// both at once, and loses messages that it had accepted but not forwarded.
func closeClients(srv *server.Server) {
	all, err := srv.Connz(&server.ConnzOptions{Limit: math.MaxInt32})
	if err != nil {
		return // the server is already past that
	}
	for _, c := range all.Conns {
		_ = srv.DisconnectClientByID(c.Cid) // an error means that the connection is gone
	}
	<-time.After(routeGrace)
}

// disconnectKey closes all connections of a key.
func disconnectKey(srv *server.Server, key string) {
	all, err := srv.Connz(&server.ConnzOptions{Username: true, User: key, Limit: math.MaxInt32})
	if err != nil {
		return // the server is stopping
	}
	for _, c := range all.Conns {
		_ = srv.DisconnectClientByID(c.Cid) // an error means that the connection is gone
	}
}

// collect returns the present facts for health.Judge.
func (d *Daemon) collect() health.Facts {
	f := health.Facts{
		Node: d.cfg.Name, ClusterSize: d.clusterSize(), ShuttingDown: d.stopping.Load(),
		WantReplicas: d.target.For(d.clusterSize()), Sync: d.cfg.Sync, ProbeAge: d.probeAge(), UsersLoaded: d.users.Loaded(),
		SeedPending: d.seeding.Load(), Enforce: d.cfg.Enforce, NewCluster: d.foundingState(),
	}
	if at := d.routeRefused.Load(); at != nil {
		f.RouteRefused = time.Since(*at) < routeRefusedFor
	}
	f.DiskAge, f.DiskError = d.disk.facts()
	f.Store, f.Losses = d.guard.Reason(), len(d.guard.Status().Lost)
	if r := d.meeting.Load(); r != nil {
		f.Gathering, f.Peers = true, r.present()
	}
	n := d.running.Load()
	if n == nil {
		return f
	}
	f.Started = n.srv.Running()
	f.Internal = n.nc.IsConnected()
	n.obs.Observe(&f)
	f.Data = n.data.Facts()
	n.compare.Amend(&f.Data.Data)
	d.server.probation.Amend(&f.Data.Data)
	if mutant.Planted == mutant.HealthzIgnoresStreams {
		f.Data = &health.DataFacts{Data: health.Data{Examined: true}}
	}
	if f.Meta.Exists && !f.Meta.Fresh { // the members are known, and can change at any time
		d.size.Store(int64(f.Meta.Size))
		f.ClusterSize, f.WantReplicas = f.Meta.Size, d.target.For(f.Meta.Size)
	}
	if members, incomplete := joined(f.Meta); incomplete { // replicas need nodes that the cluster knows
		f.WantReplicas = min(f.WantReplicas, members)
	}
	return f
}

func (d *Daemon) probeAge() time.Duration {
	if n := d.running.Load(); n != nil {
		return n.probe.Age()
	}
	return health.Never
}

// changed wakes the tasks that wait for such a change.
func (d *Daemon) changed(before, after *health.Snapshot) {
	n := d.running.Load()
	if n == nil || before == nil {
		return
	}
	d.keepSize(n.srv, after)
	if nodesLeader(before.Facts) != nodesLeader(after.Facts) || before.Quorum.Have < after.Quorum.Have {
		n.probe.Kick()
	}
	if before.Facts.ClusterSize != after.Facts.ClusterSize {
		d.log.Info("the cluster has another size", "before", before.Facts.ClusterSize, "now", after.Facts.ClusterSize)
		go d.followSize(n.srv)
	}
	if !streams.LeadsMeta(before.Facts) && streams.LeadsMeta(after.Facts) {
		n.boot.Kick()
		n.audit.Kick()
	}
}

// nodesLeader returns the leader of the bucket that the probe writes to.
func nodesLeader(f health.Facts) string {
	for _, b := range f.Buckets {
		if b.Name == streams.BucketNodes {
			return b.Group.Leader + b.Leader
		}
	}
	return ""
}

func (d *Daemon) counts() (routes, clients int, probeFailures uint64) {
	n := d.running.Load()
	if n == nil {
		return 0, 0, 0
	}
	return n.srv.NumRoutes(), n.srv.NumClients(), n.probe.Failures()
}
