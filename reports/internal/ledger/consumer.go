package ledger

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides which messages a JetStream consumer had to deliver in a recorded test run. Package check
// reports such a message if it never arrived. To avoid false positives, a message is required only if no
// execution that fits the recording can explain its absence.
//
// The decision builds on three narrower questions:
//
//	MustSelect     did the consumer exist, with filters and a start position that include the message?
//	MustRedeliver  would it have sent the message again, had a fault lost the delivery in transit?
//	overtook       did it deliver later messages at a time when this one had to come first?
//
// HadToDeliver combines them. For example, a consumer delivers sequences 4 and 6, but never 5, which the
// stream held and the filters match. Without a fault, 5 is required. If a node was killed just then, 5 may
// have been lost in transit. It is then required only if the consumer must redeliver it, which is not so with
// the ack policy "none".
//
// Terms and types from other files:
//
//   - Test clients are the harness's clients, and the application is the user's program under test. A reader
//     is any client of a consumer. The read-back is the harness's read of a whole stream at the end of the run.
//   - An [Entry] is one message of the stream. Before the time e.KeptUntil, only work-queue or interest retention can
//     have removed it.
//   - An unstable period is the time around a fault or restart, in which a deposed leader may respond.
//   - Clients cannot see when an update takes effect, so a timeline (Configs) may have several configurations
//     for one moment. Always tests all of them, and fails if the consumer may not have existed. Ever tests any.
//   - Times are nanoseconds on the history's clock. since(t) is the span from t to forever.

// deleteRetryDelay is how long a node may wait before it retries the deletion of an inactive consumer.
// The wait doubles with each failure (deleteNotActive in nats-server's consumer.go).
const deleteRetryDelay = int64(time.Minute)

// Consumer is one consumer of a [Stream].
type Consumer struct {
	Stream          *Stream
	name            string
	OnlyTestReaders bool // only test clients read from the consumer
	Configs         timeline[consumerConfig]
	State           *history.ConsumerState // as the server reported it at WaitedUntil; nil if it did not exist
	WaitedUntil     int64                  // the time at which the clients gave up waiting for messages

	// The last recorded creation took effect between these two times. Both are 0 if there is none.
	createdAfter, createdBefore int64
	RenewedAt                   int64 // when its reader last recreated the ephemeral consumer; 0 for never
	predecessorUntil            int64 // until when an earlier consumer of the same name may have delivered

	// Load sets these fields from the deliveries to test clients.
	Deliveries   []Delivered // in order of arrival
	ByEntry      map[*Entry][]*history.Delivery
	ByValue      map[string]bool // whether the message with an Entry.Value arrived, at any sequence
	passedDuring map[*Entry]Span // for each entry that never arrived, when the consumer moved past it

	// findResponses sets these fields from all readers. To settle a message is to ack or terminate it.
	usedByApp                     bool                // the application made a request about the consumer
	lastUnsettledAt               int64               // the last delivery that a test client did not settle; 0 for none
	responses                     map[*Entry]response // the nil key stands for all unidentified messages
	arrivals                      []int64             // the time of each delivery
	lowestArrived, highestArrived uint64              // the range of sequences that arrived
	highestSettled                uint64              // the highest sequence that may have been settled

	backlog semantics.Backlog // for the policies last and last_per_subject
}

// Delivered is a delivery with its entry. Entry is nil if the message cannot be identified. Of the delivery's
// fields, Asked is when the client sent the pull request, At is when the message arrived, and Count is the
// server's delivery count, starting at 1.
type Delivered struct {
	*history.Delivery
	Entry *Entry
}

