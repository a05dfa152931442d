package generate

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/script"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// A Player sends the requests of a script, and records them as the [Generator] does. Its audit reads back the
// streams and consumers that they have created.
type Player struct {
	steps     []script.Step
	world     *world
	consumers consumers
	clients   map[script.Client]*actor
	running   sync.WaitGroup

	subscriptions map[string][]func(context.Context) // by subject; each ends one
	fastBatches   map[string]*nats.Subscription

	mu         sync.Mutex
	deliveries map[script.Delivery]string // the latest reply subject
	received   map[string][]*nats.Msg     // by the subject of a subscription
	backups    map[string]backup          // by stream
}

// NewPlayer connects the clients of a script. Close it also after an error.
func NewPlayer(ctx context.Context, e *workload.Env, s script.Script) (*Player, error) {
	p := &Player{world: newWorld(e, &Generator{Features: []string{"consumers"}}), clients: map[script.Client]*actor{},
		subscriptions: map[string][]func(context.Context){}, fastBatches: map[string]*nats.Subscription{},
		deliveries: map[script.Delivery]string{}, backups: map[string]backup{}, steps: s.Steps,
		received: map[string][]*nats.Msg{}}
	p.world.scripted = true
	for _, step := range append([]script.Step{{}}, s.Steps...) {
		if p.clients[step.Client] != nil {
			continue
		}
		site, _ := e.Cluster.Spec().Topology.SiteOf(cluster.NodeID(step.Node))
		scope := workload.Scope{Account: step.Account, At: site.Name}
		first := slices.IndexFunc(e.In(scope).Nodes(), func(n cluster.Node) bool { return string(n.ID()) == step.Node })
		a, err := (&actor{world: p.world, env: e}).connect(ctx, scope, max(0, first))
		if err != nil {
			return p, err
		}
		p.clients[step.Client] = a
	}
	p.AwaitClients(ctx)
	return p, nil
}

// AwaitClients waits a while until all are connected.
func (p *Player) AwaitClients(ctx context.Context) {
	const patience, poll = 10 * time.Second, 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for _, a := range p.world.guests {
		await.Until(ctx, poll, func() bool { return a.conn().IsConnected() && a.conn().FlushTimeout(time.Second) == nil })
	}
}

// Play takes the n-th step, which is one of a client. It passes the answers to a plain request to answered.
func (p *Player) Play(ctx context.Context, n int, s script.Step, answered func(script.Answers)) {
	client := p.clients[s.Client]
	a, m := p.sender(n, s)
	if s.Call().API == script.Ack {
		p.mu.Lock()
		m.Subject = p.deliveries[script.Delivery{Consumer: s.Subject, Seq: s.Seq}]
		p.mu.Unlock()
	}
	switch ends := p.subscriptions[s.Subject]; {
	case m.Subject == "":
		a.env.Recorder.Event(history.Event{Kind: "note", Name: "an ack has no delivery", Detail: s.Place(n)})
	case s.Do == script.Subscribe:
		p.subscriptions[s.Subject] = append(ends, a.subscribe(ctx, s.Subject, s.Queue, func(m *nats.Msg) {
			p.receive(ctx, client, m)
			p.ack(ctx, a, s, m)()
			p.mu.Lock()
			defer p.mu.Unlock()
			p.received[s.Subject] = append(p.received[s.Subject], m)
		}))
		await.Sleep(ctx, s.Spreads())
	case s.Do == script.Received:
		p.mu.Lock()
		defer p.mu.Unlock()
		answered(p.received[s.Subject])
	case s.Do == script.Unsubscribe:
		if len(ends) > 0 {
			ends[0](ctx)
			p.subscriptions[s.Subject] = ends[1:]
		}
	case s.Reply != "":
		p.sendFast(ctx, a, s, m)
	case s.Do == script.Send:
		a.send(ctx, m)
	case s.Async:
		sent := make(chan struct{})
		p.running.Go(func() { answered(p.request(ctx, a, s, m, func() { close(sent) })) })
		<-sent
	default:
		answered(p.request(ctx, a, s, m, func() {}))
		if n == len(p.steps) || p.steps[n].Do != script.Wait { // or the script sets the pace
			await.Sleep(ctx, script.Settles(m))
		}
	}
}

func (p *Player) sender(n int, s script.Step) (*actor, *nats.Msg) {
	client := p.clients[s.Client]
	a := client.fork(client.client)
	a.step = uint64(n) //nolint:gosec // it is positive
	return a, script.Message(s.Subject, s.Header, s.Data, s.Padding)
}

