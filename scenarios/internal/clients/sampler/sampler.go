// Package sampler polls the health endpoints of nodes, and logs in to them, while a scenario runs.
package sampler

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/internal/clients/wire"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// Settings of the sampler.
const (
	sampleTimeout  = time.Second
	sampleBody     = 300 // characters of an answer that are kept
	sampleInFlight = 3   // seconds' worth of samples that one probe may have out
	// A connection costs more than a poll, so polls share one. After redialEvery they dial again, and
	// notice a node that accepts no more connections.
	redialEvery  = time.Second
	idlePerHost  = 3 // the endpoints of a node
	membersEvery = 250 * time.Millisecond

	loginHz      = 1 // logins a second at each node
	loginTimeout = 3 * time.Second
)

// Health polls the health endpoints of every node at a fixed rate, and logs in to each node once a
// second. A node that hangs delays no other node, and not its own next poll.
type Health struct {
	Hz func(node cluster.NodeID, probe string) float64 // samples a second; see [Uniform]

	user atomic.Pointer[workload.Identity] // that logs in; nil for the harness's own
	workload.Group
}

var _ workload.Workload = (*Health)(nil)

// Uniform returns a [Health.Hz] that is the same for all endpoints.
func Uniform(hz float64) func(cluster.NodeID, string) float64 {
	return func(cluster.NodeID, string) float64 { return hz }
}

// Name implements Workload.
func (w *Health) Name() string { return "health sampler" }

// Setup implements Workload.
func (w *Health) Setup(context.Context, *workload.Env) error { return nil }

// probe is one endpoint of one node, or a login there.
type probe struct {
	node, name string
	hz         float64
	timeout    time.Duration
	try        func(ctx context.Context) (code int, reason []byte, err error)
}

// Run implements Workload.
func (w *Health) Run(ctx context.Context, e *workload.Env) error {
	tr := &http.Transport{MaxIdleConnsPerHost: idlePerHost, DisableCompression: true, Proxy: nil}
	defer tr.CloseIdleConnections()
	cl := &http.Client{
		Transport:     tr,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	if !slices.ContainsFunc(e.Cluster.Nodes(), func(n cluster.Node) bool { return len(w.probes(e, cl, n)) > 0 }) {
		return errors.New("sample health: no node has an endpoint")
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for await.Sleep(ctx, redialEvery) {
			tr.CloseIdleConnections()
		}
	})
	// a seed file is refused if there are users already
	if s := e.Cluster.Spec(); s.Build.Kind.Server().HasControlAPI() && s.SeedFile == nil && w.user.Load() == nil {
		wg.Go(func() { w.addUser(ctx, e) })
	}
	followMembers(ctx, e.Cluster, func(ctx context.Context, n cluster.Node) {
		for _, p := range w.probes(e, cl, n) {
			every := time.Duration(float64(time.Second) / p.hz)
			if p.name != history.ProbeLogin { // a lockout shows by logins that follow one another
				every = e.Pause(every)
			}
			wg.Go(func() { p.sample(ctx, e, every) })
		}
	})
	return nil
}

// followMembers calls joined for every member until ctx ends, with a context that ends when the
// node leaves. Without a topology the members are those of the start. The same holds with a second site: when the steps
// turn to that site, its nodes become the members, but they are another cluster that does not know the sampler's user.
func followMembers(ctx context.Context, c cluster.Cluster, joined func(context.Context, cluster.Node)) {
	left := map[cluster.NodeID]context.CancelFunc{}
	for {
		for _, n := range c.Nodes() {
			if left[n.ID()] == nil {
				member, cancel := context.WithCancel(ctx)
				left[n.ID()] = cancel
				joined(member, n)
			}
		}
		if spec := c.Spec(); len(spec.Topology.Clusters) == 0 || spec.SiteKey != nil {
			<-ctx.Done()
		}
		if !await.Sleep(ctx, membersEvery) {
			return
		}
		for id, cancel := range left {
			if cluster.Find(c, id) == nil {
				cancel()
				delete(left, id)
			}
		}
	}
}

