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

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

// This file sends the requests of a script, which is an explicit list of requests, waits and faults. Package plan runs
// the waits and faults, and hands each client step to a Player.
//
// The player sends through actors: test clients that record every request and reply in the run's history. A step is
// missed if it could not happen as written, which makes the run inconclusive. After the last step, the audit reads
// all streams back, so that the checkers can compare them with the history.

// A Player runs the client steps of a script, and records their requests as the [Generator] does. It also records
// each step that it cannot carry out, for [script.Script.MissedSteps]. Its audit reads back the streams and consumers
// that the steps created.
//
// A step is either handwritten in an experiment file, or recorded from an earlier run. The player waits for
// connections before a handwritten step, but replays recorded steps at their recorded pace.
type Player struct {
	// Exploring says that the script is a finding: a failed run that 'chaos explore' shrinks or replays. Its recorded
	// steps must cause the same traffic each time, so the player adds no requests of its own to help them succeed.
	Exploring bool

	steps        []script.Step
	times        script.Times
	world        *world    // the state that the actors share
	consumers    consumers // the consumers that the audit drains
	advisories   advisoryListener
	clients      map[script.Client]*connection
	faultEffects map[string]FaultEffect // how the active faults affect each node; see [Player.FaultsChanged]
	running      sync.WaitGroup         // async requests in flight

	subscriptions map[string][]stepSubscription // open subscriptions, by subject
	fastBatches   map[string]*nats.Subscription // the subscription for each fast batch's acks, by batch ID

	mu          sync.Mutex
	ackSubjects map[script.Delivery]string // the latest ack subject of each delivered message
	received    map[string][]arrival       // by the subject of a subscription
	backups     map[string]backup          // by stream
}

// A stepSubscription is a subscription that a step opened.
type stepSubscription struct {
	client script.Client
	end    func(context.Context)
}

// An arrival is a message that one client's subscription has received.
type arrival struct {
	client script.Client
	msg    *nats.Msg
}

// NewPlayer connects the clients of a script. The caller must close the returned Player even if there is an error.
func NewPlayer(ctx context.Context, e *workload.Env, s script.Script) (*Player, error) {
	p := &Player{world: newWorld(e, &Generator{Features: []string{"consumers"}}),
		clients: map[script.Client]*connection{}, subscriptions: map[string][]stepSubscription{},
		fastBatches: map[string]*nats.Subscription{}, ackSubjects: map[script.Delivery]string{},
		backups: map[string]backup{}, steps: s.Steps, received: map[string][]arrival{}, times: script.Times{}}
	p.world.scripted = true
	// The empty step connects the default client, which the audit uses.
	for _, step := range append([]script.Step{{}}, s.Steps...) {
		// A client's node need not be a member yet, because a later step may add it.
		if _, err := p.connectionOf(ctx, step); err != nil && !errors.Is(err, errNotMember) {
			return p, err
		}
	}
	p.AwaitClients(ctx)
	p.advisories.startFor(ctx, p.clients[script.Client{}].actor, s.Steps)
	return p, nil
}

// Play runs s, the n-th step of the script, counting from 1. s must be a client step. Play calls answered with the
// replies to a request, or with the messages of a [script.Received] step. For an async request, Play returns once
// the request is sent, and answered is called from another goroutine.
func (p *Player) Play(ctx context.Context, n int, s script.Step, answered func(script.Answers)) {
	switch s.Do {
	case script.Received:
		p.awaitSubscriber(ctx, n, s)
		answered(p.receivedBy(n, s))
	case script.Unsubscribe:
		p.unsubscribe(ctx, n, s)
	default:
		p.sendStep(ctx, n, s, answered)
	}
}

// sendStep is [Player.Play] for a step that subscribes, publishes or sends a request.
func (p *Player) sendStep(ctx context.Context, n int, s script.Step, answered func(script.Answers)) {
	conn, err := p.connectionOf(ctx, s)
	if err != nil {
		p.recordMiss(n, err)
		return
	}
	if s.IsHandwritten() {
		began := time.Now()
		p.awaitConnections(ctx, s)
		s.Timeout = timeoutAfterWaiting(s, time.Since(began))
	}
	a := conn.fork(conn.client) // an actor for this step alone, on the same connection
	a.scriptStep = uint64(n)    //nolint:gosec // it is positive
	a.timeout = time.Duration(s.Timeout)

	m := script.Message(s.Subject, s.Header, p.times.Resolve(s.Data), s.Padding)
	if s.Call().API == script.Ack {
		m.Subject = p.ackSubject(s)
	}
	switch {
	case m.Subject == "": // an ack of a message that has not been delivered
		// A finding replays the failed run's acks, but a correct server may deliver different messages. So a recorded ack
		// is missed only if the script waits for it and has no recorded answer (Got) for it.
		if s.IsHandwritten() || !s.Async && s.Got == "" {
			p.recordMiss(n, errors.New("that message was not delivered"))
		}
	case s.Do == script.Subscribe:
		p.subscribe(ctx, conn.actor, a, s)
	case s.Reply != "": // a message of a fast batch
		p.sendFast(ctx, a, s, m)
	case s.Do == script.Send:
		a.send(ctx, m)
	case s.Async:
		sent := make(chan struct{})
		p.running.Go(func() { answered(p.request(ctx, a, n, s, m, func() { close(sent) })) })
		<-sent
	default:
		answered(p.request(ctx, a, n, s, m, func() {}))
		// After a creation, give other nodes time to learn the new subjects, unless the next step waits anyway.
		// n counts from 1, so p.steps[n] is the next step.
		if nextStepWaits := n < len(p.steps) && p.steps[n].Do == script.Wait; !nextStepWaits {
			await.Sleep(ctx, script.Settles(m))
		}
	}
}

