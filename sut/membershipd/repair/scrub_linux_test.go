package repair_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// alone starts the first node as a cluster of its own.
func (n *nodes) alone(rate int64) (g *repair.Guard, failed <-chan error) {
	n.t.Helper()
	fail := make(chan error, 1)
	g = repair.New(repair.Config{Name: "n1", DataDir: n.dirs[0], Policy: repair.PolicyRepair,
		ClusterSize: func() int { return 1 }, Fail: func(err error) { fail <- err },
		ScrubRate: rate, ScrubInterval: time.Millisecond}, slog.New(slog.DiscardHandler))
	n.t.Cleanup(g.ReleaseBlocks)
	_, err := g.Repair(n.t.Context(), nil)
	must(n.t, err)
	return g, fail
}

func newAlone(t *testing.T, config jetstream.StreamConfig) *nodes {
	t.Helper()
	n := newNodes(t, config)
	n.setReplicas(0, 1)
	return n
}

// stop notes a clean stop at another time. With one in the future, changes are as silent as bit rot.
func (n *nodes) stop(g *repair.Guard, in time.Duration) {
	n.t.Helper()
	must(n.t, g.NoteCleanStop())
	g.Close()
	must(n.t, os.Chtimes(filepath.Join(n.dirs[0], "clean-stop.json"), time.Time{}, time.Now().Add(in)))
}

func (n *nodes) run(i int, g *repair.Guard) *server.Server {
	srv := startServer(n.t, n.dirs[i])
	g.Use(srv)
	return srv
}

func (n *nodes) block(number uint32) string { return n.copyOf(0).Block(number).Path }

// inBackground runs f until stop, which returns its result.
func inBackground(t *testing.T, f func(context.Context) bool) (stop func() bool) {
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan bool, 1)
	go func() { result <- f(ctx) }()
	return func() bool { cancel(); return <-result }
}

func flipped(n *nodes) { n.flip(0, 200) } // in the second block of three
func cutOff(n *nodes)  { n.edit(0, 200, func(b []byte, off int) []byte { return b[:off] }) }
func removed(n *nodes) { must(n.t, os.Remove(n.block(2))) }

func TestWhatAStartReads(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		stopped     time.Duration
		then        func(*nodes)
		fast, loses bool
	}{
		"clean stop":               {time.Hour, func(*nodes) {}, true, false},
		"crash after a fast start": {time.Hour, func(n *nodes) { g, _ := n.alone(0); g.Close() }, false, false},
		"changed since":            {-time.Hour, flipped, false, true},
		"block removed":            {time.Hour, removed, false, true},
		"last block rots":          {time.Hour, func(n *nodes) { n.flip(0, messages-1) }, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newAlone(t, jetstream.StreamConfig{})
			g, _ := n.alone(0)
			n.stop(g, tc.stopped)
			tc.then(n)
			g, _ = n.alone(0)
			s := g.Status()
			if (s.Scrub.UnverifiedBytes > s.AuditedBytes) != tc.fast || (len(s.Lost) > 0) != tc.loses {
				t.Errorf("got %+v", s)
			}
		})
	}
}

func TestServerNeverReadsSilentDamage(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(*nodes){"flipped": flipped, "cut off": cutOff} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newAlone(t, jetstream.StreamConfig{})
			g, _ := n.alone(0)
			n.stop(g, time.Hour)
			damage(n)
			g, failed := n.alone(0)
			reads := func(path string) bool { return g.Await(func() { _, _ = os.ReadFile(path) }) }
			if whole, damaged := reads(n.block(1)), reads(n.block(2)); !whole || damaged {
				t.Fatalf("the read of a whole block has ended: %v, that of a damaged one: %v", whole, damaged)
			}
			if err := <-failed; !errors.Is(err, repair.ErrDamaged) || g.Status().Scrub.UnverifiedBytes == 0 {
				t.Errorf("got %v, %+v", err, g.Status())
			}
			must(t, g.NoteCleanStop())
			g.ReleaseBlocks()
			if g, _ = n.alone(0); len(g.Status().Lost) != 1 || len(g.Status().Repaired) > 0 {
				t.Errorf("the next start: %+v", g.Status())
			}
		})
	}
}

func TestScrubFindsDamage(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(*nodes){"flipped": flipped, "cut off": cutOff, "removed": removed} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newAlone(t, jetstream.StreamConfig{})
			g, _ := n.alone(16 << 20)
			srv := n.run(0, g)
			damage(n)
			if !g.Scrub(servertest.Context(t)) || !strings.Contains(g.Status().Damaged[0], "$G/S: block 2") {
				t.Fatalf("got %+v", g.Status())
			}
			srv.Shutdown()
			g.Close()
			if g, _ = n.alone(0); len(g.Status().Lost) != 1 || len(g.Status().Repaired) > 0 {
				t.Errorf("the next start: %+v", g.Status())
			}
		})
	}
}

func TestServerMayNotCutOffDamage(t *testing.T) {
	t.Parallel()
	n := newAlone(t, jetstream.StreamConfig{})
	g, failed := n.alone(0)
	flipped(n)
	if !g.MayRebuild(n.block(1)) || g.MayRebuild(n.block(2)) || len(failed) != 1 {
		t.Errorf("got %+v", g.Status())
	}
}

