package conduct

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"sort"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file finds messages that a stream stored and the application skipped, although it had to process them. The user
// states that duty as a rule: each message on the subjects Each (a cause) leads to a message on LeadsTo (its effect). A
// worker is an instance (replica) of the application that turns causes into effects. The input is a list of records
// (type traffic), one for each publish, delivery, ack or request that a proxy saw.
//
// For example, a worker receives #1 to #20 and is killed. It restarts with a new consumer whose deliver policy is
// "new", and receives #45 and later. No delivery shows #21 to #44, so the check starts from the stored messages.
//
// A correct application also leaves stored messages undelivered. A message is therefore skipped only if:
//
//   - a consumer or subscription of a worker selected its subject when it was stored,
//   - a worker has moved past it, and
//   - no consumer that is still in use will deliver it.
//
// The skip is proven only if the read-back, the final read of the stream, also rules out the stream and the server as
// the reason.

// ReadBack returns a stream of the application with its entries, or nil if the stream was not read back.
type ReadBack func(stream string) *ledger.Stream

// selection combines the workers' consumers that have the same stream and filters, because such consumers replace
// each other. A selection without a stream stands for core subscriptions.
type selection struct {
	stream         string
	filters        []string
	first          *traffic   // the earliest record of any of the consumers
	newHighs       []*traffic // the deliveries whose sequence is higher than all earlier ones
	nothingPending []*traffic // the consumer infos that showed no pending message

	latestAtStart map[string]uint64 // each subject's last sequence before the first record; loaded on first use
}

// position is how far one consumer has read.
type position struct {
	ofWorker            bool
	first, last         *traffic // the application's first and last records of the consumer
	firstSeq, latestSeq uint64   // delivered sequences, ignoring redeliveries; 0 for none
}

// skip is a stored cause that the workers moved past without finishing it.
//
// For example, a worker receives #20 at 10s and is killed, #21 is stored at 12s, and a new consumer delivers #45 at
// 30s. For #21, lastReadAt is 10s, lostFrom is 12s, and movedPast is the delivery of #45.
type skip struct {
	message     *traffic // its publish, its delivery, or its record in the read-back
	lastReadAt  int64    // when the workers received the preceding message
	lostFrom    int64    // the earliest time at which the workers can have lost the message
	movedPast   *traffic // the record that shows a worker past the message
	whyUnproven string   // why the skip is not proven; "" if it is

	notRedelivered bool // a worker ended while it held the message, and the same consumer went on without it
}

// skipFinder knows how far the application has read the streams of one rule's causes.
type skipFinder struct {
	*Run
	workers      map[string]bool // by instance name
	causeStreams map[string]bool // the streams that delivered a cause to a worker
	selections   orderedMap[string, selection]
	positions    orderedMap[consumer, position]
	active       []consumer         // the consumers that the application still used at the end
	deletions    map[consumer]spans // when each consumer was deleted

	readBack ReadBack
	streams  map[string]*finalStream
}

// finalStream is what the read-back found of a stream.
type finalStream struct {
	entries   map[uint64]*ledger.Entry
	consumers map[string]history.ConsumerState
	interest  bool // its retention policy is "interest"
}

func (e *ruleCheck) newSkipFinder(readBack ReadBack) *skipFinder {
	f := &skipFinder{Run: e.Run, workers: e.workers(), deletions: e.consumerDeletions(), readBack: readBack,
		streams: map[string]*finalStream{}, causeStreams: map[string]bool{}}
	states := map[consumer]*history.State{} // at the time of each record, since filters can change
	for _, x := range e.records(history.AppConsumer, history.AppDeliver, history.AppAck, history.AppRequest) {
		c := consumerOf(x)
		switch {
		case x.Instance == "": // not from the application, as in the read-back
		case x.Consumer != "":
			states[c] = cmp.Or(x.State, states[c], e.consumers[c])
			f.notePosition(x)
			if x.Kind == history.AppDeliver && f.workers[x.Instance] && history.Matches(e.rule.Each, x.Subject) {
				f.causeStreams[x.Stream] = true
			}
			if states[c] != nil {
				f.noteSelection(x, states[c].Subjects)
			}
		case x.Kind == history.AppDeliver && x.Filter != "": // a core subscription
			f.noteSelection(x, []string{x.Filter})
		}
	}
	for c, p := range f.positions.all {
		// A consumer is in use if it is durable and its process still runs, or if it was used recently.
		// A process is one execution of an instance, and its endedBy is "" if it ran until the end.
		awaitsItsTurn := states[c] != nil && states[c].Durable && f.processOf(p.last).endedBy == ""
		usedRecently := !f.hadGracePeriod(p.last.At, f.end) // no fault-free grace period has passed since
		if awaitsItsTurn || usedRecently {
			f.active = append(f.active, c)
		}
	}
	return f
}

