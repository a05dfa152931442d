package app

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// oneNode is a cluster of a real server, as far as a Runner uses it.
type oneNode struct {
	cluster.Cluster
	node listening
}

type listening struct {
	cluster.Node
	url string
}

func (c oneNode) Spec() cluster.Spec             { return cluster.Spec{} }
func (c oneNode) Nodes() []cluster.Node          { return []cluster.Node{c.node} }
func (n listening) ID() cluster.NodeID           { return "n1" }
func (n listening) Endpoints() cluster.Endpoints { return cluster.Endpoints{Client: n.url} }

// stage is a server with a busy test client. The test plays the application.
type stage struct {
	*testing.T
	app *Runner
	in  *instance
	env *workload.Env
	own *nats.Conn
	nc  *nats.Conn // the application's
}

func newStage(t *testing.T) *stage {
	t.Helper()
	srv, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, NoSigs: true})
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(srv.Shutdown)
	if !srv.ReadyForConnections(appBound) {
		t.Fatal("the server does not start")
	}
	s := &stage{T: t, app: one(Spec{})}
	s.env = setUp(t, s.app, oneNode{node: listening{url: srv.ClientURL()}})
	s.in, s.own = s.app.instances[0], s.dial(srv.ClientURL())
	return s
}

func (s *stage) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *stage) dial(url string) *nats.Conn {
	nc, err := nats.Connect(url, nats.Timeout(appBound))
	s.must(err)
	s.Cleanup(nc.Close)
	return nc
}

func (s *stage) connect() {
	url, err := s.in.tap.URL()
	s.must(err)
	s.nc = s.dial(url)
}

func (s *stage) send() { s.must(errors.Join(s.nc.Publish("a", nil), s.nc.Flush())) }

func (s *stage) subscribe() {
	_, err := s.nc.SubscribeSync("b")
	s.must(errors.Join(err, s.nc.Flush()))
}

// close returns when the tap has seen it.
func (s *stage) close() {
	s.nc.Close()
	await.Until(s.Context(), time.Millisecond, func() bool { return s.in.tap.Activity().Open == 0 })
}

func (s *stage) short() { s.connect(); s.send(); s.close() }

func prints(lines ...string) func(*stage) {
	return func(s *stage) { s.must(s.in.out.read(strings.NewReader(strings.Join(lines, "\n")), false)) }
}

func TestDeadApplicationDoesNotPass(t *testing.T) {
	type acts []func(*stage)
	const ok, fails = `{"op": "store", "ok": true}`, `{"op": "store", "ok": false, "why": "timeout"}`
	connect, send, subscribe, short := (*stage).connect, (*stage).send, (*stage).subscribe, (*stage).short
	ends := func(s *stage) { s.in.finalExitText = "exit status 0" }
	for name, c := range map[string]struct {
		before, during, after acts
		failure, named        string
	}{
		"publishes":         {before: acts{connect, send}, after: acts{send}},
		"only subscribes":   {before: acts{connect, subscribe}, named: "received no message"},
		"short connections": {before: acts{short}, after: acts{short}},
		"reports":           {before: acts{connect, prints(ok)}, after: acts{prints(fails, ok)}},
		"never connects":    {before: acts{prints(ok)}, failure: "did not connect", named: "no fault was injected"},
		"loses its connection": {before: acts{connect, send, prints(ok)}, during: acts{send, (*stage).close},
			after: acts{prints(ok)}, failure: "the last one ended with: closed by the application"},
		"no more connections": {before: acts{short}, during: acts{short}, failure: "no node has a connection"},
		"hangs":               {before: acts{connect, send}, during: acts{send}, failure: "no longer sends"},
		"loses its subscription": {before: acts{connect, subscribe}, during: acts{(*stage).close, connect},
			failure: "lost its subscriptions"},
		"only fails": {before: acts{connect, prints(ok)}, after: acts{send, prints(fails)},
			failure: `only failures; "store" fails: timeout`},
		"half fails": {before: acts{connect, prints(ok)}, after: acts{prints(fails, `{"op": "read", "ok": true}`)},
			failure: "no longer succeeds"},
		"falls silent": {before: acts{connect, prints(ok)}, failure: "no more operations"},
		"unhealthy": {before: acts{connect, func(s *stage) { s.in.spec.Health = "unused"; s.in.healthy.Store(true) }},
			failure: "health URL"},
		"finishes early": {before: acts{short, ends}, failure: "it has ended", named: "before the first fault"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStage(t)
			play := func(all acts) {
				for _, act := range all {
					act(s)
				}
				s.must(errors.Join(s.own.Publish("c", nil), s.own.Flush()))
			}
			play(c.before)
			claim := "app-connects"
			if err := s.app.awaitConnection(t.Context(), 0); !errors.Is(err, engine.ErrClusterFailed) {
				claim = "app-recovers"
				s.app.recordBaseline(t.Context(), 0)
				play(c.during)
				s.must(errors.Join(err, s.app.watchRecovery(t.Context())))
				play(c.after)
				s.must(s.app.awaitRecovery(t.Context(), 0))
			}
			j := judge(t, s.app, s.env, Checks{})
			verdict := map[bool]check.Verdict{true: check.Pass, false: check.Fail}[c.failure == ""]
			if r := j.results[claim]; r.Verdict != verdict || !strings.Contains(r.Reason, c.failure) ||
				!strings.Contains(j.unexamined, c.named) {
				t.Errorf("%s: %v: %s\nnot examined: %s", claim, r.Verdict, r.Reason, j.unexamined)
			}
		})
	}
}

// TestSteadyTrafficMustReturn: a subscriber need not repeat what it sent only at its start.
func TestSteadyTrafficMustReturn(t *testing.T) {
	for name, c := range map[string]struct {
		sent, received []int // counters, a second apart
		want           string
	}{
		"start only": {[]int{3, 3, 3, 3}, []int{3, 3, 3, 3}, ""},
		"sends":      {[]int{1, 2, 3, 4}, []int{0, 0, 0, 0}, "it is connected, but no longer sends messages"},
		"receives":   {[]int{0, 0, 0, 0}, []int{1, 2, 3, 4}, "it is connected, but no longer receives messages"},
	} {
		w := &watch{}
		for i := range c.sent {
			w.add(tap.Activity{Sent: c.sent[i], Received: c.received[i]}, time.Unix(int64(i), 0))
		}
		if got := (activity{connected: true, listens: true}).missingSince(w.activity); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestLastLineOfAFloodIsRecorded(t *testing.T) {
	s := newStage(t)
	prints(strings.Repeat("chatter\n", maxLines), "no such table")(s)
	s.in.out.showEnd()
	if all := snapshot(s.env.Recorder).Traffic; all[len(all)-1].Text != "no such table" {
		t.Errorf("the last line is %q", all[len(all)-1].Text)
	}
}

func TestClientThatCannotBeKilledIsNamed(t *testing.T) {
	for restart, want := range map[string]string{"never": "a crash of application", "always": "application did not run"} {
		s := newStage(t)
		s.app.Specs[0].Restart = restart
		s.must(s.app.killClients(t.Context()))
		if got := judge(t, s.app, s.env, Checks{}).unexamined; !strings.Contains(got, want) {
			t.Errorf("restart %s: not examined: %s", restart, got)
		}
	}
}
