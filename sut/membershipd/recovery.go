package membershipd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

const (
	recoveryDial = 2 * time.Second        // to see whether another node answers
	recoveryCall = 5 * time.Second        // of one request to the embedded server
	recoveryPoll = 200 * time.Millisecond // between two looks at the streams
	recoveryWait = 5 * time.Minute        // for a leader of every stream
	recoveryMax  = 1 << 50                // store limit meanwhile: what was stored fits
)

// Recover makes a cluster of one node from a stopped node's store, after the other nodes were lost
// for good. It works on a copy, and refuses while another node answers at one of the routes.
//
//	copy the store -> repair it -> lower the quorum to 1 (nats-server's "meta rescue")
//	               -> remove the other members -> wait until every stream has a leader
//
// If this node was copying a stream when the others were lost, its replica waits for them for ever.
// Then all this begins again, without the Raft log of that stream.
func Recover(ctx context.Context, cfg Config) (r *Recovery, err error) {
	workarounds, err := newWorkarounds(cfg.DisableWorkaround)
	if err != nil {
		return nil, err
	}
	ctx = workaround.NewContext(ctx, workarounds)
	if _, err := checkServer(ctx, cfg, cfg.logger()); err != nil {
		return nil, err
	}
	if err := refuseWhileOthersAnswer(ctx, cfg.Routes); err != nil {
		return nil, err
	}
	dir, err := realPath(cfg.DataDir)
	if err != nil {
		return nil, fmt.Errorf("find the data directory: %w", err)
	}
	own, err := readOwner(dir)
	if err != nil {
		return nil, err
	}
	unlock, err := lockDataDir(dir)
	if err != nil {
		return nil, err
	}
	r = &Recovery{Node: own.Name, dir: dir, stagingDir: stagingDir(dir), unlock: unlock}
	discard := r.Discard // after an error r is nil
	defer func() {
		if err != nil {
			err = errors.Join(err, discard())
		}
	}()
	if err := ownLike(filepath.Join(dir, lockFile), dir); err != nil { // root may have created it just now
		return nil, err
	}
	if _, err := finishExchange(dir); err != nil {
		return nil, err
	}
	if err := cfg.Encryption.keys().Check(dir); err != nil {
		return nil, explainKeyError(err)
	}
	members, _, err := store.Peers(dir)
	switch {
	case err != nil:
		return nil, err
	case len(members) < 2:
		return nil, fmt.Errorf("%s belongs to no cluster of several nodes: there is nothing to recover", cfg.DataDir)
	}
	r.Members = len(members)
	solo := DefaultConfig()
	solo.Name, solo.ClusterName, solo.DataDir, solo.MaxStore, solo.Log = own.Name, own.Cluster, r.stagingDir, recoveryMax,
		cfg.Log
	solo.Encryption, solo.MaxMemory = cfg.Encryption, recoveryMax
	for {
		if err := r.stage(ctx); err != nil {
			return nil, fmt.Errorf("copy the store: %w", err)
		}
		err := r.run(ctx, solo, members)
		if err == errIncomplete { //nolint:errorlint // a wrapped one is final
			continue
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		return r, nil
	}
}

// errIncomplete means that replicas of this node wait for others, and that their Raft logs are now in
// Recovery.droppedGroups.
var errIncomplete = errors.New("a replica is incomplete")

// refuseWhileOthersAnswer also protects a node that runs: its own address is among the routes.
func refuseWhileOthersAnswer(ctx context.Context, routes []string) error {
	for _, route := range routes {
		conn, err := (&net.Dialer{Timeout: recoveryDial}).DialContext(ctx, "tcp", route)
		if err == nil {
			_ = conn.Close() // nothing was sent
			return fmt.Errorf("nothing was done, because %s answers: this command is for a node whose cluster is lost",
				route)
		}
	}
	return ctx.Err()
}

// run starts the embedded server on the copy, without listeners, and removes the other members.
// It fails as soon as the server or a guard does, and does not wait for a server that hangs then.
func (r *Recovery) run(ctx context.Context, solo Config, members []string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	sup, done := supervisor.New(solo.logger()), make(chan error, 1)
	go func() { done <- r.takeOver(ctx, solo, members, sup) }()
	select {
	case err := <-sup.Failed():
		cancel()
		_, _ = await.AtMost(embedded.StopTimeout, func() { <-done }) //nolint:errcheck // the first error counts
		return err
	case err := <-done:
		return cmp.Or(sup.PollFailure(), err)
	}
}

// takeOver does the work of run. The server and its guards report their errors to sup.
func (r *Recovery) takeOver(ctx context.Context, solo Config, members []string, sup *supervisor.Supervisor) error {
	key, err := nkeys.CreateUser() // of this run only
	if err != nil {
		return err
	}
	identity, err := embedded.NewIdentity(key)
	if err != nil {
		return err
	}
	incomplete := &incompleteStreams{}
	events := embedded.NewEvents(solo.logger(), workaround.FromContext(ctx), sup.Fail)
	events.On(seam.StreamLeaderless, func(e seam.Event) { incomplete.add(e.Account + "/" + e.Stream) })
	e, err := newAlone(ctx, solo, len(members), identity.PublicKey, events, sup.Fail)
	if e == nil {
		return cmp.Or(err, ctx.Err())
	}
	defer e.StopAndWait()
	srv := e.NATS
	if srv.Start(); !srv.JetStreamEnabled() {
		return fmt.Errorf("%w: JetStream does not start on the copy of the store", embedded.ErrFailed)
	}
	conns, err := e.Connect(identity)
	if err != nil {
		return err
	}
	defer conns.Close()
	guards, ctx := sup.NewGroup(ctx)
	defer guards.StopAndWait()
	unhealthy, noPeers := func() bool { return false }, func() map[string]bool { return nil }
	if err := e.StartGuards(ctx, guards, conns.System, unhealthy, noPeers); err != nil {
		return err
	}
	if err := leaveOthers(ctx, srv, streams.Client{NC: conns.System}, members); err != nil {
		return err
	}
	incomplete.forget() // until now none of them could have a leader
	r.Streams = nil
	if err := r.awaitStreams(ctx, streams.Client{NC: conns.Control}, streams.AccountControl, incomplete); err != nil {
		return err
	}
	if err := r.awaitStreams(ctx, streams.Client{NC: conns.Bus}, streams.AccountBus, incomplete); err != nil {
		return err
	}
	groups, err := incomplete.groups(srv)
	switch {
	case err != nil || len(groups) == 0:
		return err
	case slices.ContainsFunc(groups, func(g string) bool { return slices.Contains(r.droppedGroups, g) }):
		return fmt.Errorf("a replica stays without a leader: %w", errIncomplete)
	}
	r.droppedGroups = append(r.droppedGroups, groups...)
	return errIncomplete
}

// incompleteStreams are those whose replica here waits for a leader that is lost.
type incompleteStreams struct {
	mu    sync.Mutex
	names map[string]bool // ACCOUNT/NAME
}

func (i *incompleteStreams) forget() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.names = map[string]bool{}
}

