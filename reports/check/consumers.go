package check

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// Consumers compares what consumers and watchers of one target received with its content at the
// end. All pull clients of a target share one durable consumer. Every ordered consumer and every
// watcher is judged on its own.
type Consumers struct {
	Target string `json:"target"` // as in Delivery.Target
	// "pull", "ordered", "watch"; empty means those in the record
	Kinds         []string `json:"kinds,omitempty"`
	MinDeliveries int      `json:"min_deliveries,omitempty" sparse:"true"` // fewer of any kind are Inconclusive; 0 means 1
	// every item must have arrived (for watchers: every key's last), and again if it was not acked
	Complete bool `json:"complete,omitempty"`
	// Clients are name prefixes of the clients that follow the target, for a claim about "ordered"
	// or "watch" alone. A client that connected and received nothing has skipped everything.
	// Without them only clients that received something are known.
	Clients []string `json:"clients,omitempty"`
	// fewer receiving clients of any kind are Inconclusive; 0 means any number
	MinClients int `json:"min_clients,omitempty"`
	// Rewinds are marks at which a pull consumer was set back. If the record has one, acks before it
	// do not bind deliveries after it.
	Rewinds []string `json:"rewinds,omitempty"`
}

// Kinds of consumers, as in Delivery.Kind.
const (
	kindPull    = "pull"
	kindPush    = "push"
	kindOrdered = "ordered"
	kindWatch   = "watch"
)

var consumerKinds = []string{kindOrdered, kindPull, kindWatch}

// arrivals is the evidence about one target.
type arrivals struct {
	Consumers

	rb      readback // with the items in the order of their sequences
	sent    map[string]sentValue
	clients map[string]map[string][]*history.Delivery // kind -> client -> in order of arrival
	total   map[string]int                            // deliveries, by kind

	redelivered int // deliveries that the server did not count as the message's first

	skipped, behind, order, differs, never, subject, abandoned *violation
}

// sentValue is when a value was first sent, and to which subject or key.
type sentValue struct {
	at  int64
	key string
}

// Name implements Checker.
func (Consumers) Name() string { return "consumer" }

func (c Consumers) judge(h *history.History) (judgement, error) {
	for _, kind := range c.Kinds {
		if !slices.Contains(consumerKinds, kind) {
			return judgement{}, inconclusive(CodeBadParams, "The consumer kind %q is unknown.", kind)
		}
	}
	if len(c.Clients) > 0 && (len(c.Kinds) != 1 || c.Kinds[0] == kindPull) {
		return judgement{}, inconclusive(CodeBadParams, "Clients are named, so kinds must be \"ordered\" or \"watch\" "+
			"alone; they are %q.", c.Kinds)
	}
	rb, err := drained(h, c.Target)
	if err != nil {
		return judgement{}, err
	}
	a := c.arrivals(h, rb)
	kinds := c.Kinds
	if len(kinds) == 0 {
		kinds = sortedKeys(a.clients)
	}
	if len(kinds) == 0 {
		return judgement{}, inconclusive(CodeTooFewArrived, "The record has no delivery from %s.", c.Target)
	}
	again, _, _ := redelivered(h, c.Target, promiseConsumer, c.Rewinds...)
	if !slices.Contains(kinds, kindPull) {
		again.count = 0
	}
	j := judgement{
		figures:    []Figure{count("items", len(rb.items))},
		violations: []*violation{a.never, a.differs, a.subject, a.skipped, again, a.order, a.behind, a.abandoned},
	}
	total := 0
	for _, kind := range kinds {
		clients := len(a.clients[kind])
		j.figures = append(j.figures, count(kind+" clients", clients), count(kind+" deliveries", a.total[kind]))
		j.whyInconclusive = cmp.Or(j.whyInconclusive,
			tooFew(CodeTooFewClients, clients, c.MinClients, "%s clients received anything from %s", kind, c.Target),
			tooFew(CodeTooFewArrived, a.total[kind], max(c.MinDeliveries, 1), "%s deliveries from %s are in the record", kind,
				c.Target))
		total += a.total[kind]
		a.judge(kind)
		if kind == kindPull && c.Complete {
			for _, d := range unacknowledged(h, c.Target, rb) {
				abandon(a.abandoned, d, rb.drain.At)
			}
		}
		if len(c.Clients) > 0 {
			j.figures = append(j.figures, count("silent", a.countSilent(h, kind)))
		}
	}
	j.figures = append(j.figures, count("redelivered", a.redelivered))
	j.passReason = text.Sprintf(
		"%d {delivery|deliveries} (%v) from %s {is|are} complete and in order, and no message was redelivered after its "+
			"ack was confirmed.",
		total, kinds, c.Target)
	return j, nil
}

