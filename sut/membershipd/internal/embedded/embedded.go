// Package embedded builds, starts and stops a node's embedded nats-server.
//
// A plain nats-server can lose messages when it opens a store, and has further bugs while it runs. This package wires
// up the guards: the components, mostly in sibling packages, that work around those bugs. Some guards must change
// files before the server reads them, some must install hooks before it starts, and some need a connection to the
// running server. The calls therefore have a fixed order:
//
//	Open -> Start -> Connect -> StartGuards -> LameDuckShutdown or StopWithTimeout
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
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

// Config holds what differs between the two callers of Open: the daemon and the "recover" command.
type Config struct {
	DataDir                string
	Keys                   store.Keys
	Options                *server.Options
	SingleNode             bool // the cluster has no other node
	CampaignAfterProbation bool // a consumer whose probation ends campaigns without waiting for its election timer
	GiveUpProbation        bool // a replica that cannot be compared serves although it may lack messages
	Log                    *slog.Logger
	Events                 *seam.Events      // from NewEvents; Open adds the hooks that concern the store
	RepairGuard            *repair.Guard     // verifies and repairs the store's files
	Peers                  streams.Connector // connects to the nodes that help with a repair
	Fail                   func(error)       // reports an error after which the server must stop; must ignore nil

	// Resync, if not nil, runs after the repair and may fetch streams from other nodes. It reports whether the server
	// may start.
	Resync func(context.Context) (bool, error)
	// ConvertEncryption converts the repaired store to the encryption that Keys specifies.
	ConvertEncryption func(context.Context) error
	// SetUpAuth sets up authentication on the new server, before it starts.
	SetUpAuth func(*Server) error
	// OnProbationEnd is called when replicas that were on probation begin to serve.
	OnProbationEnd func()
}

// A Server is a nats-server that runs on a node's store, together with the guards that work around its bugs.
type Server struct {
	NATS          *server.Server
	Leadership    *leadership.Owner  // moves leaders, and keeps replicas from leading
	QuarantineDir *diverged.Dir      // quarantines messages before a replica gives them up
	LogReplay     *replay.Tracker    // prepares the streams' Raft logs for replay at startup
	CallGuard     *calls.Guard       // runs the workarounds for single streams and consumers
	Probation     *probation.Manager // suspends a restarted replica until it has caught up and been compared
	PullTracker   *inflight.Tracker  // tracks the pull requests of replicated consumers

	cfg         Config
	conns       Conns                // set by Connect
	groupCommit *groupcommit.Manager // lets several writes share one fsync
}

// MetaGroup returns the meta group's Raft node, or nil if JetStream is not running.
func (s *Server) MetaGroup() server.RaftNode { return seam.RaftNode(s.NATS, streams.MetaGroup) }

// NumStores returns the number of streams and Raft logs on this node, or 0 if the server cannot report it.
func (s *Server) NumStores() int {
	js, err := s.NATS.Jsz(nil)
	if err != nil {
		return 0
	}
	return js.Streams + js.HAAssets // HAAssets counts Raft groups
}

// LedStreams returns the users' streams that this node leads.
func (s *Server) LedStreams() (led []server.StreamDetail) {
	all, err := s.NATS.Jsz(&server.JSzOptions{Account: streams.AccountBus, Streams: true, StreamLeaderOnly: true})
	if err != nil {
		return nil // JetStream is not running
	}
	for _, account := range all.AccountDetails {
		led = append(led, account.Streams...)
	}
	return led
}

// LimitUsersStore sets the cluster-wide storage limit of the account that holds the users' streams.
func (s *Server) LimitUsersStore(bytes int64) {
	bus, err := s.NATS.LookupAccount(streams.AccountBus)
	if err != nil {
		return // the server is stopping
	}
	limits := bus.JetStreamUsage().Limits
	limits.MaxStore = bytes
	// The key "" sets limits that are not tiered by replica count.
	if err := bus.UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{"": limits}); err != nil {
		s.cfg.Log.Warn("cannot change the limit of users' streams", "error", err)
	}
}