// workers returns the instances that receive causes and publish effects. Other readers of the causes, such as a
// dashboard, may skip what they like. If no instance does both, the work has several stages. The workers are then
// the readers that publish on other subjects, or else all readers.
func (e *ruleCheck) workers() map[string]bool {
	readers := map[string]bool{}
	workers := map[string]bool{}
	for _, x := range e.records(history.AppDeliver) {
		if history.Matches(e.rule.Each, x.Subject) {
			readers[x.Instance] = true
		}
	}
	publishers := map[string]bool{}
	for _, x := range e.records(history.AppPublish) {
		if !readers[x.Instance] {
			continue
		}
		if history.Matches(e.rule.LeadsTo, x.Subject) {
			workers[x.Instance] = true
		}
		if !history.Matches(e.rule.Each, x.Subject) {
			publishers[x.Instance] = true
		}
	}
	switch {
	case len(workers) > 0:
		return workers
	case len(publishers) > 0:
		return publishers
	}
	return readers
}

// consumerDeletions returns when consumers were deleted. It includes the deletions that the application requested, and
// those inferred from the application finding a new consumer under an old name.
func (r *Run) consumerDeletions() map[consumer]spans {
	deletions := map[consumer]spans{}
	for _, x := range r.records(history.AppChange) {
		if change := x.Change; change != nil && change.Kind == history.ChangeDeleted {
			c := consumer{change.Stream, change.Consumer}
			deletions[c] = append(deletions[c], between(change.From, change.To))
		}
	}
	for c, times := range deletions {
		deletions[c] = times.Merged()
	}
	return deletions
}

func (f *skipFinder) notePosition(x *traffic) {
	p := f.positions.getOrCreate(consumerOf(x))
	p.first = cmp.Or(p.first, x)
	p.last = x
	p.ofWorker = p.ofWorker || f.workers[x.Instance]
	if x.Kind == history.AppDeliver && x.Count <= 1 { // not a redelivery
		p.firstSeq = cmp.Or(p.firstSeq, x.Seq)
		p.latestSeq = x.Seq
	}
}

func (f *skipFinder) noteSelection(x *traffic, filters []string) {
	if !f.workers[x.Instance] {
		return
	}
	s := f.selections.getOrCreate(x.Stream + " " + strings.Join(filters, " "))
	if s.first == nil {
		*s = selection{stream: x.Stream, filters: filters, first: x}
	}
	switch {
	case x.Kind == history.AppConsumer && x.State != nil && x.State.Pending == 0:
		s.nothingPending = append(s.nothingPending, x)
	case x.Kind == history.AppDeliver && (len(s.newHighs) == 0 || x.Seq > s.newHighs[len(s.newHighs)-1].Seq):
		s.newHighs = append(s.newHighs, x)
	}
}

// find returns how the workers skipped a cause that had no effect, or nil if they did not. c holds the
// records of that cause.
func (f *skipFinder) find(c *chain) *skip {
	if slices.ContainsFunc(c.acklessDeliveries, f.mayBeForWork) {
		return nil // without acks, nothing shows whether the worker lost the cause or ignored it
	}
	var droppedAt int64 // when the last worker that held the cause ended
	// refused is set if a worker sent a nak, let the ack wait pass or exited by itself, as for a poison message.
	refused := false
	messages := slices.Clip(c.stored) // the stored copies of the cause, and below the deliveries that a worker dropped
	for _, d := range c.deliveries {
		if !f.workers[d.Instance] {
			continue
		}
		process := f.processOf(d.traffic)
		// d.answer is the worker's ack, nak or term, or nil. An ack or a term settles the delivery.
		redeliveredUnsettled := d.redelivery != nil && !d.settled()
		if redeliveredUnsettled && (d.answer != nil || process == f.processOf(d.redelivery.traffic)) {
			refused = true // with a nak, or by letting the ack wait pass
			continue
		}
		if d.answer != nil || process.endedBy == "" {
			return nil // the worker decided about the cause, or still holds it
		}
		refused = refused || process.endedBy == history.ByApplication
		droppedAt = max(droppedAt, process.end)
		messages = append(messages, d.traffic)
	}
	var found *skip
	for _, m := range messages { // a cause can be stored twice, or in a stream and its mirror
		s := f.findMovePast(m, droppedAt)
		if s == nil {
			continue
		}
		if !f.hadGracePeriod(s.movedPast.At, f.end) || f.isPending(s) {
			return nil // this copy may still be processed
		}
		s.whyUnproven = f.whyUnproven(s)
		s.notRedelivered = droppedAt > 0 && !f.wasReplaced(s)
		if s.notRedelivered && refused && s.whyUnproven == "" {
			s.whyUnproven = "The workers may have given it up on purpose."
		}
		if found == nil || found.whyUnproven != "" && s.whyUnproven == "" { // prefer a proven skip
			found = s
		}
	}
	return found
}