func (c Consumers) arrivals(h *history.History, rb readback) *arrivals {
	a := &arrivals{
		Consumers: c, rb: rb, sent: map[string]sentValue{}, clients: map[string]map[string][]*history.Delivery{},
		total: map[string]int{},
		skipped: newViolation(CodeSkipped, promiseConsumer,
			"{message|messages} of %s {was|were} skipped: later ones arrived", c.Target),
		behind: newViolation(CodeBehind, promiseConsumer,
			"{message|messages} of %s had not arrived when the consumers ended, nor had any later one", c.Target),
		order: newViolation(CodeOutOfOrder, promiseConsumer,
			"{delivery|deliveries} from %s {was|were} out of order", c.Target),
		differs: newViolation(CodeDelivDiffers, promiseLog,
			"{delivery|deliveries} {differs|differ} from what %s holds at that sequence", c.Target),
		never: newViolation(CodeNeverSent, promiseLog,
			"{delivery|deliveries} from %s {has|have} a value that no client sent", c.Target),
		subject: newViolation(CodeWrongSubject, promiseLog,
			"{delivery|deliveries} from %s {has|have} another subject or key than the message was sent to", c.Target),
		abandoned: notRedelivered(c.Target),
	}
	for op := range operations(h, c.Target, writes...) {
		if was, ok := a.sent[op.Value]; op.Outcome != history.Failed && (!ok || op.Invoke < was.at) {
			a.sent[op.Value] = sentValue{op.Invoke, op.Key}
		}
	}
	a.rb.items = slices.SortedStableFunc(slices.Values(rb.items), func(x, y history.Item) int {
		return cmp.Compare(x.Seq, y.Seq)
	})
	for i := range h.Deliveries {
		d := &h.Deliveries[i]
		if d.Target != c.Target || !slices.Contains(consumerKinds, d.Kind) {
			continue
		}
		if a.clients[d.Kind] == nil {
			a.clients[d.Kind] = map[string][]*history.Delivery{}
		}
		a.clients[d.Kind][d.Client] = append(a.clients[d.Kind][d.Client], d)
		a.total[d.Kind]++
	}
	return a
}

func (a *arrivals) judge(kind string) {
	pulled, last := map[uint64]bool{}, uint64(0)
	for _, client := range sortedKeys(a.clients[kind]) {
		ds := a.clients[kind][client]
		for _, d := range ds {
			pulled[d.Seq], last = true, max(last, d.Seq)
			a.compare(d)
		}
		switch kind {
		case kindOrdered:
			a.judgeOrdered(client, ds)
		case kindWatch:
			a.judgeWatcher(client, ds)
		}
	}
	if kind != kindPull || !a.Complete {
		return
	}
	for _, it := range a.rb.items {
		if !pulled[it.Seq] {
			a.notReceived(it, last).add(atTime(a.rb.drain.At), "sequence %d (%q) was delivered to no pull client", it.Seq,
				it.Value)
		}
	}
}

