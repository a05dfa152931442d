// Package model is an executable model of JetStream and of core NATS, written from the
// documentation and the ADRs. It says which answers and final states a history may have.
//
//	wire ──> calls ──> streams and consumers: lives, configurations
//	                   └──> entries: stored when, removed when ──> rules ──> violations
//
// Clients see neither the moment at which a request takes effect, nor every outcome. So each fact
// has a [Span] of time, and a rule demands only what holds in every execution that fits the record.
package model

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// Options say what the record cannot.
type Options struct {
	Version  string // of nats-server, such as "v2.12.4"; "" for the newest
	Unsynced bool   // servers acknowledge writes that a power failure may lose
	Quotas   bool   // limits of the account or the servers may keep a stream from storing

	SyncInterval time.Duration // of periodic syncs; 0 for the default of nats-server
	StreamPrefix string        // of the only streams to judge; "" judges everything
}

// Rule is one promise of NATS.
type Rule struct {
	Code    string // stable: "acked-missing"
	Promise string // one sentence, after the document that makes it
}

// Violation is one place where a history breaks a rule.
type Violation struct {
	Rule *Rule
	// Text is one sentence: the object, what was promised, and what happened. The object's options
	// follow its name in square brackets.
	Text string
	At   int64
	Ops  []int64
}

// Report is what the model says about a history.
type Report struct {
	Violations  []Violation
	Examined    map[*Rule]int // how often each rule could have been broken
	NotExamined []string      // sentences
	// Options has those of each stream at its end, by its name: "R3, file, max_msgs; after restart".
	Options map[string]string
	// States are the kinds of situations that the record has, for the guidance of a search.
	States []string
	// Firm are the ids of the STREAM.MSG.GET operations whose answer is the only one that the model
	// allows: a published message that nothing can have removed. Each stream that has any has a list.
	Firm [][]int64
}

// Rules lists all rules, the gravest first.
func Rules() []*Rule {
	return slices.Concat(streamRules(), consumerRules(), copyRules(), batchRules(), counterRules(), scheduleRules(),
		coreRules())
}

// model is one history with all that follows from it.
type model struct {
	Options
	h         *history.History
	report    Report
	calls     []*call            // in the order of their invocation
	streams   []*stream          // every life of every stream; those of one name are in order
	published map[string][]*call // by payload
	batches   []*batch
	faults    semantics.Trouble
	trouble   semantics.Spans // of faults and elections
	outages   []outage
	lies      int64  // from when on a disk may have ignored syncs; forever for never
	clocks    Span   // from the first wrong clock on; never for none
	audit     int64  // when it began; forever for none
	current   string // the stream that a step is at; "" for none
}

// Check judges the operations of a history that have a [history.Wire].
func Check(h *history.History, o Options) Report {
	m := &model{Options: o, h: h, published: map[string][]*call{}, report: Report{Examined: map[*Rule]int{}}}
	m.decode()
	m.findTrouble()
	m.findOutages()
	for _, c := range m.calls {
		m.findEffect(c)
	}
	m.markInterpreted()
	m.findBatches()
	m.findStreams()

	// What clients saw of the messages.
	m.each((*stream).findReads)
	m.findConsumers()
	m.seeRepublished()
	m.each((*stream).seeBatches)

	m.each((*stream).findEntries)

	// What may remove messages. The limits come last: they depend on all other removals.
	m.each((*stream).consume)
	m.each((*stream).mayBeScheduled)
	m.each((*stream).mayBeCopied)
	m.each((*stream).findRemovals)

	// The rules.
	m.each((*stream).judgeReads)
	m.each((*stream).judgeReplicas)
	m.each((*stream).judgeStates)
	m.each((*stream).judgeMarkers)
	m.each((*stream).judgePublishes)
	m.each((*stream).judgeAdministration)
	m.each((*stream).judgeLiveness)
	m.judgeNames()
	m.each((*stream).judgeConsumers)
	m.each((*stream).judgeCopies)
	m.each((*stream).judgeFastBatches)
	m.each((*stream).judgeCounters)
	m.each((*stream).judgeSum)
	m.each((*stream).judgeSchedules)
	m.judgeCore()
	m.report.Options = map[string]string{}
	m.each(func(s *stream) { m.report.Options[s.name] = s.brackets(forever) })
	m.report.States = m.states()
	m.nameGaps()
	return m.report
}

// nameGaps says what the rules of streams have left out.
func (m *model) nameGaps() {
	for text, applies := range map[string]bool{
		"The record has no audit, so the final state is unknown.": m.audit == forever,
		"A stream may have begun anew: after a restore, a deletion without an answer, or the loss of its memory. " +
			"Of its past, only what a sync or a snapshot had saved was demanded.": slices.ContainsFunc(m.streams,
			func(s *stream) bool { return s.inherits }),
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

// each takes one step for all streams.
func (m *model) each(step func(*stream)) {
	for _, s := range m.streams {
		m.current = s.name
		step(s)
	}
	m.current = ""
}

func (m *model) selected() bool { return strings.HasPrefix(m.current, m.StreamPrefix) }

// examine counts that a rule could have been broken.
func (m *model) examine(r *Rule) {
	if m.selected() {
		m.report.Examined[r]++
	}
}

// demand counts that a rule was examined, and adds a violation unless it holds. It returns holds.
func (m *model) demand(r *Rule, holds bool, ops []*history.Op, format string, args ...any) bool {
	m.examine(r)
	if holds || !m.selected() {
		return holds
	}
	v := Violation{Rule: r}
	for _, op := range ops {
		v.Ops, v.At = append(v.Ops, op.ID), max(v.At, op.Invoke, op.Complete)
	}
	for i, arg := range args {
		if object, ok := arg.(interface{ title(at int64) string }); ok && v.At > 0 {
			args[i] = object.title(v.At)
		}
	}
	v.Text = fmt.Sprintf(format, args...)
	m.report.Violations = append(m.report.Violations, v)
	return false
}