// mayBeForWork reports whether x, a delivery that needs no ack, may be how a worker receives its
// causes. That is ruled out if the workers also read the subject more reliably: with a consumer instead
// of core NATS, or with acks. Then x is taken to feed a counter or a view, and must not hide a skip by
// the consumer that does the work.
func (f *skipFinder) mayBeForWork(x *traffic) bool {
	if !f.workers[x.Instance] {
		return false
	}
	for c, p := range f.positions.all {
		state := f.consumers[c]
		if !p.ofWorker || state == nil || !matchesAny(state.Subjects, x.Subject) || !f.causeStreams[c.stream] {
			continue
		}
		// This consumer is more reliable if x came over core NATS, or if the consumer uses acks.
		if x.Stream == "" || state.AckWait > 0 {
			return false
		}
	}
	return true
}

// findMovePast finds the first record after notBefore that shows a worker past the stored message m. It
// returns nil if there is none, or if no worker had to receive m.
func (f *skipFinder) findMovePast(m *traffic, notBefore int64) *skip {
	s := &skip{message: m, lostFrom: max(f.storedAt(m), notBefore)}
	var subscription *selection
	hasConsumer, selected := false, false
	for _, sel := range f.selections.all {
		switch {
		case !matchesAny(sel.filters, m.Subject):
		case sel.stream == "":
			subscription = cmp.Or(subscription, sel)
		case sel.stream == m.Stream:
			hasConsumer = true
			s.advance(sel)
			// The workers had to receive m if the selection already existed, or began with a backlog that included m.
			selected = selected || sel.first.At < s.lostFrom || f.wasInBacklog(sel, s)
		}
	}
	if !hasConsumer && subscription != nil && subscription.first.At < s.lostFrom {
		s.movedPast = &traffic{At: s.lostFrom, Instance: subscription.first.Instance} // a subscription has no backlog
		return s
	}
	if !selected || s.movedPast == nil {
		return nil
	}
	s.lostFrom = max(s.lostFrom, s.lastReadAt)
	return s
}

// wasInBacklog reports whether a selection had to deliver a message that was stored before the selection started.
//
// A consumer with the deliver policy "last_per_subject", such as a KV watcher, leaves out the messages that were
// already replaced on their subject. The history lacks the policy, so it is assumed for a bucket, and for a consumer
// that went past the message by itself.
func (f *skipFinder) wasInBacklog(sel *selection, s *skip) bool {
	m := s.message
	if len(sel.newHighs) == 0 || sel.newHighs[0].Seq >= m.Seq {
		return false
	}
	if !isBucketSubject(m) && s.movedPast != nil && f.wasReplaced(s) {
		return true
	}
	if sel.latestAtStart == nil {
		sel.latestAtStart = map[string]uint64{}
		for _, x := range f.records(history.AppPublish, history.AppDriven, history.AppStored) {
			if x.Stream == sel.stream && f.storedAt(x) <= sel.first.At {
				sel.latestAtStart[x.Subject] = max(sel.latestAtStart[x.Subject], x.Seq)
			}
		}
	}
	return sel.latestAtStart[m.Subject] <= m.Seq
}

