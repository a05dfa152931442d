package ledger

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file builds a [Consumer] from a recorded test run: the configurations that it may have had over time, and its
// deliveries. The rules in mustdeliver.go and deliveries.go are checked against them.
//
// Clients cannot see when a change takes effect, so the timeline may have several configurations for one moment. For
// example, during an update from 5s to 6s, the old and the new filter are both possible. A timeline that ruled out
// either would turn correct deliveries into violations.
//
// Test clients are the harness's clients, and the application is the user's program under test. A reader is any client
// of a consumer. An [Entry] is a message that the stream may have stored, and the read-back is what the stream held at
// the end of the run. Times are nanoseconds on the history's clock.
//
// Configs.replace(span, config) puts a configuration on the timeline that took effect at some moment of the span. A nil
// configuration means that the consumer did not exist.

// Consumer is one consumer of a [Stream].
type Consumer struct {
	Stream          *Stream
	name            string
	OnlyTestReaders bool // only test clients read from the consumer
	ReadByCopy      bool // a mirror or source reads from the consumer, and the history lacks its acks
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
	lastArrivalAt                 int64               // the latest of arrivals; 0 for none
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
	readOnlyByTestClients := s.Read
	readByCopy := s.isCopiedThrough(name)
	c := &Consumer{
		Stream:          s,
		name:            name,
		OnlyTestReaders: slices.Contains(readOnlyByTestClients, name) && !readByCopy,
		ReadByCopy:      readByCopy,
		State:           stateOf(s.Final, name),
		WaitedUntil:     s.Final.At,
		responses:       map[*Entry]response{},
	}
	s.Consumers[name] = c
	// If the consumer did not exist at first, the empty Config parses to nil.
	first := cmp.Or(stateOf(s.initialDescription(), name), &history.ConsumerState{})
	c.Configs.replace(Span{}, parseConsumer(first.Config))
	for _, change := range mergeChanges(s.changes, s.withoutRedeclarations(s.consumerChanges[name])) {
		c.applyChange(change)
	}
	if c.State != nil && !c.Configs.Ever(wholeRun, AnyConfig) { // an unrecorded client has created it
		c.Configs.replace(wholeRun, cmp.Or(parseConsumer(c.State.Config), &consumerConfig{}))
	}
	c.findRenewals()
	return c
}

// applyChange applies a change of the consumer, or a deletion or restore of its stream, to the timeline.
func (c *Consumer) applyChange(change history.Change) {
	s := c.Stream
	effect := s.effectSpan(change)
	ofStream := change.Consumer == ""
	switch {
	case change.Consumer == c.name, ofStream && change.Kind == history.ChangeDeleted:
		if change.Kind == history.ChangeCreated {
			if s.App && s.tookEffectPromptly(change) { // the application may use the consumer once it has the reply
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
// When a server reports a new creation time for a consumer, the recording of the application's traffic infers that the
// consumer was deleted and created again. It records that as a deletion and an update with identical times. But a
// server also reports a new time for a consumer that was merely declared again before a restart. So the inferred
// deletion is dropped if the consumer cannot have vanished by itself. A deletion by a client is recorded as a separate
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

// halfShortestAckWait returns half of the consumer's shortest ack wait. doneAt trusts only an ack that was confirmed
// within this time to have arrived before the ack wait expired.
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
