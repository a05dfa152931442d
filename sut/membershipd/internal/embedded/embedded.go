// Package embedded builds, starts and stops the nats-server of a node:
//
//	Open -> Start -> Connect -> StartGuards -> LameDuck, or Stop
package embedded

import (
	"context"
	"log/slog"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/calls"
	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/groupcommit"
	"github.com/unibus/unibus/sut/membershipd/internal/inflight"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/probation"
	"github.com/unibus/unibus/sut/membershipd/internal/replay"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/membershipd/streams"
	"github.com/unibus/unibus/sut/store"
)

// Config is what differs between the users of a node's store: the daemon and its command "recover".
type Config struct {
	DataDir   string
	Keys      store.Keys
	Options   *server.Options
	Alone     bool // the cluster has no other node
	Campaigns bool // see probation.Config
	Log       *slog.Logger
	Events    *seam.Events // from NewEvents; Open adds the hooks that concern the store
	Guard     *repair.Guard
	Peers     streams.Connector // reaches the nodes that help with a repair
	Fail      func(error)       // gets nil, or an error after which the server must stop

	// Resync may fetch streams again after the repair. It reports whether the server may start. nil for none.
	Resync func(context.Context) (bool, error)
	// Convert brings the repaired store to Keys.
	Convert func(context.Context) error
	// Admit sets up who may connect to the new server.
	Admit func(*Server) error
	// Released is called when replicas that were on probation begin to serve.
	Released func()
}

// A Server is a nats-server on a node's store, with the guards against its bugs.
type Server struct {
	NATS       *server.Server
	Leadership *leadership.Owner
	Diverged   *diverged.Dir
	Keeper     *replay.Keeper
	Calls      *calls.Guard
	Probation  *probation.Watch
	InFlight   *inflight.Tracker

	cfg    Config
	groups *groupcommit.Streams
}

// MetaGroup returns nil while JetStream does not run.
func (s *Server) MetaGroup() server.RaftNode { return seam.RaftNode(s.NATS, streams.MetaGroup) }

// Stores counts the streams and Raft logs. It returns 0 when the server stops.
func (s *Server) Stores() int {
	js, err := s.NATS.Jsz(nil)
	if err != nil {
		return 0
	}
	return js.Streams + js.HAAssets
}

// Led returns the users' streams that this node leads.
func (s *Server) Led() (led []server.StreamDetail) {
	all, err := s.NATS.Jsz(&server.JSzOptions{Account: streams.AccountBus, Streams: true, StreamLeaderOnly: true})
	if err != nil {
		return nil // JetStream does not run
	}
	for _, account := range all.AccountDetails {
		led = append(led, account.Streams...)
	}
	return led
}

// LimitUsersStore sets how many bytes the users' streams may have on all nodes together.
func (s *Server) LimitUsersStore(bytes int64) {
	bus, err := s.NATS.LookupAccount(streams.AccountBus)
	if err != nil {
		return // the server is stopping
	}
	limits := bus.JetStreamUsage().Limits
	limits.MaxStore = bytes
	if err := bus.UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits}); err != nil {
		s.cfg.Log.Warn("cannot change the limit of users' streams", "error", err)
	}
}
