package ledger

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file tracks a consumer's configurations and decides which messages it had to deliver.
//
// A message that never arrived is a violation only if the stream certainly held it and the consumer
// certainly selected it. A fault may lose a delivery in transit, so a message that the consumer
// passed in an unstable period is required only if the consumer must redeliver it.

// deleteRetry is how long a node may wait before it retries the deletion of an inactive consumer.
// The wait doubles with each failure (deleteNotActive in nats-server's consumer.go).
const deleteRetry = int64(time.Minute)

// Consumer is one consumer of a [Stream].
type Consumer struct {
	Stream           *Stream
	name             string
	Read             bool // only test clients read from the consumer
	Configs          timeline[consumerConfig]
	created          int64                  // when the last recorded creation had taken effect; 0 for none
	Renewed          int64                  // when its reader last recreated the consumer; 0 for never
	createdAfter     int64                  // the earliest time at which that creation can have taken effect
	predecessorUntil int64                  // until when an earlier consumer of the same name may have delivered
	State            *history.ConsumerState // at the end; nil if it did not exist
	End              int64                  // when the clients gave up waiting for messages

	Deliveries []Delivered // in order of arrival
	ByEntry    map[*Entry][]*history.Delivery
	ByValue    map[string]bool // whether a message arrived, at any sequence
	passed     map[*Entry]Span // for each entry that never arrived, when the consumer moved past it

	usedByApp       bool                // the application made a request about the consumer
	lastUnsettledAt int64               // the last delivery that a test client did not settle
	responses       map[*Entry]response // the nil key stands for all unidentified messages
	arrivals        []int64
	lowest, highest uint64 // the range of sequences that arrived
	highestSettled  uint64 // the highest sequence that may have been settled

	backlog semantics.Backlog // for the policies last and last_per_subject
}

// Delivered is a delivery with its entry. Entry is nil if the message cannot be identified.
type Delivered struct {
	*history.Delivery
	Entry *Entry
}

func stateOf(o Description, name string) *history.ConsumerState {
	if i := slices.IndexFunc(o.Consumers, func(c history.ConsumerState) bool { return c.Name == name }); i >= 0 {
		return &o.Consumers[i]
	}
	return nil
}

// consumer returns the named consumer, and builds its timeline on first use.
func (s *Stream) consumer(name string) *Consumer {
	if c := s.Consumers[name]; c != nil {
		return c
	}
	c := &Consumer{Stream: s, name: name, Read: slices.Contains(s.Read, name), State: stateOf(s.Last, name),
		End: s.Last.At, responses: map[*Entry]response{}}
	s.Consumers[name] = c
	start := s.First
	if twin := s.Streams[s.Name]; s.App && twin != nil && !twin.App {
		start = twin.First
	} else if s.App { // an application's stream is described only at the end
		start = Description{}
	}
	first := cmp.Or(stateOf(start, name), &history.ConsumerState{})
	c.Configs.replace(Span{}, parseConsumer(first.Config))
	for _, change := range mergeChanges(s.changes, s.withoutRedeclarations(s.consumerChanges[name])) {
		switch effect := s.effectSpan(change); {
		case change.Consumer == name || change.Consumer == "" && change.Kind == history.ChangeDeleted:
			if change.Kind == history.ChangeCreated {
				if s.App && s.tookEffectPromptly(change) { // the application may rely on it at once
					effect.To = change.To
				}
				c.createdAfter, c.created = effect.From, effect.To
				c.predecessorUntil = min(c.Configs.lastExisted(), effect.To)
			}
			c.Configs.replace(effect, parseConsumer(change.After))
		case change.Consumer == "" && change.Kind == history.ChangeRestored:
			if c.State == nil {
				effect.To = forever // the backup may have lacked consumers
			}
			c.restore(change.BackupAt, effect)
		}
	}
	if c.State != nil && !c.Configs.Ever(since(0), AnyConfig) { // another client has created it
		c.Configs.replace(since(0), cmp.Or(parseConsumer(c.State.Config), &consumerConfig{}))
	}
	c.findRenewals()
	return c
}

// withoutRedeclarations drops inferred consumer deletions that cannot have happened.
//
// Whenever a server reports a new creation time for a consumer, the application's traffic has a
// deletion and an update with identical times. But a server also reports a new time for a consumer
// that was merely declared again before a restart. A deletion by a client is recorded as a separate
// change, and is kept.
func (s *Stream) withoutRedeclarations(changes []history.Change) (kept []history.Change) {
	for i, c := range changes {
		if c.Kind == history.ChangeDeleted && s.confirmedToApp[c] && 0 < i && i+1 < len(changes) {
			next := changes[i+1]
			inferred := next.Kind == history.ChangeEdited && next.From == c.From && next.To == c.To
			if inferred && s.cannotVanish(parseConsumer(changes[i-1].After), c.To) {
				continue
			}
		}
		kept = append(kept, c)
	}
	return kept
}

