package replay_test

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

// A pair is a cluster of two plain servers.
type pair struct {
	t        *testing.T
	servers  [2]*server.Server
	stranded [2]atomic.Bool // its replica lacks messages, and has no leader to ask
	js       jetstream.JetStream
}

func startPair(t *testing.T, dirs ...string) *pair {
	p := &pair{t: t}
	for i, o := range servertest.Cluster(t, len(dirs), "") {
		o.StoreDir, o.SyncAlways = dirs[i], true
		events := seam.NewEvents(slog.New(slog.DiscardHandler))
		events.On(seam.StreamLeaderless, func(seam.Event) { p.stranded[i].Store(true) })
		p.servers[i] = servertest.Start(t, o, func(srv *server.Server) error { return events.Attach(srv, false) })
	}
	p.js = servertest.JetStream(t, servertest.Connect(t, p.servers[0]))
	return p
}

func (p *pair) create(replicas int) {
	p.createAs(jetstream.StreamConfig{Name: "S", Replicas: replicas})
}

func (p *pair) createAs(cfg jetstream.StreamConfig) {
	servertest.RetryUntil(p.t, "the stream exists", func(ctx context.Context) bool {
		_, err := p.js.CreateStream(ctx, cfg)
		return err == nil
	})
}

func (p *pair) publish() { p.publishBody(nil) }

func (p *pair) publishBody(body []byte) {
	id := jetstream.WithMsgID(nats.NewInbox())
	servertest.RetryUntil(p.t, "a message is stored", func(ctx context.Context) bool {
		_, err := p.js.Publish(ctx, "S", body, id)
		return err == nil
	})
}

// atRest reports whether both replicas have applied the same whole log.
func (p *pair) atRest() bool {
	var indexes []uint64
	for _, srv := range p.servers {
		m, ok := seam.FindStream(srv, "$G", "S")
		if !ok || m.Node() == nil || m.Node().Leaderless() {
			return false
		}
		last, _, applied := m.Node().Progress()
		indexes = append(indexes, last, applied)
	}
	return len(slices.Compact(indexes)) == 1
}

// A follower would delete what a snapshot lists as deleted, and may have the last copy.
func TestCheckpointListsNoLostMessageAsDeleted(t *testing.T) {
	t.Parallel()
	p := startPair(t, t.TempDir(), t.TempDir())
	p.create(2)
	for range 4 {
		p.publish()
	}
	servertest.WaitUntil(t, "the replicas are at rest", p.atRest)
	m, _ := seam.FindStream(p.servers[0], "$G", "S")
	keeper := newKeeper(p.servers[0])
	check := func(what string, deleted seqset.Set) {
		var state *server.StreamReplicatedState
		servertest.WaitUntil(t, "a snapshot has the last message", func() bool {
			must(t, keeper.Checkpoint(m))
			_, encoded, _ := m.Node().LoadLastSnapshot()
			state, _ = server.DecodeStreamState(encoded)
			return state != nil && state.LastSeq == m.Store().State().LastSeq
		})
		if got := seqset.Range(1, state.LastSeq).Without(seqset.Held(state)); !slices.Equal(got, deleted) {
			t.Errorf("%s lists %v as deleted, want %v", what, got, deleted)
		}
	}
	for _, seq := range []uint64{2, 3} {
		_, err := m.Store().RemoveMsg(seq)
		must(t, err)
	}
	check("a snapshot before the loss is known", seqset.Range(2, 3))
	keeper.Absences(m).AddGaps(seqset.Range(2, 2), nil)
	check("the snapshot that stays", seqset.Range(3, 3))
	p.publish()
	servertest.WaitUntil(t, "the replicas are at rest", p.atRest)
	check("a new snapshot", seqset.Range(3, 3))
}

// In a scale-up the leader takes a snapshot, and sends another one through its log a moment later. A message that
// comes in between is in no entry.
//
//workaround:test sent-snapshot
func TestCrashAfterAScaleUp(t *testing.T) {
	t.Parallel()
	p := startPair(t, t.TempDir(), t.TempDir())
	p.create(1)
	p.publish()
	var early []byte
	for _, srv := range p.servers {
		if m, ok := seam.FindStream(srv, "$G", "S"); ok {
			early = m.State()
		}
	}
	p.publish()
	servertest.RetryUntil(t, "the stream is scaled", func(ctx context.Context) bool {
		_, err := p.js.UpdateStream(ctx, jetstream.StreamConfig{Name: "S", Replicas: 2})
		return err == nil
	})
	servertest.RetryUntil(t, "both have a replica", func(ctx context.Context) bool {
		s, err := p.js.Stream(ctx, "S")
		return err == nil && len(s.CachedInfo().Cluster.Replicas) == 1 && s.CachedInfo().Cluster.Replicas[0].Current
	})
	servertest.WaitUntil(t, "the replicas are at rest", p.atRest)
	var dirs [2]string
	for i, srv := range p.servers {
		servertest.WaitUntil(t, "no file goes away while it is copied", func() bool {
			dirs[i] = t.TempDir()
			return os.CopyFS(dirs[i]+"/jetstream", os.DirFS(srv.StoreDir())) == nil
		})
		backdateSnapshot(t, dirs[i], early)
		guard := repair.New(repair.Config{DataDir: dirs[i], Policy: repair.PolicyIgnore}, slog.New(slog.DiscardHandler))
		_, err := guard.Repair(t.Context(), nil)
		must(t, err)
	}
	for _, srv := range p.servers {
		srv.Shutdown()
	}
	p = startPair(t, dirs[:]...)
	servertest.RetryUntil(t, "the stream has all messages", func(ctx context.Context) bool {
		if p.stranded[0].Load() && p.stranded[1].Load() {
			t.Fatal("each replica waits for messages from the other")
		}
		s, err := p.js.Stream(ctx, "S")
		return err == nil && p.atRest() && s.CachedInfo().State.Msgs > 1
	})
}

// backdateSnapshot gives an earlier state to a snapshot that a sent one follows. A test cannot time a publish so well.
func backdateSnapshot(t *testing.T, dir string, state []byte) {
	logs, err := store.RaftGroups(dir)
	must(t, err)
	for _, log := range slices.DeleteFunc(logs, func(l store.Stream) bool { return l.Owner() == "" }) {
		first, err := log.Snapshot()
		must(t, err)
		sent := false
		must(t, log.Entries(t.Context(), first, func(e store.Entry) error { sent = sent || e.State != nil; return nil }))
		if base, _ := first.Alone(); sent && first.Name != "" {
			must(t, log.InstallSnapshot(base, state))
		}
	}
}