func TestScrubBesideAServerThatRewrites(t *testing.T) {
	t.Parallel()
	n := newAlone(t, jetstream.StreamConfig{Compression: jetstream.S2Compression})
	g, _ := n.alone(0)
	n.stop(g, time.Hour)
	g, _ = n.alone(64 << 20)
	srv := n.run(0, g)
	js := servertest.JetStream(t, dial(t, srv))
	s, err := js.Stream(t.Context(), stream)
	must(t, err)
	stop := inBackground(t, g.Scrub)
	go func() { _ = g.Watch(t.Context(), nil, nil, "$G") }()
	for i := range 300 {
		ack, err := js.Publish(t.Context(), stream, fmt.Appendf(nil, "%02000d", i))
		must(t, err)
		switch i % 40 {
		case 20:
			must(t, s.SecureDeleteMsg(t.Context(), ack.Sequence-18))
		case 39:
			must(t, s.Purge(t.Context(), jetstream.WithPurgeKeep(uint64(i%3))))
		}
	}
	now := time.Now()
	servertest.WaitUntil(t, "a pass ends", func() bool { return g.Status().Scrub.LastPass.After(now) })
	if stop() || len(g.Status().Damaged) > 0 {
		t.Errorf("a false alarm: %+v", g.Status())
	}
}

func TestScrubResumes(t *testing.T) {
	t.Parallel()
	n := newAlone(t, jetstream.StreamConfig{})
	g, _ := n.alone(32_000)
	srv := n.run(0, g)
	scrub := func() int64 {
		defer inBackground(t, g.Scrub)()
		servertest.WaitUntil(t, "a block is done", func() bool { return g.Status().Scrub.DoneBytes > 0 })
		return g.Status().Scrub.ReadBytes
	}
	scrub()
	srv.Shutdown()
	n.stop(g, time.Hour)
	g, _ = n.alone(1)
	n.run(0, g)
	if read := scrub(); read != 0 {
		t.Errorf("it has read %d bytes at one byte a second", read)
	}
}

func TestOneNodeRestartsAtATime(t *testing.T) {
	t.Parallel()
	nc := dial(t, startServer(t, ""))
	var ready atomic.Bool
	var guards [3]*repair.Guard
	for i := range guards {
		guards[i] = repair.New(repair.Config{Name: fmt.Sprintf("n%d", i+1), ClusterSize: func() int { return 3 },
			Ready: func() bool { return i > 0 || ready.Load() }}, slog.New(slog.DiscardHandler))
	}
	for _, g := range guards {
		_, err := nc.Subscribe(repair.Subject, g.Answer)
		must(t, err)
	}
	refused := func(i int, by string) {
		t.Helper()
		stop := inBackground(t, func(ctx context.Context) bool { return guards[i].WaitForTurn(ctx, nc) })
		servertest.WaitUntil(t, "it waits for "+by, func() bool {
			return strings.HasPrefix(guards[i].Status().Scrub.Waits, by)
		})
		stop()
	}
	refused(2, "n1") // which is not ready
	if !guards[0].WaitForTurn(servertest.Context(t), nc) {
		t.Fatal("n1 does not get its turn")
	}
	ready.Store(true)
	refused(1, "n1") // which has its turn
}

// TestRunningNodeDoesNotVouchForALostBlock: its files alone look as if the messages were deleted.
func TestRunningNodeDoesNotVouchForALostBlock(t *testing.T) {
	t.Parallel()
	n := newAlone(t, jetstream.StreamConfig{Duplicates: 100 * time.Millisecond})
	g, _ := n.alone(16 << 20)
	nc := dial(t, n.run(0, g))
	_, err := nc.Subscribe(repair.Subject, g.Answer)
	must(t, err)
	vouches := func() bool {
		m, err := nc.Request(repair.Subject, []byte(`{"node":"n2","target":"$G/S","after":199,"before":202}`),
			servertest.WaitTimeout)
		must(t, err)
		return strings.Contains(string(m.Data), `"whole":true`)
	}
	if !vouches() {
		t.Error("it does not vouch for a whole block")
	}
	if removed(n); vouches() {
		t.Error("it vouches for a missing block")
	}
	servertest.WaitUntil(t, "the server misses the block", func() bool {
		runtime.GC() // empties its cache
		_, err := nc.Request("$JS.API.STREAM.MSG.GET.S", []byte(`{"seq":200}`), servertest.WaitTimeout)
		must(t, err)
		info, err := nc.Request("$JS.API.STREAM.INFO.S", nil, servertest.WaitTimeout)
		must(t, err)
		return !strings.Contains(string(info.Data), fmt.Sprintf(`"messages":%d`, messages))
	})
	if vouches() {
		t.Error("it vouches for a block that the server has given up")
	}
	defer inBackground(t, g.Scrub)()
	servertest.WaitUntil(t, "the scrub reports it", func() bool { return len(g.Status().Lost) == 1 })
}
