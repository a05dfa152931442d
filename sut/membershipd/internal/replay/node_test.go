package replay_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/opening"
	"github.com/unibus/unibus/sut/membershipd/internal/replay"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

// tinyBlock is the block size of a node's stream, in bytes. A few messages fill a block.
const tinyBlock = 1000

// A node is a server that syncs every write, with the single-replica stream S. It is either plain nats-server, or
// it opens and follows the stream as the daemon does. Messages expire only when the test calls expire.
type node struct {
	t       *testing.T
	srv     *server.Server
	replica seam.Machine
	store   server.StreamStore
	expiry  *seam.Expiry
	keeper  *replay.Tracker // nil for plain nats-server
}

// nodeSettings stay the same when a node restarts.
type nodeSettings struct {
	daemon bool
	key    string // of the encryption; "" for none
	stream server.StreamConfig
}

// startNode creates the stream, unless dir already contains it.
func startNode(t *testing.T, dir string, settings nodeSettings) *node {
	n := &node{t: t}
	options := servertest.Standalone(dir)
	options.SyncAlways, options.JetStreamKey = true, settings.key
	n.srv = servertest.Start(t, options, func(srv *server.Server) error {
		if !settings.daemon {
			return nil
		}
		n.keeper = newKeeper(srv)
		return n.guardStart(srv, dir, store.Keys{Key: settings.key})
	})
	var exists bool
	if n.replica, exists = seam.FindStream(n.srv, "$G", "S"); !exists {
		n.configure("CREATE", settings.stream)
		n.replica, _ = seam.FindStream(n.srv, "$G", "S")
		if settings.daemon {
			must(t, n.keeper.PrepareReplay(t.Context(), "$G", "S"))
		}
	}
	n.store, n.expiry = n.replica.Store(), n.replica.Expiry()
	if !settings.daemon { // plain nats-server would loop for ever on some seeds: see the workaround subject-spin
		seam.AppenderOf(n.store).KeepSubjectsCurrent(n.store, func() {})
	}
	n.expire()
	fileConfig, err := seamtest.Field[server.FileStoreConfig](reflect.ValueOf(n.store).Elem(), "fcfg")
	must(t, err)
	fileConfig.BlockSize = tinyBlock
	return n
}

// guardStart repeats the steps of embedded.Open that concern the files of a stream.
func (n *node) guardStart(srv *server.Server, dir string, keys store.Keys) error {
	log := slog.New(slog.DiscardHandler)
	guard := repair.New(repair.Config{DataDir: dir, Keys: keys, Policy: repair.PolicySalvage,
		ClusterSize: func() int { return 1 }}, log)
	defer guard.Close()
	noPeers := func() (*nats.Conn, func(), error) { return nil, nil, errors.New("the node has no peers") }
	ready, err := guard.Repair(servertest.Context(n.t), noPeers)
	if lost := guard.Status().Lost; !ready || len(lost) > 0 {
		n.t.Errorf("the audit reports damage: %q, %v", lost, err)
	}
	must(n.t, guard.ProtectCompressed(n.t.Context()))
	streams, err := opening.Prepare(keys, dir, nil)
	must(n.t, err)
	n.keeper.ConfigWithLimits, n.keeper.Crashed = streams.ConfigWithLimits, true
	// The daemon would take the test's backdated messages for a replay of a Raft log, and expire them at once.
	n.keeper.Workarounds, err = workaround.New([]string{"replay-expiry"})
	must(n.t, err)
	report := func(err error) {
		if err != nil {
			n.t.Error(err)
		}
	}
	events := seam.NewEvents(log)
	events.On(seam.StreamOpening, func(e seam.Event) { report(streams.RestoreMetadata(e.Account, e.Stream)) })
	events.On(seam.StreamOpened, func(e seam.Event) {
		report(n.keeper.PrepareReplay(context.WithoutCancel(n.t.Context()), e.Account, e.Stream))
		report(streams.FinishOpening(srv, e.Account, e.Stream))
		n.keeper.RewriteEmptiedBlocks(e.Account, e.Stream)
	})
	return events.Attach(srv, false)
}

func (n *node) stop() {
	n.srv.Shutdown()
	n.srv.WaitForShutdown()
}

// configure creates or updates the stream.
func (n *node) configure(verb string, cfg server.StreamConfig) {
	request, err := json.Marshal(cfg)
	must(n.t, err)
	nc := servertest.Connect(n.t, n.srv)
	defer nc.Close()
	answer, err := nc.Request("$JS.API.STREAM."+verb+".S", request, servertest.WaitTimeout)
	must(n.t, err)
	if strings.Contains(string(answer.Data), `"error"`) {
		n.t.Fatalf("%s: %s", verb, answer.Data)
	}
}

// expire removes all messages that have a TTL, and then holds expiry again.
func (n *node) expire() {
	n.expiry.Resume()
	n.expiry.Suspend()
}

// sync does what the store's timer does every two minutes: it compacts the blocks, and syncs them.
func (n *node) sync() {
	if n.keeper != nil {
		must(n.t, n.keeper.BeforePeriodicSync(n.replica))
	}
	syncsOnFlush := reliesOnLog(n.t, n.store)
	defer syncsOnFlush.Store(syncsOnFlush.Swap(true))
	must(n.t, n.store.FlushAllPending())
}