// timeoutAfterWaiting returns the timeout for a step whose client first had to wait for its connection. If the request
// is sent only once and has a deadline, that deadline counts from the start of the step, so the wait is deducted.
func timeoutAfterWaiting(s script.Step, waited time.Duration) faults.Duration {
	hasDeadline := s.Expect != nil && s.Expect.Within > 0
	if !hasDeadline || s.IsReadOnly() {
		return s.Timeout
	}
	const shortest = faults.Duration(time.Millisecond) // zero would select the default timeout
	return max(s.Timeout-faults.Duration(waited), shortest)
}

// ackSubject returns the subject on which to send an ack step, or "" if its message has not been delivered. The step
// names only a consumer and a stream sequence, because the real subject differs for each delivery.
func (p *Player) ackSubject(s script.Step) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ackSubjects[script.Delivery{Consumer: s.Subject, Seq: s.Seq}]
}

// recordMiss records that the n-th step could not be carried out.
func (p *Player) recordMiss(n int, why error) { p.world.env.Recorder.Event(script.MissEvent(n, why)) }

// subscribe opens the subscription of step s through stepActor, which tags its history entries with the step number.
// Flow control replies are not part of the step, so they are sent through untagged, on the same connection.
func (p *Player) subscribe(ctx context.Context, untagged, stepActor *actor, s script.Step) {
	end := stepActor.subscribe(ctx, s.Subject, s.Queue, func(m *nats.Msg) {
		if isDelivery := p.noteDelivery(m); !isDelivery {
			p.respond(ctx, untagged, s, m)
		}
		awaitConfirmation := p.ack(ctx, stepActor, s, m)
		awaitConfirmation()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.received[s.Subject] = append(p.received[s.Subject], arrival{client: s.Client, msg: m})
	})
	p.subscriptions[s.Subject] = append(p.subscriptions[s.Subject], stepSubscription{client: s.Client, end: end})
	await.Sleep(ctx, s.PropagationWait()) // until the other nodes know the subscription
}

// receivedBy returns the messages of the subscriptions that the n-th step refers to.
func (p *Player) receivedBy(n int, s script.Step) (messages []*nats.Msg) {
	clients := s.Subscribers(p.steps[:n-1])
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, got := range p.received[s.Subject] {
		if slices.Contains(clients, got.client) {
			messages = append(messages, got.msg)
		}
	}
	return messages
}

// unsubscribe ends the oldest of the subscriptions that the n-th step refers to.
func (p *Player) unsubscribe(ctx context.Context, n int, s script.Step) {
	clients := s.Subscribers(p.steps[:n-1])
	open := p.subscriptions[s.Subject]
	i := slices.IndexFunc(open, func(sub stepSubscription) bool { return slices.Contains(clients, sub.client) })
	if i >= 0 {
		open[i].end(ctx)
		p.subscriptions[s.Subject] = slices.Delete(open, i, i+1)
	} else if s.IsHandwritten() {
		p.recordMiss(n, errors.New("the subscription has ended already"))
	}
}

// request sends the request of the n-th step and returns its replies. It notes any stream or consumer that the
// request may create, for the audit, and calls sent once the request is on its way.
func (p *Player) request(ctx context.Context, a *actor, n int, s script.Step, m *nats.Msg,
	sent func()) (answers []*nats.Msg) {
	call := s.Call()
	switch call.API {
	case script.Snapshot, script.Restore:
		sent()
		if err := p.snapshotOrRestore(ctx, a, s); err != nil {
			p.recordMiss(n, err)
		}
		return nil
	case script.CreateStream:
		a.cacheStream(stream{StreamConfig: config{Name: call.Stream}})
	case script.CreateConsumer, script.CreateDurable:
		p.trackConsumer(call.Stream, call.Consumer)
	}
	// moreFollow tells from a reply whether to wait for another.
	timeout, moreFollow := script.Awaits(m)
	if s.Timeout > 0 { // replace the default timeout, but keep a pull's expiry on top of it
		timeout += time.Duration(s.Timeout) - script.AnswerWithin
	}
	var confirmations []func()
	err := a.exchange(ctx, m, timeout, sent, func(answer *nats.Msg) bool {
		p.noteDelivery(answer)
		answers = append(answers, answer)
		confirmations = append(confirmations, p.ack(ctx, a, s, answer))
		return moreFollow(answer)
	})
	for _, wait := range confirmations {
		wait()
	}
	return script.WithStatus(answers, err)
}

