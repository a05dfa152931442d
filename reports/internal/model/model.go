package model

import (
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/sut/base/release"
)

// This file has the entry point, which runs the model's phases over a history, the recording of a test run,
// and collects the violations. A call is one recorded request or publish. An incarnation is one lifetime of a
// stream, and an entry is what the model knows about one of its sequences. The audit is the last phase of a
// run, in which the clients read everything back after the faults. The package comment explains the approach.

// Options describe the parts of the cluster's setup that the history does not show.
type Options struct {
	Version  string // nats-server release, such as "v2.12.4"; "" for the newest
	Unsynced bool   // servers acknowledge writes that a power failure may lose
	Quotas   bool   // account or server limits may prevent a stream from storing a message
	NoLoss   bool   // no fault excuses a loss of data, not even one that destroys all replicas

	SyncInterval time.Duration // interval of periodic syncs; 0 for nats-server's default
	StreamPrefix string        // if set, only streams with this name prefix are checked
}

// A Rule is one guarantee of NATS that the model checks.
type Rule struct {
	Code    string // stable identifier, such as "acked-missing"
	Promise string // the guarantee in one sentence, with its source where there is one
}

// A Violation is one place where a history breaks a rule.
type Violation struct {
	Rule *Rule
	// Text names the object, what was expected and what happened. The object's options and past
	// events follow its name in square brackets. Known bugs are recognized by what the brackets
	// contain (see context.go), and by Facts and Quote.
	Text  string
	Facts []string // IDs for the way in which the rule was broken; see facts.go
	Quote string   // the error that Text cites; "" for none
	At    int64    // latest time among Ops; 0 if there are none
	Ops   []int64  // IDs of the operations that are the evidence
}

// A Report is the result of checking a history.
type Report struct {
	Violations  []Violation
	Examined    map[*Rule]int // how many times each rule was checked
	NotExamined []string      // one sentence for each thing that could not be checked
	// Options maps each stream name to the stream's final options and past events, for example "R3,
	// file, max_msgs; after restart".
	Options map[string]string
	// States lists the kinds of situations that occur in the history. Exploration uses them as a
	// coverage signal.
	States []string
	// DeterminedGets lists the IDs of the STREAM.MSG.GET operations for which the model allows only
	// one response: a published message that nothing can have removed. There is one list for each
	// stream that has such operations. The checker's self-test corrupts these responses and expects
	// a violation.
	DeterminedGets [][]int64
	// Forgeries lists changes to the history that each break a rule, for the checker's other self-tests.
	Forgeries []Forgery
}

// Rules returns all rules, the most severe first.
func Rules() []*Rule {
	return slices.Concat(streamRules(), consumerRules(), copyRules(), batchRules(), counterRules(), scheduleRules(),
		coreRules())
}

// model holds one history and everything that is inferred from it.
type model struct {
	Options
	h                  *history.History
	report             Report
	calls              []*call   // in order of invocation
	streams            []*stream // all incarnations; those of one stream name are in chronological order
	publishesByPayload map[string][]*call
	batches            []*batch
	listeners          []*advisoryListener
	connEvents         map[string][]history.Conn // by client
	faults             semantics.Instability
	unstablePeriods    semantics.Spans // merged; see stability.go
	outages            []outage
	fakeSyncSince      int64 // when a disk may first have ignored syncs; forever if none did
	clockFaultSpan     Span  // starts at the first clock fault and never ends; never if there was none
	auditStart         int64 // forever if the history has no audit
}

// Check checks the operations of h that have a [history.Wire] against all rules. The order of its
// steps matters: each phase reads what the earlier phases have inferred.
func Check(h *history.History, o Options) Report {
	m := &model{Options: o, h: h, publishesByPayload: map[string][]*call{}, report: Report{Examined: map[*Rule]int{}}}
	m.connEvents = map[string][]history.Conn{}
	for _, x := range h.Conns {
		m.connEvents[x.Client] = append(m.connEvents[x.Client], x)
	}
	// Decode the calls, and assign them to stream incarnations.
	m.decodeCalls()
	m.findUnstablePeriods()
	m.findOutages()
	for _, c := range m.calls {
		m.findEffect(c)
	}
	m.markSpecialPublishes()
	m.findBatches()
	m.findStreams()

	// Collect the messages that clients observed, and build the entries from them.
	m.forEachStream((*stream).findReads)
	m.findConsumers()
	m.findAdvisories()
	m.observeRepublished()
	m.forEachStream((*stream).observeBatches)

	m.forEachStream((*stream).findEntries)

	// Work out when each entry may and must have been removed. findRemovals comes last, because
	// what a limit evicts depends on all other removals.
	m.forEachStream((*stream).noteRetentionRemovals)
	m.forEachStream((*stream).noteScheduleRemovals)
	m.forEachStream((*stream).noteCopyRemovals)
	m.forEachStream((*stream).findRemovals)

	// Check the rules.
	m.forEachStream((*stream).checkReads)
	m.forEachStream((*stream).checkReplicas)
	m.forEachStream((*stream).checkStates)
	m.forEachStream((*stream).checkDeleteMarkers)
	m.forEachStream((*stream).checkPublishes)
	m.forEachStream((*stream).checkAdminCalls)
	m.forEachStream((*stream).checkLiveness)
	m.checkStreamLists()
	m.forEachStream((*stream).checkConsumers)
	m.forEachStream((*stream).checkCopies)
	m.forEachStream((*stream).checkBatchRefusals)
	m.forEachStream((*stream).checkFastBatches)
	m.forEachStream((*stream).checkCounters)
	m.forEachStream((*stream).checkSourcedCounters)
	m.forEachStream((*stream).checkSchedules)
	m.checkCore()
	m.forEachStream((*stream).reportForgeries)
	m.report.Options = map[string]string{}
	m.forEachStream(func(s *stream) { m.report.Options[s.name] = s.describe(forever) })
	m.report.States = m.coverageStates()
	m.reportUnchecked()
	return m.report
}