func (i *incompleteStreams) add(stream string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.names != nil {
		i.names[stream] = true
	}
}

func (i *incompleteStreams) has(stream string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.names[stream]
}

// groups returns the names of their Raft groups.
func (i *incompleteStreams) groups(srv *server.Server) (all []string, err error) {
	jsz, err := srv.Jsz(&server.JSzOptions{Accounts: true, Streams: true, RaftGroups: true})
	if err != nil {
		return nil, fmt.Errorf("list the Raft groups: %w", err)
	}
	for _, account := range jsz.AccountDetails {
		for _, s := range account.Streams {
			if i.has(account.Name + "/" + s.Name) {
				all = append(all, s.RaftGroup)
			}
		}
	}
	return all, nil
}

// newAlone salvages the store, and builds its server. Only this process can log in.
func newAlone(ctx context.Context, solo Config, members int, publicKey string, events *seam.Events,
	failOn func(error)) (*embedded.Server, error) {
	log := solo.logger()
	opts, err := serverOptions(solo, members, rand.Text(), nil) // no other node has the password
	if err != nil {
		return nil, err
	}
	opts.Host, opts.Port = "127.0.0.1", server.RANDOM_PORT // without a listener nats-server cannot shut down
	opts.Cluster.Host, opts.Cluster.Port = "127.0.0.1", server.RANDOM_PORT
	opts.Routes = []*url.URL{{Scheme: "nats", Host: "127.0.0.1:1"}} // without a route there is no meta group
	auth := users.NewInternalAuthenticator(publicKey, log)
	opts.CustomClientAuthentication = auth
	guard := repair.New(repair.Config{Name: solo.Name, DataDir: solo.DataDir, Policy: repair.PolicySalvage,
		Keys: solo.Encryption.keys(), ClusterSize: func() int { return 1 }, Fail: failOn}, log)
	with := solo.embedding(opts, guard, log)
	with.SingleNode, with.Events, with.Fail, with.OnProbationEnd = true, events, failOn, func() {}
	with.Peers = func() (*nats.Conn, func(), error) { return nil, nil, errors.New("there are no other nodes") }
	with.SetUpAuth = func(s *embedded.Server) error { auth.Use(s.NATS); return nil }
	return embedded.Open(ctx, ctx, with)
}