// cannotVanish reports whether only a client's request can have removed a consumer by the given
// time.
func (s *Stream) cannotVanish(cfg *consumerConfig, until int64) bool {
	if cfg == nil || cfg.Memory || s.Configs.Latest().Storage == "memory" {
		return false
	}
	if cfg.Inactive > 0 {
		return s.trouble.Expires(0, cfg.Inactive) > until
	}
	return cfg.Durable != ""
}

// findRenewals adds to the timeline the spans in which an ephemeral consumer may not have existed,
// from when its reader last heard from it until the reader recreated it.
func (c *Consumer) findRenewals() {
	for _, e := range c.Stream.History.Events {
		if e.Kind == history.ConsumerRenewed && e.Name == c.Stream.Target+"/"+c.name {
			heard, _ := e.Data["heard"].(float64)
			c.Configs = append(c.Configs, version[consumerConfig]{Span: span(int64(heard), e.At)})
			c.Renewed = e.At
		}
	}
}

// ephemeral reports whether the plan has declared the consumer without a durable name.
func (c *Consumer) ephemeral() bool {
	cfg := c.Configs.Latest()
	return c.Read && cfg.Durable == "" && cfg.Inactive > 0
}

// restore adds each version that a backup taken at the given time may contain. If there are
// several, all remain possible.
func (c *Consumer) restore(backup int64, effect Span) {
	for _, v := range slices.Clone(c.Configs) {
		if v.Has(backup) {
			c.Configs.replace(effect, v.config)
			effect.To = forever
		}
	}
	c.created, c.createdAfter = 0, 0
}

// Load collects the consumer's deliveries to test clients. [Stream.Load] must have been called.
func (c *Consumer) Load() {
	if c.ByEntry != nil {
		return
	}
	s := c.Stream
	c.ByEntry, c.ByValue, c.passed = map[*Entry][]*history.Delivery{}, map[string]bool{}, map[*Entry]Span{}
	for i := range s.History.Deliveries {
		if d := &s.History.Deliveries[i]; d.Target == s.Target && consumerOf(d) == c.name {
			it := s.item(d.Seq) // a delivery without its payload may lack a value
			c.Deliveries = append(c.Deliveries, Delivered{d, s.bySeq[placement{cmp.Or(d.Value, it.Value), d.Seq}]})
		}
	}
	slices.SortStableFunc(c.Deliveries, func(a, b Delivered) int { return cmp.Compare(a.At, b.At) })
	for _, d := range c.Deliveries {
		if d.Entry != nil {
			c.ByEntry[d.Entry] = append(c.ByEntry[d.Entry], d.Delivery)
			c.ByValue[d.Entry.Value] = true
		}
	}
	c.findPassed()
}

// findPassed fills c.passed. The consumer moved past an entry that never arrived between the first
// deliveries of the entry's neighbours, allowing for time in transit.
func (c *Consumer) findPassed() {
	var waiting []*Entry
	var from int64
	pass := func(to int64) {
		for _, e := range waiting {
			c.passed[e] = span(min(max(cmp.Or(from, to), e.From), to)-semantics.InTransit, max(from, to))
		}
		waiting, from = nil, to
	}
	for _, e := range c.Stream.Entries {
		switch ds := c.ByEntry[e]; {
		case len(ds) == 0:
			waiting = append(waiting, e)
		case ds[0].Count <= 1 && c.Stream.hasKnownPosition(e):
			pass(ds[0].At)
		}
	}
	pass(c.End)
}

// MayWant reports whether the consumer may have selected a subject at some time of a span.
func (c *Consumer) MayWant(subject string, during Span) bool {
	return c.Configs.Ever(during, func(cfg *consumerConfig) bool { return cfg.MaySelect(subject) })
}

// Wants reports whether the consumer certainly existed and selected an entry, from when the entry
// was stored until the given time.
func (c *Consumer) Wants(e *Entry, until int64) bool {
	s, from, created := c.Stream, e.From, max(c.created, c.Renewed)
	createdMeanwhile := e.From <= created && created < until
	readsBacklog := createdMeanwhile && c.beginsWith(e)
	if readsBacklog && !s.Configs.Ever(since(from), (*streamConfig).Consumes) {
		from = created + 1 // a new consumer begins with what the stream has
	}
	return c.Configs.Always(span(from, max(from, until)), func(cfg *consumerConfig) bool {
		return cfg.Selects(e.Subject) && max(e.Seq, e.minSeq) >= cfg.StartSeq && s.after(e.From, cfg.StartTime)
	})
}