// compare compares a delivery with what was sent, and with what the target holds.
func (a *arrivals) compare(d *history.Delivery) {
	if d.Count > 1 {
		a.redelivered++
	}
	it, held := a.rb.at(d.Seq)
	was, sent := a.sent[d.Value]
	switch {
	case hasPrefix(d.Key, reservedKeys):
	case !sent:
		a.never.add(atTime(d.At), "%s client %s received %q at sequence %d", d.Kind, d.Client, d.Value, d.Seq)
	case otherKey(was.key, d.Key):
		a.subject.add(atTime(d.At), "%s client %s received %q under %s; it was sent to %s", d.Kind, d.Client, d.Value, d.Key,
			was.key)
	case held && it.Value != d.Value || !held && d.Kind != kindWatch: // a bucket forgets old revisions
		a.differs.add(atTime(d.At), "%s client %s received %q at sequence %d, which holds %q", d.Kind, d.Client, d.Value,
			d.Seq, it.Value)
	}
}

// notReceived is the violation of a message that did not arrive. It was skipped if a later one
// arrived.
func (a *arrivals) notReceived(it history.Item, last uint64) *violation {
	if it.Seq < last {
		return a.skipped
	}
	return a.behind
}

// consumerMessage is a message of a durable consumer.
type consumerMessage struct {
	consumer string
	seq      uint64
	rewinds  int // of the consumer, before the delivery
}

func messageOf(d *history.Delivery) consumerMessage { return consumerMessage{d.Consumer, d.Seq, 0} }

// redelivered finds messages that a durable consumer delivered again after their ack had been
// confirmed. It also returns the first confirmed ack of each message, and how many deliveries were
// sent before that ack and arrived after it.
func redelivered(h *history.History, target, promise string, rewinds ...string) (again *violation,
	acks map[consumerMessage]*history.Delivery, late int) {
	again = newViolation(CodeRedelivered, promise,
		"{message|messages} of %s {was|were} delivered again after {its|their} ack had been confirmed", target)
	acks = map[consumerMessage]*history.Delivery{}
	pulled := func(yield func(d *history.Delivery) bool) {
		for i := range h.Deliveries {
			if d := &h.Deliveries[i]; d.Target == target && d.Kind == kindPull && !yield(d) {
				return
			}
		}
	}
	var marks []int64
	for _, name := range rewinds {
		if at, ok := h.Mark(name); ok {
			marks = append(marks, at)
		}
	}
	slices.Sort(marks)
	key := func(d *history.Delivery) consumerMessage {
		m := messageOf(d)
		m.rewinds, _ = slices.BinarySearch(marks, d.At)
		return m
	}
	for d := range pulled {
		to := key(d)
		if was := acks[to]; d.Ack == history.OK && d.Acked > 0 && d.Said != saidNak && (was == nil || d.Acked < was.Acked) {
			acks[to] = d
		}
	}
	for d := range pulled {
		ack := acks[key(d)]
		switch {
		case ack == nil || d.At <= ack.Acked:
		case d.Asked > ack.Acked: // an answer to a later pull was sent later, however long it took
			again.add(atTime(d.At), "%q (sequence %d) came to %s %.3f s after its ack by %s had been confirmed (the server "+
				"counts %d {delivery|deliveries})", d.Value, d.Seq, d.Client, seconds(d.At-ack.Acked), ack.Client, d.Count)
		default:
			late++
		}
	}
	return again, acks, late
}

// judgeOrdered demands every message of the stream in order, from the first one that the client
// received.
func (a *arrivals) judgeOrdered(client string, ds []*history.Delivery) {
	next := 0 // index of the next expected item
	if !a.Complete && len(ds) > 0 {
		next = a.index(ds[0].Seq)
	}
	skip := func(v *violation, to int, at int64) {
		if next < to {
			v.add(atTime(at), "ordered client %s never received sequences %d to %d", client, a.rb.items[next].Seq,
				a.rb.items[to-1].Seq)
			v.count += to - next - 1
		}
	}
	var last uint64
	for _, d := range ds {
		if d.Seq <= last {
			a.order.add(atTime(d.At), "ordered client %s received sequence %d after %d", client, d.Seq, last)
			continue
		}
		last = d.Seq
		skip(a.skipped, a.index(d.Seq), d.At)
		next = max(next, a.index(d.Seq+1))
	}
	if a.Complete {
		skip(a.behind, len(a.rb.items), a.rb.drain.At)
	}
}

