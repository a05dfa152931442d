package experiment

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// oneNode is a cluster of a real server, as far as a watch uses it.
type oneNode struct {
	cluster.Cluster
	node monitored
}

type monitored struct {
	cluster.Node
	url string
}

func (c oneNode) Nodes() []cluster.Node          { return []cluster.Node{c.node} }
func (n monitored) ID() cluster.NodeID           { return "n1" }
func (n monitored) Endpoints() cluster.Endpoints { return cluster.Endpoints{Monitor: n.url} }

// stage is a server with a busy test client. The test plays the application.
type stage struct {
	*testing.T
	server *server.Server
	app    *application
	env    *workload.Env
	own    *nats.Conn
	nc     *nats.Conn // the application's
}

func newStage(t *testing.T) *stage {
	t.Helper()
	srv, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, HTTPPort: -1, NoSigs: true})
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(srv.Shutdown)
	if !srv.ReadyForConnections(appBound) {
		t.Fatal("the server does not start")
	}
	s := &stage{T: t, server: srv, app: &application{}}
	s.env = setUp(t, s.app, oneNode{node: monitored{url: "http://" + srv.MonitorAddr().String()}})
	s.own = s.dial(s.env.NamePrefix + "pub-0")
	return s
}

func (s *stage) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *stage) dial(name string) *nats.Conn {
	nc, err := nats.Connect(s.server.ClientURL(), nats.Name(name), nats.Timeout(appBound))
	s.must(err)
	s.Cleanup(nc.Close)
	return nc
}

func (s *stage) connect() { s.nc = s.dial("pub-0") }
func (s *stage) send()    { s.must(errors.Join(s.nc.Publish("a", nil), s.nc.Flush())) }

func (s *stage) subscribe() {
	_, err := s.nc.SubscribeSync("b")
	s.must(errors.Join(err, s.nc.Flush()))
}

// close returns when the server lists the connection as closed.
func (s *stage) close() {
	id, err := s.nc.GetClientID()
	s.must(err)
	s.nc.Close()
	await.Until(s.Context(), time.Millisecond, func() bool {
		z, err := s.server.Connz(&server.ConnzOptions{State: server.ConnClosed, CID: id})
		return err == nil && len(z.Conns) == 1 && s.server.NumClients() == 1
	})
}

func (s *stage) short() { s.connect(); s.send(); s.close() }

func prints(lines ...string) func(*stage) {
	return func(s *stage) { s.must(s.app.out.read(strings.NewReader(strings.Join(lines, "\n")), false)) }
}

func TestDeadApplicationDoesNotPass(t *testing.T) {
	type acts []func(*stage)
	const ok, fails = `{"op": "store", "ok": true}`, `{"op": "store", "ok": false, "why": "timeout"}`
	connect, send, subscribe, short := (*stage).connect, (*stage).send, (*stage).subscribe, (*stage).short
	ends := func(s *stage) { s.app.end = "exit status 0" }
	for name, c := range map[string]struct {
		before, during, after acts
		failure, named        string
	}{
		"publishes":         {before: acts{connect, send}, after: acts{send}, named: "it reports none"},
		"only subscribes":   {before: acts{connect, subscribe}, named: "received no message"},
		"short connections": {before: acts{short}, after: acts{short}},
		"reports":           {before: acts{connect, prints(ok)}, after: acts{prints(fails, ok)}},
		"never connects":    {before: acts{prints(ok)}, failure: "did not connect", named: "no fault was injected"},
		"loses its connection": {before: acts{connect, send, prints(ok)}, during: acts{send, (*stage).close},
			after: acts{prints(ok)}, failure: "no node has a connection from it; the last one ended with: Client Closed"},
		"no more connections": {before: acts{short}, during: acts{short}, failure: "no node has a connection"},
		"hangs":               {before: acts{connect, send}, during: acts{send}, failure: "no longer sends"},
		"loses its subscription": {before: acts{connect, subscribe}, during: acts{(*stage).close, connect},
			failure: "lost its subscriptions"},
		"only fails": {before: acts{connect, prints(ok)}, after: acts{send, prints(fails)},
			failure: `only failures; "store" fails: timeout`},
		"half fails": {before: acts{connect, prints(ok)}, after: acts{prints(fails, `{"op": "read", "ok": true}`)},
			failure: "no longer succeeds"},
		"falls silent": {before: acts{connect, prints(ok)}, failure: "no more operations"},
		"unhealthy": {before: acts{connect, func(s *stage) { s.app.Health = "unused"; s.app.healthy.Store(true) }},
			failure: "health URL"},
		"finishes early": {before: acts{short, ends}, failure: "it has ended", named: "before the first fault"},
	} {
		t.Run(name, func(t *testing.T) {
			s, w := newStage(t), &watch{}
			play := func(all acts) {
				for _, act := range all {
					act(s)
				}
				s.must(errors.Join(s.own.Publish("c", nil), s.own.Flush()))
			}
			play(c.before)
			claim := "app-connects"
			if err := s.app.awaitConnection(t.Context(), s.env, w, 0); !errors.Is(err, engine.ErrClusterFailed) {
				claim = "app-recovers"
				s.app.learn(t.Context(), s.env, w, 0)
				play(c.during)
				s.must(errors.Join(err, s.app.watchRecovery(t.Context(), s.env)))
				play(c.after)
				s.must(s.app.awaitRecovery(t.Context(), s.env, 0))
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
		sent, received []int64 // counters, a second apart
		want           string
	}{
		"start only": {[]int64{3, 3, 3, 3}, []int64{3, 3, 3, 3}, ""},
		"sends":      {[]int64{1, 2, 3, 4}, []int64{0, 0, 0, 0}, "it is connected, but no longer sends messages"},
		"receives":   {[]int64{0, 0, 0, 0}, []int64{1, 2, 3, 4}, "it is connected, but no longer receives messages"},
	} {
		w := &watch{}
		for i := range c.sent {
			w.add(map[cluster.NodeID][]connz{"n1": {{Connections: []connection{
				{Sent: c.sent[i], Received: c.received[i], Subjects: []string{"a"}}}}}}, time.Unix(int64(i), 0))
		}
		if got := (activity{connected: true, listens: true}).lacks(w.activity); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestFaultsWaitForTheApplication(t *testing.T) {
	f := &File{App: &App{}, Faults: []Fault{{Fault: "kill"}}, Checks: Checks{AppStart: "2m"}}
	r, err := engine.Planned(f.Scenario(), cluster.NATSServer, 1, false)
	if err != nil {
		t.Fatal(err)
	}
	plan := strings.Join(r.StepNames(), "\n")
	for _, part := range []string{"wait up to 2m0s until the application is connected\nmark faults\n",
		"watch the application\nevery client recovers", "1m0s until the application works again\nmark faults-end"} {
		if !strings.Contains(plan, part) {
			t.Errorf("the plan lacks %q:\n%s", part, plan)
		}
	}
}