func (w *Health) probes(e *workload.Env, cl *http.Client, n cluster.Node) (probes []probe) {
	ep := n.Endpoints()
	for _, x := range [][2]string{{"live", ep.Live}, {"ready", ep.Ready}, {"traffic", ep.Traffic}} {
		if url := x[1]; url != "" {
			probes = append(probes, probe{string(n.ID()), x[0], w.Hz(n.ID(), x[0]), sampleTimeout,
				func(ctx context.Context) (int, []byte, error) { return fetch(ctx, cl, url) }})
		}
	}
	if ep.Client != "" && e.Cluster.Spec().ConfigOf(n.ID()) == nil { // a user's configuration may not know the key
		probes = append(probes, probe{string(n.ID()), history.ProbeLogin, loginHz, loginTimeout,
			func(ctx context.Context) (int, []byte, error) { return w.logIn(ctx, e, n) }})
	}
	return probes
}

// sample polls one endpoint until ctx ends, and records the polls that are then in flight. It skips
// missed polls: each shows one moment.
func (p probe) sample(ctx context.Context, e *workload.Env, every time.Duration) {
	slots := make(chan struct{}, int(p.hz*sampleInFlight*p.timeout.Seconds())+1)
	var wg sync.WaitGroup
	defer wg.Wait()
	t := time.NewTicker(every)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		select {
		case slots <- struct{}{}:
		default:
			continue
		}
		wg.Go(func() {
			defer func() { <-slots }()
			if h, ok := p.ask(context.WithoutCancel(ctx), e.Recorder); ok {
				e.Recorder.Health(h)
			}
		})
	}
}

// ask makes one poll. An answer counts only if its header and the kept part of its body arrive in
// time. ok is false for a poll that says nothing about the node.
func (p probe) ask(ctx context.Context, rec *history.Recorder) (h history.Health, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	h = history.Health{Node: p.node, Probe: p.name, At: rec.Now()}
	code, body, err := p.try(ctx)
	h.Took = rec.Now() - h.At
	if err != nil {
		h.Reason = "no answer: " + describe(ctx, err)
		return h, p.name != history.ProbeLogin || !unreachable(err)
	}
	h.Code, h.Reason = code, text.Ellipsis(strings.TrimSpace(string(body)), sampleBody)
	return h, true
}

// unreachable reports whether a connection attempt was not answered. The kernel answers it for the
// node, so the network is at fault.
func unreachable(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial" && op.Timeout()
}

// addUser adds the user that logs in from then on. Nodes know the harness's own key from a file, and
// users from the cluster.
func (w *Health) addUser(ctx context.Context, e *workload.Env) {
	id, err := workload.NewIdentity()
	if err == nil {
		err = e.Control(ctx, "users.add", map[string]string{"name": "health", "nkey": id.Public(), "role": "member"},
			&struct{}{})
	}
	if err != nil {
		e.Logger().Info("clients log in with the harness's own key", "err", err)
		return
	}
	w.user.Store(&id)
}

// logIn logs in at one node, and leaves. It answers as HTTP does.
func (w *Health) logIn(ctx context.Context, e *workload.Env, n cluster.Node) (int, []byte, error) {
	id := e.Identity
	if user := w.user.Load(); user != nil {
		id = *user
	}
	c, err := wire.Connect(ctx, e, n, id, "health", 0)
	switch {
	case errors.Is(err, wire.ErrRefused):
		return http.StatusUnauthorized, []byte(err.Error()), nil
	case err != nil:
		return 0, nil, err
	}
	return http.StatusOK, nil, c.Close()
}

func fetch(ctx context.Context, cl *http.Client, url string) (int, []byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return 0, nil, err
	}
	resp, err := cl.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = resp.Body.Close() }() // read-only
	body, err := io.ReadAll(io.LimitReader(resp.Body, utf8.UTFMax*(sampleBody+1)))
	return resp.StatusCode, body, err
}

// describe returns the same text for the same error. The original has local port numbers.
func describe(ctx context.Context, err error) string {
	switch {
	case ctx.Err() != nil:
		return "timeout"
	case strings.Contains(err.Error(), "connection refused"):
		return "connection refused"
	case strings.Contains(err.Error(), "connection reset"), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "connection broken"
	}
	return "error"
}