func (p *Player) request(ctx context.Context, a *actor, s script.Step, m *nats.Msg, sent func()) (answers []*nats.Msg) {
	call := s.Call()
	switch call.API {
	case script.Snapshot, script.Restore:
		sent()
		p.transfer(ctx, a, s)
		return nil
	case script.CreateStream:
		a.remember(stream{StreamConfig: config{Name: call.Stream}})
	case script.CreateConsumer, script.CreateDurable:
		p.consumer(call.Stream, call.Consumer)
	}
	within, more := script.Awaits(m)
	if s.Timeout > 0 {
		within += time.Duration(s.Timeout) - script.AnswerWithin
	}
	var confirmations []func()
	err := a.exchange(ctx, m, within, sent, func(answer *nats.Msg) bool {
		p.delivered(answer)
		answers, confirmations = append(answers, answer), append(confirmations, p.ack(ctx, a, s, answer))
		return more(answer)
	})
	for _, wait := range confirmations {
		wait()
	}
	return script.WithStatus(answers, err)
}

// ack answers a delivery, if its step does that. It returns once the ack is sent.
func (p *Player) ack(ctx context.Context, a *actor, s script.Step, m *nats.Msg) (awaitConfirmation func()) {
	var confirmed sync.WaitGroup
	if s.Ack != "" && script.ParseDelivery(m.Reply).Seq > 0 {
		sent, within := make(chan struct{}), cmp.Or(time.Duration(s.Timeout), answerWithin)
		confirmed.Go(func() {
			_ = a.exchange(ctx, &nats.Msg{Subject: m.Reply, Data: []byte(s.Ack)}, within, func() { close(sent) },
				func(*nats.Msg) bool { return false })
		})
		<-sent
	}
	return confirmed.Wait
}

// sendFast gives each fast batch an inbox of its own.
func (p *Player) sendFast(ctx context.Context, a *actor, s script.Step, m *nats.Msg) {
	id, _, _ := strings.Cut(s.Reply[1:], ".")
	if p.fastBatches[id] == nil {
		control, err := a.conn().SubscribeSync(a.conn().NewInbox() + ".>")
		if err != nil {
			return // the connection is closed
		}
		p.fastBatches[id] = control
	}
	m.Reply = strings.TrimSuffix(p.fastBatches[id].Subject, ".>") + s.Reply
	a.sendFast(ctx, m, s.Reply, p.fastBatches[id], s.Do == script.Request)
}

// transfer takes a snapshot, or restores the latest one.
func (p *Player) transfer(ctx context.Context, a *actor, s script.Step) {
	name := s.Call().Stream
	p.mu.Lock()
	b, taken := p.backups[name]
	p.mu.Unlock()
	if s.Call().API == script.Restore {
		if taken {
			a.restore(ctx, stream{StreamConfig: config{Name: name}}, b)
		}
		return
	}
	var r snapshotRequest
	_ = json.Unmarshal([]byte(s.Data), &r) // or it has no options
	if b, taken = a.download(ctx, name, r); taken {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.backups[name] = b
	}
}

// receive answers flow control and requests.
func (p *Player) receive(ctx context.Context, a *actor, m *nats.Msg) {
	switch to := cmp.Or(m.Reply, m.Header.Get("Nats-Consumer-Stalled")); {
	case p.delivered(m), to == "":
	case script.ServerStatus(m) != "":
		a.send(ctx, &nats.Msg{Subject: to})
	default:
		_ = m.Respond(m.Data) // the requester records that no answer came
	}
}

// delivered notes a message of a consumer, and reports whether it is one.
func (p *Player) delivered(m *nats.Msg) bool {
	d := script.ParseDelivery(m.Reply)
	if d.Seq > 0 {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.deliveries[d] = m.Reply
	}
	return d.Seq > 0
}

func (p *Player) consumer(stream, name string) {
	cs := &p.consumers
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if !slices.ContainsFunc(cs.all, func(c *consumer) bool { return c.stream == stream && c.name == name }) {
		cs.all = append(cs.all, &consumer{stream: stream, name: name})
	}
}

// Pause waits for the requests in flight, and ends all subscriptions.
func (p *Player) Pause(ctx context.Context) {
	p.running.Wait()
	for _, subject := range slices.Sorted(maps.Keys(p.subscriptions)) {
		for _, end := range p.subscriptions[subject] {
			end(ctx)
		}
	}
	clear(p.subscriptions)
}

// Audit reads everything back, and drains the consumers.
func (p *Player) Audit(ctx context.Context) error {
	a := p.clients[script.Client{}]
	p.AwaitClients(ctx)
	a.beginAudit(ctx)
	for _, name := range a.everyName() {
		_ = a.insist(ctx, func() error {
			info, err := a.info(ctx, name, details{})
			if err == nil {
				a.remember(stream{StreamConfig: info.Config})
			}
			return err
		})
	}
	return errors.Join(auditSchedules(ctx, a), auditCopies(ctx, a), p.consumers.audit(ctx, a), auditStreams(ctx, a))
}

// Close ends the connections.
func (p *Player) Close() {
	for _, a := range p.world.guests {
		a.client.Close()
	}
	p.running.Wait()
}