// ack acknowledges m if it is a consumer delivery and step s asks for acks. It returns once the ack is sent; the
// returned function waits for the server's confirmation.
func (p *Player) ack(ctx context.Context, a *actor, s script.Step, m *nats.Msg) (awaitConfirmation func()) {
	var confirmed sync.WaitGroup
	if s.Ack != "" && script.ParseDelivery(m.Reply).Seq > 0 {
		sent := make(chan struct{})
		confirmed.Go(func() {
			// The actor records the outcome in the history, so the error needs no handling here.
			_ = a.exchange(ctx, &nats.Msg{Subject: m.Reply, Data: []byte(s.Ack)}, a.answerTimeout(), func() { close(sent) },
				func(*nats.Msg) bool { return false })
		})
		<-sent
	}
	return confirmed.Wait
}

// sendFast sends one message of a fast batch, nats-server's flow-controlled batch publish. That protocol encodes its
// parameters at the end of the reply subject, which s.Reply holds. Each batch gets its own inbox.
func (p *Player) sendFast(ctx context.Context, a *actor, s script.Step, m *nats.Msg) {
	id, _, _ := strings.Cut(s.Reply[1:], ".") // s.Reply begins with ".ID."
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

// snapshotOrRestore takes a snapshot of the step's stream, or restores the stream from its latest snapshot.
func (p *Player) snapshotOrRestore(ctx context.Context, a *actor, s script.Step) error {
	name := s.Call().Stream
	if s.Call().API == script.Restore {
		p.mu.Lock()
		b, taken := p.backups[name]
		p.mu.Unlock()
		if !taken {
			return errors.New("the stream has no complete backup")
		}
		routeWait := time.Second
		if p.mustReplayExactly(s) {
			routeWait = 0
		}
		return a.restore(ctx, stream{StreamConfig: config{Name: name}}, b, routeWait)
	}
	var r snapshotRequest
	_ = json.Unmarshal([]byte(s.Data), &r) // on error, use the default options
	b, err := a.download(ctx, name, r)
	if err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.backups[name] = b
	return nil
}

// mustReplayExactly reports whether the player must add no requests of its own to step s. See [Player.Exploring].
func (p *Player) mustReplayExactly(s script.Step) bool { return p.Exploring && !s.IsHandwritten() }

// respond answers flow control for the subscription of step s.
//
// A recorded subscription also echoes requests, as the generator's subscription did. A handwritten subscription only
// listens: its echo could arrive before the stream's ack, and be taken for the answer to a publish.
func (p *Player) respond(ctx context.Context, a *actor, s script.Step, m *nats.Msg) {
	// A heartbeat of a stalled push consumer names the flow control subject in a header instead of its reply.
	replyTo := cmp.Or(m.Reply, m.Header.Get("Nats-Consumer-Stalled"))
	if replyTo == "" {
		return
	}
	if script.ServerStatus(m) != "" { // a flow control request or such a heartbeat
		a.send(ctx, &nats.Msg{Subject: replyTo})
	} else if !s.IsHandwritten() {
		_ = m.Respond(m.Data) // the requester records that no answer came
	}
}

// noteDelivery reports whether m is a consumer delivery, and if so saves its ack subject for later ack steps.
func (p *Player) noteDelivery(m *nats.Msg) bool {
	d := script.ParseDelivery(m.Reply)
	if d.Seq > 0 {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.ackSubjects[d] = m.Reply
	}
	return d.Seq > 0
}

// trackConsumer adds a consumer to the list that the audit drains.
func (p *Player) trackConsumer(stream, name string) {
	cs := &p.consumers
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if !slices.ContainsFunc(cs.all, func(c *consumer) bool { return c.stream == stream && c.name == name }) {
		cs.all = append(cs.all, &consumer{stream: stream, name: name})
	}
}

// Finish waits for the requests in flight, and ends all subscriptions. Call it after the last step.
func (p *Player) Finish(ctx context.Context) {
	p.running.Wait()
	for _, subject := range slices.Sorted(maps.Keys(p.subscriptions)) {
		for _, sub := range p.subscriptions[subject] {
			sub.end(ctx)
		}
	}
	clear(p.subscriptions)
}

// Audit reads back the streams that the script created, and drains their consumers.
func (p *Player) Audit(ctx context.Context) error {
	a := p.clients[script.Client{}].actor
	p.AwaitClients(ctx)
	a.beginAudit(ctx)
	defer p.advisories.stop(ctx)
	// The script's requests gave only names, so fetch each stream's configuration for the audits below.
	for _, name := range a.allStreamNames() {
		_ = a.retry(ctx, func() error {
			info, err := a.streamInfo(ctx, name, streamInfoRequest{})
			if err == nil {
				a.cacheStream(stream{StreamConfig: info.Config})
			}
			return err
		})
	}
	return errors.Join(auditSchedules(ctx, a), auditCopies(ctx, a), p.consumers.audit(ctx, a), auditStreams(ctx, a))
}

// Close ends the connections.
func (p *Player) Close() {
	for _, a := range p.world.extraActors {
		a.client.Close()
	}
	p.running.Wait()
}