// stateOf returns the named consumer's state in a stream description, or nil.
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
	readOnlyByTestClients := s.Use.Read
	c := &Consumer{
		Stream:          s,
		name:            name,
		OnlyTestReaders: slices.Contains(readOnlyByTestClients, name),
		State:           stateOf(s.Final, name),
		WaitedUntil:     s.Final.At,
		responses:       map[*Entry]response{},
	}
	s.Consumers[name] = c
	// If the consumer did not exist at first, the empty Config parses to nil, which means just that.
	first := cmp.Or(stateOf(s.initialDescription(), name), &history.ConsumerState{})
	c.Configs.replace(Span{}, parseConsumer(first.Config))
	for _, change := range mergeChanges(s.changes, s.withoutRedeclarations(s.consumerChanges[name])) {
		effect := s.effectSpan(change)
		ofStream := change.Consumer == ""
		switch {
		case change.Consumer == name, ofStream && change.Kind == history.ChangeDeleted:
			if change.Kind == history.ChangeCreated {
				if s.App && s.tookEffectPromptly(change) { // the application may rely on it at once
					effect.To = change.To
				}
				c.createdAfter, c.createdBefore = effect.From, effect.To
				c.predecessorUntil = min(c.Configs.lastExisted(), effect.To)
			}
			c.Configs.replace(effect, parseConsumer(change.After)) // After is empty for a deletion
		case ofStream && change.Kind == history.ChangeRestored:
			if c.State == nil {
				effect.To = forever // the backup may have lacked consumers
			}
			c.applyRestore(change.BackupAt, effect)
		}
	}
	if c.State != nil && !c.Configs.Ever(wholeRun, AnyConfig) { // an unrecorded client has created it
		c.Configs.replace(wholeRun, cmp.Or(parseConsumer(c.State.Config), &consumerConfig{}))
	}
	c.findRenewals()
	return c
}

// initialDescription returns the stream's metadata from the start of the run, or the zero value.
//
// A stream that the application publishes to (s.App) is described only at the end. If test clients use the
// same stream, the ledger has a second Stream for their messages, whose first description serves instead.
func (s *Stream) initialDescription() Description {
	if !s.App {
		return s.Initial
	}
	if forTestClients := s.Streams[s.Name]; forTestClients != nil && !forTestClients.App {
		return forTestClients.Initial
	}
	return Description{}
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
	if cfg.InactiveThreshold > 0 { // inactive_threshold; assume the worst case: no reader since the start of the run
		return s.unstable.EarliestExpiry(0, cfg.InactiveThreshold) > until
	}
	return cfg.Durable != ""
}

// findRenewals adds to the timeline the spans in which an ephemeral consumer may not have existed: from its
// last response to its reader until the reader recreated it. A version without a configuration marks such a
// span.
func (c *Consumer) findRenewals() {
	for _, e := range c.Stream.History.Events {
		if e.Kind == history.ConsumerRenewed && e.Name == c.Stream.Target+"/"+c.name {
			c.Configs = append(c.Configs, version[consumerConfig]{Span: span(eventTime(e, keyLastResponse), e.At)})
			c.RenewedAt = e.At
		}
	}
}

// Keys of the times in the Data of the events that a reader records when its consumer has disappeared.
const (
	keyLastResponse = "heard" // when the consumer last responded to the reader
	keyWorkedUntil  = "busy"  // when the reader finished working on its last message
)

// eventTime returns the time under a key of an event's Data, or 0.
func eventTime(e history.Event, key string) int64 {
	t, _ := e.Data[key].(float64)
	return int64(t)
}

// ephemeral reports whether this is a test clients' consumer that has no durable name and expires when idle.
func (c *Consumer) ephemeral() bool {
	cfg := c.Configs.Latest()
	return c.OnlyTestReaders && cfg.Durable == "" && cfg.InactiveThreshold > 0
}

// applyRestore applies a restore of the stream to the timeline. It adds each version that the consumer may have
// had when the backup was taken. If there are several, all remain possible.
func (c *Consumer) applyRestore(backupAt int64, effect Span) {
	for _, v := range slices.Clone(c.Configs) {
		if v.Has(backupAt) {
			c.Configs.replace(effect, v.config)
			effect.To = forever // further versions must not end this one
		}
	}
	c.createdBefore, c.createdAfter = 0, 0
}

