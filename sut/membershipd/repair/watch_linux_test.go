package repair_test

import (
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// watched is a running node under a watch. Its server is never stopped, because a frozen one cannot be.
type watched struct {
	*repair.Guard

	nc      *nats.Conn
	failed  chan error
	stalled *atomic.Bool
}

func (n *nodes) watch(i, size int) watched {
	w := watched{failed: make(chan error, 9), stalled: &atomic.Bool{}}
	w.Guard = repair.New(repair.Config{Name: fmt.Sprintf("n%d", i+1), DataDir: n.dirs[i], Policy: repair.PolicyRepair,
		ClusterSize: func() int { return size }, Fail: func(err error) { w.failed <- err }}, slog.New(slog.DiscardHandler))
	n.setReplicas(i, 1)
	srv := servertest.New(n.t, servertest.Standalone(n.dirs[i]))
	srv.Start()
	w.Use(srv)
	var err error
	w.nc, err = servertest.Dial("", nats.InProcessServer(srv))
	must(n.t, err)
	hub := dial(n.t, n.hub)
	_, err = hub.Subscribe(repair.Subject, w.Answer)
	must(n.t, err)
	go func() { _ = w.Watch(n.t.Context(), hub, func() bool { return !w.stalled.Load() }, "$G") }()
	if workaround.FromContext(n.t.Context()).On(workaround.BadRecord) {
		servertest.WaitUntil(n.t, "the blocks have gates", func() bool { return w.Gates() == 3 })
	}
	return w
}

// readUntilFrozen fails if the server answers with anything but the message.
func (w watched) readUntilFrozen(t *testing.T, seq int) {
	t.Helper()
	answers := make(chan *nats.Msg, 1)
	_, err := w.nc.ChanSubscribe("answer", answers)
	must(t, err)
	for len(w.Status().Damaged) == 0 {
		runtime.GC() // empties the server's cache
		must(t, w.nc.PublishRequest("$JS.API.STREAM.MSG.GET.S", "answer", fmt.Appendf(nil, `{"seq":%d}`, seq)))
		servertest.WaitUntil(t, "it answers or freezes", func() bool { return len(answers)+len(w.Status().Damaged) > 0 })
		if len(answers) == 0 {
			return
		}
		if m := <-answers; strings.Contains(string(m.Data), `"error"`) {
			t.Fatalf("the server has read the damage: %s", m.Data)
		}
	}
}

//workaround:test bad-record flipped
func TestRunningServerNeverReadsDamage(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		damage func(*nodes)
		seq    int
	}{
		"flipped": {flipped, 200}, "cut off": {cutOff, 200}, "removed": {removed, 200},
		"last block": {func(n *nodes) { n.flip(0, messages-1) }, messages - 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNodes(t, jetstream.StreamConfig{})
			w := n.watch(0, 1)
			tc.damage(n)
			w.readUntilFrozen(t, tc.seq)
			if err := <-w.failed; err == nil {
				t.Error("the node stops without a reason")
			}
			must(t, n.copyOf(0).DropCaches()) // an index is seldom current after such a stop
			n.setReplicas(0, 3)
			n.hub = startServer(t, "")
			if n.repairAll(); n.digest(0) != n.digest(1) {
				t.Error("the next start does not bring everything back")
			}
		})
	}
}

func TestFrozenNodesTakeTurns(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	both := []watched{n.watch(0, 3), n.watch(1, 3)}
	for i, w := range both {
		n.flip(i, 200)
		w.readUntilFrozen(t, 200)
	}
	n.watch(2, 3)
	servertest.WaitUntil(t, "one stops", func() bool { return len(both[0].failed)+len(both[1].failed) > 0 })
	other := both[min(len(both[0].failed), 1)]
	servertest.WaitUntil(t, "the other waits for it", func() bool {
		return strings.Contains(other.Status().Scrub.Waits, "restart")
	})
	if len(other.failed) > 0 {
		t.Error("both have stopped")
	}
	other.stalled.Store(true)
	servertest.WaitUntil(t, "it stops when it serves nobody", func() bool { return len(other.failed) > 0 })
}

func TestEmptiedBlockIsFoundWithoutARead(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	w := n.watch(0, 1)
	must(t, os.Truncate(n.block(2), 0))
	servertest.WaitUntil(t, "the node stops", func() bool { return len(w.failed) > 0 })
}

func TestWatchedBlocksCanBeCopiedAndRead(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{})
	w := n.watch(0, 1)
	for _, seq := range []int{1, 200, messages, 200} {
		f, err := os.OpenFile(n.block(2), os.O_RDONLY|syscall.O_NONBLOCK, 0) // as tar does
		must(t, err)
		must(t, f.Close())
		runtime.GC() // empties the server's cache
		m, err := w.nc.Request("$JS.API.STREAM.MSG.GET.S", fmt.Appendf(nil, `{"seq":%d}`, seq), servertest.WaitTimeout)
		must(t, err)
		if strings.Contains(string(m.Data), `"error"`) {
			t.Fatalf("message %d: %s", seq, m.Data)
		}
		servertest.WaitUntil(t, "the blocks have gates again", func() bool { return w.Gates() == 3 })
	}
}

func TestGateComesAndGoesWithItsStream(t *testing.T) {
	t.Parallel()
	w := newNodes(t, jetstream.StreamConfig{}).watch(0, 1)
	for _, step := range []struct {
		subject, body string
		gates         int
	}{{"$JS.API.STREAM.CREATE.NEW", `{"name":"NEW"}`, 3}, {"NEW", "", 4}, {"$JS.API.STREAM.DELETE.NEW", "", 3}} {
		_, err := w.nc.Request(step.subject, []byte(step.body), servertest.WaitTimeout)
		must(t, err)
		servertest.WaitUntil(t, "the gates follow "+step.subject, func() bool { return w.Gates() == step.gates })
	}
}