// reportUnchecked adds a note to the report for each part of the history that the stream rules
// could not check.
func (m *model) reportUnchecked() {
	for text, applies := range map[string]bool{
		"The record has no audit, so the final state is unknown.": m.auditStart == forever,
		"A stream may have begun anew: after a restore, a deletion without an answer, or the loss of its memory. " +
			"Of its past, only what a sync or a snapshot had saved was demanded.": slices.ContainsFunc(m.streams,
			func(s *stream) bool { return s.mayHaveUnknownPast }),
		"The counts in the answers to purges, and the usage of accounts.": slices.ContainsFunc(m.calls,
			func(c *call) bool { return c.api == apiPurge || c.api == apiAccount }),
		"The replicas in the JetStream domain of a leaf.": slices.ContainsFunc(m.streams, (*stream).reportedInLeaf),
	} {
		if applies {
			m.report.NotExamined = append(m.report.NotExamined, text)
		}
	}
	slices.Sort(m.report.NotExamined)
}

// versionAtLeast reports whether the servers run the given release or a later one.
func (m *model) versionAtLeast(first string) bool {
	return !release.Before(m.Version, first)
}

// forEachStream runs step on every incarnation.
func (m *model) forEachStream(step func(*stream)) {
	for _, s := range m.streams {
		step(s)
	}
}

// noStream is the stream name of the checks of core NATS. They are in scope only if there is no
// [Options.StreamPrefix].
const noStream = ""

// inScope reports whether results for the named stream belong in the report.
func (m *model) inScope(streamName string) bool { return strings.HasPrefix(streamName, m.StreamPrefix) }

// countCheck records that rule r was checked once for the stream.
func (s *stream) countCheck(r *Rule) {
	if s.inScope(s.name) {
		s.report.Examined[r]++
	}
}

// require is [model.requireForStream] for the stream.
func (s *stream) require(r ruleOrWay, holds bool, evidence []*history.Op, format string, args ...any) bool {
	return s.requireForStream(s.name, r, holds, evidence, format, args...)
}

// require is [model.requireForStream] for the consumer's stream.
func (c *consumer) require(r ruleOrWay, holds bool, evidence []*history.Op, format string, args ...any) bool {
	return c.stream.require(r, holds, evidence, format, args...)
}

// require is [model.requireForStream] for core NATS.
func (c *coreTraffic) require(r ruleOrWay, holds bool, evidence []*history.Op, format string, args ...any) bool {
	return c.requireForStream(noStream, r, holds, evidence, format, args...)
}

// requireForStream counts one check of a rule for the named stream, and reports a violation if holds is
// false. It returns holds.
//
// Streams and consumers among args are formatted as they were at the time of the violation, so that
// later configuration updates and faults do not appear in the text.
func (m *model) requireForStream(streamName string, checked ruleOrWay, holds bool, evidence []*history.Op,
	format string, args ...any,
) bool {
	if !m.inScope(streamName) {
		return holds
	}
	r, wayID := checked.split()
	m.report.Examined[r]++
	if holds {
		return true
	}
	v := Violation{Rule: r}
	v.noteFacts(wayID, args)
	for _, op := range evidence {
		v.Ops = append(v.Ops, op.ID)
		v.At = max(v.At, op.Invoke, op.Complete)
	}
	for i, arg := range args {
		if object, ok := arg.(interface{ title(at int64) string }); ok && v.At > 0 {
			args[i] = object.title(v.At)
		}
	}
	v.Text = text.Sprintf(format, args...)
	m.report.Violations = append(m.report.Violations, v)
	return false
}