// Load collects the consumer's deliveries to test clients. [Stream.Load] must have been called.
func (c *Consumer) Load() {
	if c.ByEntry != nil {
		return
	}
	s := c.Stream
	c.ByEntry = map[*Entry][]*history.Delivery{}
	c.ByValue = map[string]bool{}
	c.passedDuring = map[*Entry]Span{}
	for i := range s.History.Deliveries {
		if d := &s.History.Deliveries[i]; d.Target == s.Target && consumerOf(d) == c.name {
			// A delivery without its payload may lack a value. The read-back then identifies the message.
			value := cmp.Or(d.Value, s.item(d.Seq).Value)
			c.Deliveries = append(c.Deliveries, Delivered{Delivery: d, Entry: s.EntryAt(value, d.Seq)})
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

// findPassed fills c.passedDuring. First deliveries are sent in stream order, so the consumer moved past an
// entry that never arrived between the first deliveries of its neighbours. For example, if 4 arrived at 10s
// and 6 at 12s, it passed 5 between 10s and 12s. The span starts [semantics.InTransit] earlier, because a
// message is sent before it arrives. If no later entry arrived, the span ends at c.WaitedUntil.
func (c *Consumer) findPassed() {
	var missing []*Entry // the entries since the previous neighbour
	var previousAt int64 // when that neighbour arrived; 0 if there is none
	passMissing := func(nextAt int64) {
		for _, e := range missing {
			earliest := cmp.Or(previousAt, nextAt)
			earliest = max(earliest, e.Stored.From) // e cannot be passed before it is stored
			// Different clients may receive the neighbours out of order, so previousAt can be after nextAt.
			earliest = min(earliest, nextAt)
			c.passedDuring[e] = span(earliest-semantics.InTransit, max(previousAt, nextAt))
		}
		missing = nil
		previousAt = nextAt
	}
	for _, e := range c.Stream.Entries {
		switch deliveries := c.ByEntry[e]; {
		case len(deliveries) == 0:
			missing = append(missing, e)
		case deliveries[0].Count <= 1 && c.Stream.hasKnownPosition(e): // a redelivery says nothing about the order
			passMissing(deliveries[0].At)
		}
	}
	passMissing(c.WaitedUntil)
}

// MaySelect reports whether the consumer may have selected a subject at some time of a span.
func (c *Consumer) MaySelect(subject string, during Span) bool {
	return c.Configs.Ever(during, func(cfg *consumerConfig) bool { return cfg.MaySelect(subject) })
}

// MustSelect reports whether the consumer certainly existed and selected an entry, from when the entry
// was stored until the given time.
func (c *Consumer) MustSelect(e *Entry, until int64) bool {
	s := c.Stream
	from := e.Stored.From
	createdAt := max(c.createdBefore, c.RenewedAt)
	// A consumer that is newer than the entry need only exist from its creation on, if its deliver policy
	// includes the entry. That is not safe with work-queue or interest retention, which may have removed the
	// entry before.
	createdMeanwhile := e.Stored.From <= createdAt && createdAt < until
	if createdMeanwhile && c.policyIncludes(e) && !s.Configs.Ever(since(from), (*streamConfig).RemovesOnAck) {
		from = createdAt + 1
	}
	seq := max(e.Seq, e.minSeq) // a lower bound if no client saw the sequence
	return c.Configs.Always(span(from, max(from, until)), func(cfg *consumerConfig) bool {
		return cfg.Selects(e.Subject) && seq >= cfg.StartSeq && s.isAfterWallTime(e.Stored.From, cfg.StartTime)
	})
}

// HadToDeliver reports whether it is a violation that an entry never arrived.
func (c *Consumer) HadToDeliver(e *Entry) bool {
	if !e.SurelyStored {
		return false
	}
	lastSeqAtEnd := c.Stream.Final.Last
	if e.Stored.To > c.WaitedUntil && e.Seq > lastSeqAtEnd {
		return false // it may have been stored after the clients stopped waiting
	}
	// With headers_only, a message that no test client sent can be identified only through the read-back. If it
	// is not there, it may have arrived unrecognised.
	if IsForeign(e.Value) && c.Configs.Latest().HeadersOnly && !e.InReadBack {
		return false
	}
	finished := c.WhyUnfinished() == ""
	belowAckFloor := c.State != nil && 0 < e.Seq && e.Seq <= c.State.AckFloor
	heldAtEnd := e.KeptUntil > c.WaitedUntil
	hadTime := finished || belowAckFloor
	if hadTime && heldAtEnd && c.MustSelect(e, c.WaitedUntil) && c.MustRedeliver(e) {
		return true // the consumer had time for it, and redeliveries make up for any fault
	}
	if c.deliveredPast(e) {
		return true
	}
	// Even if no later message arrived, a finished consumer had to deliver e unless a fault interfered.
	return finished && c.deliverableThroughout(e, c.passedDuring[e])
}

// deliverableThroughout reports whether nothing can have kept the consumer from delivering an entry during a
// span: the cluster was stable, the stream held the entry, and the consumer selected it.
func (c *Consumer) deliverableThroughout(e *Entry, during Span) bool {
	return e.KeptUntil > during.To && c.MustSelect(e, during.To) && !c.Stream.Unstable(during)
}

// deliveredPast reports whether the consumer delivered later messages while it had to deliver e first, and never
// delivered e. It does not matter whether a limit has removed e since.
func (c *Consumer) deliveredPast(e *Entry) bool {
	passed, missing := c.passedDuring[e]
	if !missing || passed.To >= c.WaitedUntil {
		return false // e arrived, or no later message did
	}
	if c.deliverableThroughout(e, passed) {
		return true
	}
	// A fault may have lost the delivery. After a whole ack wait without faults, its redelivery is due, and
	// redeliveries precede new messages. So a first delivery that was sent after that time has overtaken e.
	var longestAckWait int64
	for _, v := range c.Configs.since(e.Stored.From) {
		_, longest := v.config.AckWaitRange()
		longestAckWait = max(longestAckWait, longest)
	}
	stable := c.Stream.unstable.FirstGap(passed.To, saturatingAdd(longestAckWait, semantics.InTransit))
	i := sort.Search(len(c.Deliveries), func(i int) bool { return c.Deliveries[i].At > stable.To })
	for _, d := range c.Deliveries[i:] {
		if d.Count == 1 && c.sentAfter(d) > stable.To {
			return c.MustRedeliver(e) && c.deliverableThroughout(e, span(stable.From, d.At+semantics.InTransit))
		}
	}
	return false
}

// SkippedByConsumer reports whether some consumer delivered later messages instead of an entry while the stream had
// to hold it. It ignores consumers that may have had unrecorded deliveries.
func (s *Stream) SkippedByConsumer(e *Entry) bool {
	for _, c := range s.Consumers {
		c.Load()
		neverArrived := c.responses[e].arrivedAt == 0 && !c.ByValue[e.Value]
		if e.SurelyStored && c.fullyObserved() && neverArrived && c.deliveredPast(e) {
			return true
		}
	}
	return false
}

// MustRedeliver reports whether the consumer must redeliver an unacked entry more often than faults can
// have lost its deliveries.
func (c *Consumer) MustRedeliver(e *Entry) bool {
	from := max(e.Stored.From, c.createdBefore+1, c.RenewedAt+1)
	return c.Configs.Always(since(from), func(cfg *consumerConfig) bool { return c.mustRedeliverUnder(cfg, e) })
}

// mustRedeliverUnder is [Consumer.MustRedeliver] for one configuration. It assumes that each unstable period loses
// one delivery, plus one for each ack wait that fits into the period.
func (c *Consumer) mustRedeliverUnder(cfg *consumerConfig, e *Entry) bool {
	// With the ack policy "all", the ack of a later message also covers a lost one.
	if cfg.AckPolicy != semantics.AckExplicit || !c.survivesCrashes(cfg, e) {
		return false
	}
	shortestAckWait, _ := cfg.AckWaitRange()
	mayBeLost := int64(0)
	for _, period := range c.Stream.unstable.Spans {
		if period.To >= e.Stored.From {
			exposed := min(period.To, c.WaitedUntil) - max(period.From, e.Stored.From) // the part in which e was waiting
			mayBeLost += 1 + exposed/shortestAckWait
		}
	}
	return cfg.MaxDeliver <= 0 || int64(cfg.MaxDeliver) > mayBeLost
}

// survivesCrashes reports whether the consumer must still deliver an entry after a crash: either it
// cannot have lost its state, or its deliver policy would include the entry again.
func (c *Consumer) survivesCrashes(cfg *consumerConfig, e *Entry) bool {
	if c.hasDurableState(cfg) || cfg.DeliverPolicy == semantics.DeliverAll || !c.Stream.Unstable(since(e.Stored.From)) {
		return true
	}
	return cfg.DeliverPolicy == c.Configs.Latest().DeliverPolicy && c.policyIncludes(e)
}

// hasDurableState reports whether the consumer's state survives a node crash, which takes replicated file
// storage. It does not refer to durable_name.
func (c *Consumer) hasDurableState(cfg *consumerConfig) bool {
	// On a stream with limits retention, an ephemeral consumer has one replica by default.
	defaultsToOne := c.ephemeral() && !c.Stream.Configs.Latest().RemovesOnAck()
	singleReplica := cfg.Replicas == 1 || cfg.Replicas == 0 && defaultsToOne
	return !cfg.Memory && !singleReplica &&
		!c.Stream.Configs.Ever(wholeRun, func(s *streamConfig) bool { return s.Replicas <= 1 })
}

// WhyUnfinished returns why the consumer need not have delivered everything at the end. It returns "" if
// there is no such reason.
func (c *Consumer) WhyUnfinished() string {
	if c.State == nil {
		// If no client deleted the consumer, the timeline still has it.
		if c.Configs.Latest().InactiveThreshold > 0 && c.Configs.Always(since(c.WaitedUntil), AnyConfig) {
			return "the server has deleted it after its inactive_threshold"
		}
		return ""
	}
	n := len(c.Deliveries)
	deliveredRecently := n > 0 && c.WaitedUntil-c.Deliveries[n-1].At < semantics.ConsumerStall
	switch {
	case c.State.Paused:
		return "it was paused at the end"
	case c.State.Pending > 0 && deliveredRecently:
		return "it was still delivering when the time was up"
	case c.State.AckPending > 0 && c.mayAwaitRedelivery():
		return "its ack_wait was not over when the time was up"
	}
	return ""
}

// mayAwaitRedelivery reports whether an ack wait may still have been running at the end: a test client had
// recently left a delivery unsettled, or a recent fault may have lost one.
func (c *Consumer) mayAwaitRedelivery() bool {
	_, longestAckWait := c.Configs.Latest().AckWaitRange()
	if c.leftUnsettledSince(c.WaitedUntil - longestAckWait - semantics.ConsumerStall) {
		return true
	}
	periods := c.Stream.unstable.Spans
	if len(periods) == 0 {
		return false
	}
	stableFrom := periods[len(periods)-1].To // forever if the cluster never recovered, which is no excuse
	return stableFrom < forever && saturatingAdd(stableFrom, longestAckWait) > c.WaitedUntil
}

// doneAt returns the time by which the consumer had certainly finished with an entry, or forever.
func (c *Consumer) doneAt(e *Entry) int64 {
	c.Load()
	cfg := c.Configs.Latest()
	for _, d := range slices.Backward(c.ByEntry[e]) {
		_, restored := c.Stream.restoredAfter(d.At)
		lastAllowed := cfg.MaxDeliver > 0 && d.Count >= uint64(cfg.MaxDeliver)
		slowAck := d.Acked-d.At >= c.halfShortestAckWait() // Acked is when the server confirmed the response
		switch {
		case restored:
			return forever // a restore undid the ack
		case lastAllowed && slowAck:
			return forever // the consumer may have given up on the message before the ack came
		case cfg.AckPolicy == semantics.AckNone:
			return d.At
		case d.Ack == history.OK && d.Said != history.SaidNak: // the server confirmed an ack or a term
			return d.Acked
		}
	}
	return forever
}

// halfShortestAckWait returns half of the consumer's shortest ack wait.
func (c *Consumer) halfShortestAckWait() int64 {
	least, _ := c.Configs.Latest().AckWaitRange()
	return least / 2
}

// FinalConfigs returns the configuration that the server reported at the end, and the configuration
// that the consumer was last given. ok is false if either is unknown or several versions are
// possible.
func (c *Consumer) FinalConfigs() (has, given *semantics.ConsumerConfig, ok bool) {
	replacedBeforeEnd := func(v version[consumerConfig]) bool { return v.To < c.WaitedUntil }
	possible := without(c.Configs, replacedBeforeEnd)
	if c.State == nil || len(possible) != 1 {
		return nil, nil, false
	}
	has = parseConsumer(c.State.Config)
	given = possible[0].config
	return has, given, has != nil && given != nil
}

// leftUnsettledSince reports whether a test client left a delivery unsettled at or after t.
func (c *Consumer) leftUnsettledSince(t int64) bool {
	return c.lastUnsettledAt > 0 && c.lastUnsettledAt >= t
}

// MayHaveExpired reports whether the server may have been right to delete the consumer, because it had no
// reader for its inactive_threshold.
func (c *Consumer) MayHaveExpired() bool {
	s := c.Stream
	threshold := int64(forever) // the lowest that the consumer ever had
	for _, v := range c.Configs.since(0) {
		threshold = min(threshold, cmp.Or(v.config.InactiveThreshold, forever))
	}
	last := Delivered{Delivery: &history.Delivery{}} // all times are 0 if nothing was delivered
	if n := len(c.Deliveries); n > 0 {
		last = c.Deliveries[n-1]
	}
	for _, e := range s.History.Events {
		if e.Kind == history.ConsumerMissed && e.Name == s.Target+"/"+c.name && c.goneTooSoon(e, last, threshold) {
			return false
		}
	}
	if c.RenewedAt > 0 && c.State != nil {
		return true // its reader recreated it, and no disappearance came too soon
	}
	if c.deletedLate(c.WaitedUntil, threshold) {
		return true
	}
	if threshold < forever && s.unstable.HasClockFault() {
		return true // a node's clock was moved, so its idea of the idle time is unknown
	}
	lastActiveAt := max(c.createdAfter, last.Asked) // its creation, or the last pull that got a message
	return saturatingAdd(lastActiveAt, threshold) <= c.WaitedUntil
}

// goneTooSoon reports whether a reader found the consumer missing before it can have expired. missed is the
// reader's event, and last is the consumer's last delivery.
func (c *Consumer) goneTooSoon(missed history.Event, last Delivered, threshold int64) bool {
	respondedAt := eventTime(missed, keyLastResponse)
	activeUntil := respondedAt
	if cfg := c.Configs.Latest(); cfg.AwaitsAcks() && last.Entry != nil {
		// A pending message keeps the consumer active until the reader is done with it, its ack wait expires, or
		// the stream removes it.
		ackWait, _ := cfg.AckWaitRange()
		pendingUntil := min(eventTime(missed, keyWorkedUntil), respondedAt+ackWait, last.Entry.KeptUntil)
		activeUntil = max(activeUntil, pendingUntil)
	}
	earliestExpiry := saturatingAdd(activeUntil-semantics.ClockSlack, threshold)
	return missed.At < earliestExpiry && !c.Stream.Unstable(span(respondedAt, missed.At)) &&
		!c.deletedLate(missed.At, threshold)
}

// deletedLate reports whether an ephemeral consumer may have expired during a fault, with its
// deletion delayed until the given time. The consumer keeps serving its readers in the meantime.
func (c *Consumer) deletedLate(at, threshold int64) bool {
	return c.ephemeral() && slices.ContainsFunc(c.Stream.unstable.Spans, func(period Span) bool {
		length := period.To - period.From
		// The wait between retries doubles, so the last wait can be about as long as the period itself.
		deletedBy := saturatingAdd(period.To, saturatingAdd(length, deleteRetryDelay))
		return length >= threshold && period.From < at && at < deletedBy
	})
}