// leaveOthers makes this node the meta leader, and removes all other members.
func leaveOthers(ctx context.Context, srv *server.Server, sys streams.Client, members []string) error {
	call := func(subject string, req any) error {
		ctx, cancel := context.WithTimeout(ctx, recoveryCall)
		defer cancel()
		return sys.Call(ctx, subject, req, &struct{}{})
	}
	if err := retry(ctx, func() error {
		if srv.JetStreamIsLeader() {
			return nil
		}
		return cmp.Or(call(server.JSApiMetaRescue, server.JSApiMetaRescueRequest{QuorumNeeded: 1}), errElecting)
	}); err != nil {
		return fmt.Errorf("lower the quorum: %w", err)
	}
	for _, id := range members {
		if id == store.PeerID(srv.Name()) {
			continue
		}
		if err := retry(ctx, func() error {
			err := call(server.JSApiRemoveServer, server.JSApiMetaServerRemoveRequest{Peer: id})
			if streams.HasCode(err, int(server.JSClusterServerNotMemberErr)) {
				return nil // an earlier attempt succeeded without an answer
			}
			return err
		}); err != nil {
			return fmt.Errorf("remove the lost node %s: %w", id, err)
		}
	}
	return nil
}

var errElecting = errors.New("there is no meta leader yet")

// retry returns the last error when the time is over.
func retry(ctx context.Context, do func() error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, recoveryWait)
	defer cancel()
	await.Until(ctx, recoveryPoll, func() bool { err = do(); return err == nil })
	return err
}

// awaitStreams waits until this node alone leads every stream of an account.
func (r *Recovery) awaitStreams(ctx context.Context, js streams.Client, account string,
	incomplete *incompleteStreams) error {
	names, err := js.StreamNames(ctx)
	if err != nil {
		return fmt.Errorf("list the streams of %s: %w", account, err)
	}
	for _, name := range names {
		s := RecoveredStream{Account: account, Name: name}
		_, here := store.Find(r.dir, account+"/"+name, false)
		s.Lost = !here
		if err := retry(ctx, func() error {
			if incomplete.has(account + "/" + name) {
				return nil
			}
			ctx, cancel := context.WithTimeout(ctx, recoveryCall)
			defer cancel()
			info, err := js.StreamInfo(ctx, name)
			switch {
			case err != nil:
				return err
			case info.Cluster == nil || info.Cluster.Leader != r.Node || len(info.Cluster.Replicas) > 0:
				return errors.New("it has no leader yet")
			}
			s.Messages, s.LastSeq, s.LastTime = info.State.Msgs, info.State.LastSeq, info.State.LastTime
			return nil
		}); err != nil {
			return fmt.Errorf("stream %s: %w", name, err)
		}
		r.Streams = append(r.Streams, s)
	}
	return nil
}