// Owes reports whether the consumer had to deliver an entry that never arrived. A delivery that a
// fault may have lost in transit is required only if the consumer must redeliver it.
func (c *Consumer) Owes(e *Entry) bool {
	s, passed := c.Stream, c.passed[e]
	late := e.To > c.End && e.Seq > s.Last.Last // stored after the consumer's final state was read
	// A delivery without its payload is recognised only by the read-back.
	unrecognisable := Foreign(e.Value) && c.Configs.Latest().HeadersOnly && !e.Present
	if !e.Sure || late || unrecognisable {
		return false
	}
	finished := c.Unfinished() == ""
	belowAckFloor := c.State != nil && 0 < e.Seq && e.Seq <= c.State.AckFloor
	due := finished || belowAckFloor
	if due && e.Kept > c.End && c.Wants(e, c.End) && c.Repeats(e) {
		return true
	}
	return c.leftBehind(e) || finished && c.offered(e, passed)
}

// offered reports whether, throughout a span, the cluster was stable, the stream held an entry and
// the consumer selected it.
func (c *Consumer) offered(e *Entry, during Span) bool {
	return e.Kept > during.To && c.Wants(e, during.To) && !c.Stream.Troubled(during)
}

// leftBehind reports whether the consumer delivered later messages while it had to deliver e first,
// and never delivered e. It does not matter whether a limit has removed e since.
func (c *Consumer) leftBehind(e *Entry) bool {
	passed, missing := c.passed[e]
	if !missing || passed.To >= c.End {
		return false
	}
	if c.offered(e, passed) {
		return true
	}
	// A fault may have lost the delivery. Redeliveries precede new messages, so look for a first
	// delivery that was sent after a whole ack wait in a stable period.
	var wait int64
	for _, v := range c.Configs.since(e.From) {
		_, most := v.config.Waits()
		wait = max(wait, most)
	}
	stable := c.Stream.trouble.FirstGap(passed.To, later(wait, semantics.InTransit))
	i := sort.Search(len(c.Deliveries), func(i int) bool { return c.Deliveries[i].At > stable.To })
	for _, d := range c.Deliveries[i:] {
		if d.Count == 1 && c.sentAfter(d) > stable.To {
			return c.Repeats(e) && c.offered(e, span(stable.From, d.At+semantics.InTransit))
		}
	}
	return false
}

// LeftBehind reports whether some consumer skipped an entry while the stream had to hold it.
func (s *Stream) LeftBehind(e *Entry) bool {
	for _, c := range s.Consumers {
		c.Load()
		if e.Sure && c.fullyObserved() && c.responses[e].arrived == 0 && !c.ByValue[e.Value] && c.leftBehind(e) {
			return true
		}
	}
	return false
}

// Repeats reports whether the consumer must redeliver an unacked entry more often than faults can
// have lost its deliveries.
func (c *Consumer) Repeats(e *Entry) bool {
	from := max(e.From, c.created+1, c.Renewed+1)
	return c.Configs.Always(since(from), func(cfg *consumerConfig) bool { return c.repeats(cfg, e) })
}

// repeats is [Consumer.Repeats] for one configuration. It assumes that each unstable period loses
// one delivery, plus one for each ack wait that fits into the period.
func (c *Consumer) repeats(cfg *consumerConfig, e *Entry) bool {
	if cfg.AckPolicy != semantics.AckExplicit || !c.survivesCrashes(cfg, e) {
		return false
	}
	wait, _ := cfg.Waits()
	mayBeLost := int64(0)
	for _, t := range c.Stream.trouble.Spans {
		if t.To >= e.From {
			mayBeLost += 1 + (min(t.To, c.End)-max(t.From, e.From))/wait
		}
	}
	return cfg.MaxDeliver <= 0 || int64(cfg.MaxDeliver) > mayBeLost
}

// survivesCrashes reports whether the consumer must still deliver an entry after a crash: either it
// cannot have lost its state, or its deliver policy would include the entry again.
func (c *Consumer) survivesCrashes(cfg *consumerConfig, e *Entry) bool {
	if c.durable(cfg) || cfg.DeliverPolicy == semantics.DeliverAll || !c.Stream.Troubled(since(e.From)) {
		return true
	}
	return cfg.DeliverPolicy == c.Configs.Latest().DeliverPolicy && c.beginsWith(e)
}

// durable reports whether the consumer's state survives a node crash, which takes replicated file
// storage. It does not refer to durable_name.
func (c *Consumer) durable(cfg *consumerConfig) bool {
	// On a stream with limits retention, an ephemeral consumer has one replica by default.
	singleReplica := cfg.Replicas == 1 || cfg.Replicas == 0 && c.ephemeral() && !c.Stream.Configs.Latest().Consumes()
	return !cfg.Memory && !singleReplica &&
		!c.Stream.Configs.Ever(since(0), func(s *streamConfig) bool { return s.Replicas <= 1 })
}