// index of the first item at or after seq.
func (a *arrivals) index(seq uint64) int {
	i, _ := slices.BinarySearchFunc(a.rb.items, seq, bySeq)
	return i
}

// judgeWatcher demands ascending revisions and everything that was written after the watcher began
// and is still in the bucket. If complete, the last value of every key must have arrived too. Older
// revisions may have been replaced before the watcher began.
func (a *arrivals) judgeWatcher(client string, ds []*history.Delivery) {
	var last uint64
	got := map[uint64]bool{}
	began := cmp.Or(ds[0].Asked, ds[0].At)
	for _, d := range ds {
		switch {
		case d.Seq > last:
			last = d.Seq
		case got[d.Seq] && a.sent[d.Value].at < began:
			// nats-server delivers what was written while it created the watcher's consumer twice
			a.redelivered++
		default:
			a.order.add(atTime(d.At), "watcher %s received revision %d after %d", client, d.Seq, last)
		}
		got[d.Seq] = true
	}
	latest := a.latest()
	for _, it := range a.rb.items {
		switch {
		case got[it.Seq] || hasPrefix(it.Key, reservedKeys):
		case it.Seq < last && a.sent[it.Value].at > began:
			a.skipped.add(atTime(a.rb.drain.At), "watcher %s skipped revision %d of key %q (%q), which was written after "+
				"the watcher had begun", client, it.Seq, it.Key, it.Value)
		case a.Complete && latest[it.Key] == it.Seq:
			a.notReceived(it, last).add(atTime(a.rb.drain.At), "watcher %s never received the last value of key %q (revision "+
				"%d)", client, it.Key, it.Seq)
		}
	}
}

// latest is the last revision of every key that clients write.
func (a *arrivals) latest() map[string]uint64 {
	latest := map[string]uint64{}
	for _, it := range a.rb.items {
		if !hasPrefix(it.Key, reservedKeys) {
			latest[it.Key] = it.Seq
		}
	}
	return latest
}

// countSilent counts the named clients that connected and received nothing, and judges what they
// missed.
func (a *arrivals) countSilent(h *history.History, kind string) (n int) {
	conns := a.connections(h)
	for _, client := range sortedKeys(conns) {
		if len(a.clients[kind][client]) > 0 {
			continue
		}
		n++
		if missed := a.expected(kind, conns[client]); len(missed) > 0 {
			a.skipped.add(atTime(conns[client].since),
				"%s client %s, connected since %.3f s, received nothing: it missed %d {message|messages} from sequence %d to %d",
				kind, client, seconds(conns[client].since), len(missed), missed[0].Seq, missed[len(missed)-1].Seq)
			a.skipped.count += len(missed) - 1
		}
	}
	return n
}

// connection summarizes the record of a client's connection.
type connection struct {
	since int64 // the first one
	open  bool  // at the end
}

// connections returns the connections of the named clients that connected before the target was
// read back.
func (a *arrivals) connections(h *history.History) map[string]connection {
	conns := map[string]connection{}
	for _, x := range byTime(h.Conns) {
		was, known := conns[x.Client]
		if !hasPrefix(x.Client, a.Clients) || x.At > a.rb.drain.At || !known && !connected(x) {
			continue
		}
		if !known {
			was.since = x.At
		}
		conns[x.Client] = connection{was.since, connected(x)}
	}
	return conns
}

// expected returns what a client with that connection must have received. Unless everything must
// arrive, that is what was written after it had connected, and nothing if its connection was lost
// at the end.
func (a *arrivals) expected(kind string, x connection) []history.Item {
	latest := a.latest()
	return without(a.rb.items, func(it history.Item) bool {
		if a.Complete {
			return kind != kindOrdered && latest[it.Key] != it.Seq
		}
		return !x.open || a.sent[it.Value].at <= x.since || hasPrefix(it.Key, reservedKeys)
	})
}