// advance sets s.movedPast to the selection's first record past the message, unless an earlier record
// is already known.
//
// A selection is past the message once it delivers a higher sequence, or reports that nothing is pending. Such a
// record counts only if it is later than both s.lostFrom and the last delivery up to the message.
func (s *skip) advance(sel *selection) {
	next := sort.Search(len(sel.newHighs), func(i int) bool { return sel.newHighs[i].Seq > s.message.Seq })
	lastRead := min(sel.first.At, s.lostFrom)
	if next > 0 {
		lastRead = sel.newHighs[next-1].At
	}
	from := max(s.lostFrom, lastRead) + 1
	for _, records := range [][]*traffic{sel.newHighs[next:], sel.nothingPending} {
		i := sort.Search(len(records), func(i int) bool { return records[i].At >= from })
		if i < len(records) && (s.movedPast == nil || records[i].At < s.movedPast.At) {
			s.movedPast = records[i]
			s.lastReadAt = lastRead
		}
	}
}

// storedAt returns the earliest time at which a message may have been stored, or 0 if that is unknown.
func (f *skipFinder) storedAt(m *traffic) int64 {
	if m.Kind != history.AppStored { // AppStored is a record from the read-back, so its time is too late
		return m.At
	}
	if stream := f.finalStreamOf(m.Stream); stream != nil && stream.entries[m.Seq] != nil {
		return stream.entries[m.Seq].Stored.From
	}
	return 0
}

// isPending reports whether a consumer that is still in use may yet deliver the message. Later deliveries do not
// rule that out: a delivery that was lost on its way is redelivered only after the ack wait.
func (f *skipFinder) isPending(s *skip) bool {
	m := s.message
	stream := f.finalStreamOf(s.message.Stream)
	for _, c := range append(slices.Clip(f.active), consumerOf(s.movedPast)) {
		p := f.positions.byKey[c]
		state := f.consumers[c]
		if c.stream != m.Stream || state == nil || !matchesAny(state.Subjects, m.Subject) {
			continue
		}
		notReached := 0 < p.latestSeq && p.latestSeq < m.Seq
		usedSince := p.last.At > s.movedPast.At
		if notReached && usedSince && !f.wasDeleted(c, s) {
			return true // it has a backlog
		}
		if stream == nil || !p.ofWorker {
			continue
		}
		if final, exists := stream.consumers[c.name]; exists {
			if final.AckFloor < m.Seq && (final.Pending > 0 || final.AckPending > 0) {
				return true
			}
			continue
		}
		// The consumer ended with the application, so only the time tells whether a redelivery was still to come.
		sentIt := 0 < p.firstSeq && p.firstSeq <= m.Seq
		if sentIt && state.AckWait > 0 && !f.hadGracePeriod(s.movedPast.At+state.AckWait, f.end) {
			return true
		}
	}
	return false
}

// wasDeleted reports whether a consumer was deleted during the gap in which the workers skipped a message.
// The gap is widened by slowAckThreshold, the margin for calls and messages in flight.
func (f *skipFinder) wasDeleted(c consumer, s *skip) bool {
	return f.deletions[c].Overlap(between(s.lastReadAt-slowAckThreshold, s.movedPast.At+slowAckThreshold))
}

// wasReplaced reports whether the consumer that is past the message was created after the workers' earlier consumer.
func (f *skipFinder) wasReplaced(s *skip) bool {
	c := consumerOf(s.movedPast)
	p := f.positions.byKey[c]
	return p != nil && (p.first.At > s.lastReadAt || f.wasDeleted(c, s))
}

// whyUnproven returns why the application may not be to blame for a skip, or "".
//
// The stream must have held the message when the workers moved past it: either it still has the message, or it had
// a reason to remove it only later.
func (f *skipFinder) whyUnproven(s *skip) string {
	name := s.message.Stream
	stream := f.finalStreamOf(name)
	if stream == nil || f.truncated { // no read-back, or the recorded traffic is incomplete
		return "Whether it will still be delivered is unknown."
	}
	// An interest stream removes a message when no consumer wants it, which is a result of the skip.
	// Before KeptUntil, only consumers can have removed the message.
	entry := stream.entries[s.message.Seq]
	removedLater := entry != nil && entry.KeptUntil > s.movedPast.At &&
		(stream.interest || entry.KeptUntil < semantics.Forever)
	if !removedLater && (entry == nil || !entry.InReadBack) {
		return name + " may have removed or lost it before then."
	}
	if final, exists := stream.consumers[s.movedPast.Consumer]; exists && !f.wasReplaced(s) && redeliversAll(final) {
		return "The server should have redelivered it."
	}
	return ""
}