// Unfinished returns why the consumer need not have delivered everything at the end, or "".
func (c *Consumer) Unfinished() string {
	cfg, trouble := c.Configs.Latest(), c.Stream.trouble.Spans
	_, wait := cfg.Waits()
	switch n := len(c.Deliveries); {
	case c.State == nil && cfg.Inactive > 0 && c.Configs.Always(since(c.End), AnyConfig):
		return "the server has deleted it after its inactive_threshold"
	case c.State == nil:
	case c.State.Paused:
		return "it was paused at the end"
	case c.State.Pending > 0 && n > 0 && c.End-c.Deliveries[n-1].At < semantics.ConsumerStall:
		return "it was still delivering when the time was up"
	case c.State.AckPending > 0 && c.refusedSince(c.End-wait-semantics.ConsumerStall),
		c.State.AckPending > 0 && len(trouble) > 0 && trouble[len(trouble)-1].To < forever &&
			later(trouble[len(trouble)-1].To, wait) > c.End:
		return "its ack_wait was not over when the time was up"
	}
	return ""
}

// doneAt returns the time by which the consumer had certainly finished with an entry, or forever.
func (c *Consumer) doneAt(e *Entry) int64 {
	c.Load()
	cfg := c.Configs.Latest()
	for _, d := range slices.Backward(c.ByEntry[e]) {
		_, restored := c.Stream.restoredAfter(d.At)
		switch {
		case restored || cfg.MaxDeliver > 0 && d.Count >= uint64(cfg.MaxDeliver) && d.Acked-d.At >= c.shortestWait():
			return forever // a restore undid the ack, or max_deliver may have been reached first
		case cfg.AckPolicy == semantics.AckNone:
			return d.At
		case d.Ack == history.OK && d.Said != history.SaidNak:
			return d.Acked
		}
	}
	return forever
}

// shortestWait returns half of the consumer's shortest ack wait.
func (c *Consumer) shortestWait() int64 {
	least, _ := c.Configs.Latest().Waits()
	return least / 2
}

// FinalConfigs returns the configuration that the server reported at the end, and the configuration
// that the consumer was last given. ok is false if either is unknown or several versions are
// possible.
func (c *Consumer) FinalConfigs() (has, given *semantics.ConsumerConfig, ok bool) {
	possible := without(c.Configs, func(v version[consumerConfig]) bool { return v.To < c.End })
	if c.State == nil || len(possible) != 1 {
		return nil, nil, false
	}
	has, given = parseConsumer(c.State.Config), possible[0].config
	return has, given, has != nil && given != nil
}

// refusedSince reports whether a test client left a delivery unsettled at or after t.
func (c *Consumer) refusedSince(t int64) bool { return c.lastUnsettledAt > 0 && c.lastUnsettledAt >= t }

// MayHaveExpired reports whether the consumer may have had no reader for its inactive_threshold. A
// reader counts as active while it holds a message whose ack wait has not expired.
func (c *Consumer) MayHaveExpired() bool {
	s, threshold := c.Stream, int64(forever)
	for _, v := range c.Configs.since(0) {
		threshold = min(threshold, cmp.Or(v.config.Inactive, forever))
	}
	last := Delivered{Delivery: &history.Delivery{}}
	if n := len(c.Deliveries); n > 0 {
		last = c.Deliveries[n-1]
	}
	for _, e := range s.History.Events {
		if e.Kind != history.ConsumerMissed || e.Name != s.Target+"/"+c.name {
			continue
		}
		heard, _ := e.Data["heard"].(float64)
		busy, _ := e.Data["busy"].(float64)
		used := int64(heard)
		if cfg := c.Configs.Latest(); cfg.AwaitsAcks() && last.Entry != nil {
			wait, _ := cfg.Waits()
			used = max(used, min(int64(busy), used+wait, last.Entry.Kept))
		}
		if e.At < later(used-semantics.ClockSlack, threshold) && !s.Troubled(span(int64(heard), e.At)) &&
			!c.deletedLate(e.At, threshold) {
			return false
		}
	}
	if c.Renewed > 0 && c.State != nil || c.deletedLate(c.End, threshold) {
		return true
	}
	return later(max(c.createdAfter, last.Asked), threshold) <= c.End || threshold < forever && s.trouble.Clocks.To > 0
}

// deletedLate reports whether an ephemeral consumer may have expired during a fault, with its
// deletion delayed until the given time. The consumer keeps serving its readers in the meantime.
func (c *Consumer) deletedLate(at, threshold int64) bool {
	return c.ephemeral() && slices.ContainsFunc(c.Stream.trouble.Spans, func(t Span) bool {
		length := t.To - t.From
		return length >= threshold && t.From < at && at < later(t.To, later(length, deleteRetry))
	})
}