// redeliversAll reports whether a consumer must redeliver each message until that very message is acknowledged.
func redeliversAll(c history.ConsumerState) bool {
	var config semantics.ConsumerConfig
	return json.Unmarshal([]byte(c.Config), &config) == nil && config.AckPolicy == "explicit" && config.MaxDeliver <= 0
}

// finalStreamOf loads a stream on first use, because most runs skip nothing. It returns nil without a read-back.
func (f *skipFinder) finalStreamOf(name string) *finalStream {
	if stream, loaded := f.streams[name]; loaded {
		return stream
	}
	var stream *finalStream
	if s := f.readBack(name); s != nil {
		stream = &finalStream{entries: map[uint64]*ledger.Entry{}, consumers: map[string]history.ConsumerState{},
			interest: s.Configs.Latest().Retention == semantics.Interest}
		for _, entry := range s.Entries {
			stream.entries[entry.Seq] = entry
		}
		for _, c := range s.Final.Consumers {
			stream.consumers[c.Name] = c
		}
	}
	f.streams[name] = stream
	return stream
}

// faultBehind returns the fault that most likely caused a skip, among the faults on a worker or a server during the
// gap. A fault that ended a worker comes first. Otherwise it is the fault that began closest to the workers' last
// delivery, because a fault under which they went on reading did them no harm.
func (f *skipFinder) faultBehind(s *skip) (fault history.FaultRun, found bool) {
	// A fault counts from fault.Decided, the time at which the harness began to inject it.
	gap := between(s.lostFrom-slowAckThreshold, s.movedPast.At+slowAckThreshold)
	gapStart := cmp.Or(s.lastReadAt, s.lostFrom)
	faults := slices.DeleteFunc(slices.Clone(history.Faults(f.history)), func(fault history.FaultRun) bool {
		relevant := f.workerOf(fault) != "" || f.affects(fault, s.movedPast.Instance)
		return !relevant || !gap.Overlaps(between(fault.Decided, fault.Until()))
	})
	if slices.ContainsFunc(faults, f.endedWorker) {
		faults = slices.DeleteFunc(faults, func(fault history.FaultRun) bool { return !f.endedWorker(fault) })
	}
	if len(faults) == 0 {
		return fault, false
	}
	distance := func(fault history.FaultRun) int64 { return max(fault.Decided-gapStart, gapStart-fault.Decided) }
	return slices.MinFunc(faults, func(a, b history.FaultRun) int { return cmp.Compare(distance(a), distance(b)) }), true
}

// workerOf returns the first worker that a fault was injected into, or "".
func (f *skipFinder) workerOf(fault history.FaultRun) string {
	for _, node := range fault.Nodes {
		if f.workers[node] {
			return node
		}
	}
	return ""
}

func (f *skipFinder) endedWorker(fault history.FaultRun) bool {
	worker := f.workerOf(fault)
	return worker != "" && slices.ContainsFunc(f.processes[worker], func(l *process) bool {
		return l.endedBy == history.ByHarness && f.processEndedAt(l, worker) == fault.Decided
	})
}

// evidence describes a skip. It carries the time of the fault behind the skip, so that reports name this fault even if
// the message was stored long before it.
func (f *skipFinder) evidence(s *skip, name string) Evidence {
	m := s.message
	place := placeOf(m).withTime(s.lostFrom)
	place.Instance = s.movedPast.Instance
	if fault, found := f.faultBehind(s); found {
		place.At = fault.Decided
		place.Instance = cmp.Or(f.workerOf(fault), place.Instance)
	}
	how := fmt.Sprintf("The consumer %s of %s had moved past it at %s.", consumerOf(s.movedPast), s.movedPast.Instance,
		seconds(s.movedPast.At))
	if s.movedPast.Consumer == "" {
		how = s.movedPast.Instance + " reads that subject with core NATS, which does not redeliver."
	}
	if s.notRedelivered {
		how += " A worker had ended while it held the message, and no redelivery came; see max_deliver and ack_policy."
	}
	text := fmt.Sprintf("%s stored %s as #%d, and no worker finished it. %s %s", m.Stream, name, m.Seq, how, s.whyUnproven)
	return Evidence{Place: place, Text: strings.TrimSpace(text)}
}
