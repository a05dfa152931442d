package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file implements the rule that a request has failed if it gets no answer while no fault is active. The other
// checkers must allow a request that timed out to have any outcome, so they cannot see a server that hangs.
//
// The rule covers four kinds of request:
//
//   - requests in wire form, from scripts and the JetStream workload; answerdue.go says which of them need an answer;
//   - the operations of the other workloads;
//   - the pulls of those workloads;
//   - the pings by which a client watches its connection.
//
// A timeout does not tell a dropped request from a slow answer, and some clients wait for less than a second. So a
// client's consecutive timeouts are joined into one silence, which fails the claim if it lasts long enough.

// Answered checks that the cluster answers its clients while no fault is active. An error is an answer too. It suits
// only scenarios that record everything that disturbs the cluster as a fault, an operator action or a node event.
type Answered struct {
	// EachRequest makes a single timeout of a request in wire form or of a ping a failure. Otherwise a silence must
	// last for [semantics.ClientPatience], as it always must for the other workloads.
	EachRequest bool `json:"each_request,omitempty"`
	// WarmUpSeconds is how long after it has first converged the cluster may still drop a request.
	WarmUpSeconds float64 `json:"warm_up_seconds,omitempty"`
	// Mappings means that the servers map subjects, so that a publish may never reach the stream that has its subject.
	Mappings bool `json:"mappings,omitempty"`
	// Slowed is a time in which the nodes are slowed down on purpose, although the history shows no fault.
	Slowed SlowedPhase `json:"slowed,omitzero"`
}

// A SlowedPhase begins at a mark. Like a fault, it is followed by a recovery.
type SlowedPhase struct {
	Mark    string  `json:"mark"`
	Seconds float64 `json:"seconds"`
}

const promiseAnswer = "NATS (JetStream API reference): a server answers each request, if only with an error, and " +
	"ends each pull that has an expiry or no_wait."

// Values of [history.Op.Err] and [history.Conn.Err].
const (
	errTimeout         = "timeout"
	errStaleConnection = "stale connection" // part of the text
)

// An answerWait is a client's wait for the answer to an operation, a pull or a ping.
type answerWait struct {
	Span           // from when the answer was due until it arrived, or until the client gave up
	sentAt   int64 // before From if the server may take its time, as for a pull with an expiry
	client   string
	target   string  // waits are consecutive if they have the same client and target
	subject  string  // waits with the same target and subject need the same permissions
	what     string  // describes the request, without run-specific details
	request  string  // describes the request in full; "" if what does
	ops      []int64 // the ID of the operation, if it is one
	timedOut bool
	oneWay   bool  // it succeeded without an answer, as a core publish does even if it is denied
	patience int64 // the length from which a silence is a failure
}

// Name implements Checker.
func (Answered) Name() string { return "answered" }

func (c Answered) judge(h *history.History) (judgement, error) {
	disturbed := c.disturbedPeriods(h)
	waits := slices.Concat(c.wireWaits(h, disturbed), workloadWaits(h, disturbed), c.pingWaits(h))
	slices.SortStableFunc(waits, func(a, b answerWait) int { return cmp.Compare(a.sentAt, b.sentAt) })
	mayBeDenied := deniedRequests(h, waits, disturbed)
	type series struct{ client, target string }
	var silences []*answerWait
	latest := map[series]*answerWait{} // the silence that the client's next timeout may continue
	answered := 0
	for _, w := range waits {
		key := series{w.client, w.target}
		silence := latest[key]
		delete(latest, key)
		switch {
		case !w.cutToFaultFree(disturbed):
		case !w.timedOut:
			answered++
		case mayBeDenied(w):
		case silence != nil && w.patience > 0 && w.sentAt <= silence.To+semantics.RetryPause:
			silence.To = max(silence.To, w.To)
			latest[key] = silence
		default:
			latest[key] = &w
			silences = append(silences, &w)
		}
	}
	unanswered := newViolation(CodeNoAnswer, promiseAnswer, "{request|requests} got no answer while no fault was active")
	for _, s := range silences {
		if s.length() < s.patience {
			continue
		}
		at := moment{time: s.From, ops: s.ops}.withDelays(abandonedWaitDelay(s.Span))
		unanswered.add(at.about(About{Quote: s.what}), "%s got no answer to %s for %s", s.client, cmp.Or(s.request, s.what),
			text.Duration(s.length()))
	}
	if unanswered.count > 0 {
		unanswered.reason = unanswered.sentence() + " First: " + unanswered.witnesses[0].Text + "."
	}
	return judgement{
		figures:    []Figure{count("answered", answered)},
		violations: []*violation{unanswered},
		// All requests may have been made during faults, so it is enough that a client has tried at some time.
		whyInconclusive: tooFew(CodeNoOps, len(h.Ops)+len(h.Pulls), 1, "operations were recorded"),
		passReason: fmt.Sprintf("While no fault was active, the cluster answered %s and never fell silent.",
			text.Count(answered, "{request|requests}")),
	}, nil
}

// deniedRequests returns a predicate for the waits that a permission or a limit may explain. The server reports a
// denied subject on the connection, and never answers the request.
//
// The history has only a client's first denial, so any subject of that client may be denied. But a subject is known to
// be allowed if it got an answer between the same two faults, because it takes an operator action to change a
// permission. The limit of subscriptions, in contrast, can hit any request.
func deniedRequests(h *history.History, waits []answerWait, disturbed semantics.Spans) func(answerWait) bool {
	lacksPermission, atLimit := map[string]bool{}, map[string]bool{} // by client
	for _, r := range history.Refusals(h) {
		answer := strings.ToLower(r.Answer)
		lacksPermission[r.Client] = lacksPermission[r.Client] || strings.Contains(answer, "permissions violation")
		atLimit[r.Client] = atLimit[r.Client] || strings.Contains(answer, "maximum subscriptions")
	}
	type request struct {
		client, target, subject string
		faultsAhead             int
	}
	requestOf := func(w answerWait) request {
		return request{w.client, w.target, w.subject, len(disturbed.From(w.sentAt))}
	}
	allowed := map[request]bool{}
	for _, w := range waits {
		if lacksPermission[w.client] && !w.timedOut && !w.oneWay && !disturbed.Contain(w.sentAt) {
			allowed[requestOf(w)] = true
		}
	}
	return func(w answerWait) bool {
		return w.target != targetPing && (atLimit[w.client] || lacksPermission[w.client] && !allowed[requestOf(w)])
	}
}

// disturbedPeriods adds the warm-up and the slowed phase to the history's disturbed periods.
func (c Answered) disturbedPeriods(h *history.History) semantics.Spans {
	formedAt := semantics.SaturatingAdd(semantics.ConvergedAt(h, 0), nanos(c.WarmUpSeconds))
	periods := append(disturbedPeriods(h), semantics.Between(0, formedAt))
	if from, slowed := h.Mark(c.Slowed.Mark); slowed && c.Slowed.Mark != "" {
		periods = append(periods, semantics.Between(from, semantics.RecoveredAt(h, from+nanos(c.Slowed.Seconds))))
	}
	return periods.Merged()
}

// cutToFaultFree ends the wait where a disturbed period begins, and reports whether enough of the wait is left to be
// checked. A fault cannot explain that a request had already gone unanswered for seconds.
func (w *answerWait) cutToFaultFree(disturbed semantics.Spans) bool {
	later := disturbed.From(w.sentAt)
	if len(later) == 0 || later[0].From > w.To {
		return true
	}
	w.To = later[0].From
	return w.length() >= semantics.SilenceBeforeFault
}

func (c Answered) patience() int64 {
	if c.EachRequest {
		return 0
	}
	return semantics.ClientPatience
}

// wireWaits returns the requests in wire form, except for those that timed out and needed no answer.
func (c Answered) wireWaits(h *history.History, disturbed semantics.Spans) (waits []answerWait) {
	var requests *wireRequests // decoding is slow, and most runs have no timeout that needs it
	for op := range operations(h, "", history.Sent) {
		if op.Wire == nil || op.Outcome != history.OK && op.Err != errTimeout {
			continue
		}
		w := answerWait{Span: Span{op.Invoke, op.Complete}, sentAt: op.Invoke, client: op.Client, target: op.Target,
			subject: op.Key, what: parseCall(op.Key).API, ops: []int64{op.ID}, timedOut: op.Err == errTimeout,
			oneWay: op.Outcome == history.OK && len(op.Wire.Answers) == 0, patience: c.patience()}
		if w.timedOut && !disturbed.Contain(op.Invoke) {
			if requests == nil {
				requests = newWireRequests(h, disturbed)
			}
			var due bool
			if w.From, due = requests.answerDueAt(op); !due || c.mayBeMapped(op) {
				continue
			}
			w.request = fmt.Sprintf("its request on %.200s", op.Key)
		}
		waits = append(waits, w)
	}
	return waits
}

func (c Answered) mayBeMapped(op *history.Op) bool {
	return c.Mappings && parseCall(op.Key).API == apiPublish
}

// answeredByServer lists the operations of workloads that a server answers. Another client or the user's application
// answers the other kinds, which have checkers of their own.
var answeredByServer = slices.Concat(writes, []history.Kind{history.Get, history.Direct, history.Make, history.Drop,
	history.Pause, history.Purge, history.Edit, history.Schedule, history.Lookup, history.Admin})

// workloadWaits returns the operations and pulls of the workloads. The history lacks the configurations that say
// whether these need an answer: an operator action may have deleted the consumer, or turned off the stream's acks. So a
// timeout counts only if the same kind of request got an answer between the same two faults.
func workloadWaits(h *history.History, disturbed semantics.Spans) (waits []answerWait) {
	for op := range operations(h, "", answeredByServer...) {
		if op.Outcome == history.OK || op.Err == errTimeout {
			what := "its operations on " + op.Target
			waits = append(waits, answerWait{Span: Span{op.Invoke, op.Complete}, sentAt: op.Invoke, client: op.Client,
				target: what, subject: string(op.Kind) + " " + op.Key, what: what, ops: []int64{op.ID},
				timedOut: op.Err == errTimeout, patience: semantics.ClientPatience})
		}
	}
	for _, p := range h.Pulls {
		// The server keeps a pull with no_wait for as long as the consumer is paused or at its max_ack_pending.
		if !p.NoWait || !p.TimedOut {
			what := "its pulls from " + strings.TrimSuffix(p.Target+"/"+p.Consumer, "/")
			waits = append(waits, answerWait{Span: Span{min(p.Asked+p.Expires, p.At), p.At}, sentAt: p.Asked,
				client: p.Client, target: what, what: what, timedOut: p.TimedOut && p.Messages == 0,
				patience: semantics.ClientPatience})
		}
	}
	type period struct {
		target      string
		faultsAhead int
	}
	periodOf := func(w answerWait) period { return period{w.target, len(disturbed.From(w.sentAt))} }
	served := map[period]bool{}
	for _, w := range waits {
		if !w.timedOut && !disturbed.Contain(w.sentAt) {
			served[periodOf(w)] = true
		}
	}
	return slices.DeleteFunc(waits, func(w answerWait) bool { return !served[periodOf(w)] })
}

const targetPing = "its pings"

// pingWaits returns a wait for each connection that a client closed because its pings got no answer. The wait lasts
// until the client is connected again. In between the client sends nothing, so no operation shows the silence.
func (c Answered) pingWaits(h *history.History) (waits []answerWait) {
	open := map[string]int{} // by client, the index of the wait that has not ended
	// After the last operation the harness freezes the nodes to read their files.
	end := endOfOperations(h)
	for _, conn := range h.Conns {
		if i, ok := open[conn.Client]; ok {
			waits[i].To = conn.At
			delete(open, conn.Client)
		}
		isStale := conn.State == "disconnected" && strings.Contains(strings.ToLower(conn.Err), errStaleConnection)
		if isStale && conn.At <= end {
			open[conn.Client] = len(waits)
			sentAt := conn.At - semantics.PingTimeout
			waits = append(waits, answerWait{Span: Span{sentAt, conn.At}, sentAt: sentAt, client: conn.Client,
				target: targetPing, what: targetPing, timedOut: true, patience: c.patience()})
		}
	}
	return waits
}

// endOfOperations returns when the last operation ended.
func endOfOperations(h *history.History) (end int64) {
	for i := range h.Ops {
		end = max(end, h.Ops[i].Complete)
	}
	return end
}

func (c Answered) corruptions() []Corruption {
	const needs = " while no fault was active"
	return []Corruption{
		{"ignore-request", Fail, CodeNoAnswer, "an answered request in wire form" + needs, c.ignoreRequest},
		{"ignore-operation", Fail, CodeNoAnswer, "an answered operation of a workload" + needs, c.ignoreOperation},
		{"ignore-pull", Fail, CodeNoAnswer, "an answered pull of a workload" + needs, c.ignorePull},
		{"ignore-pings", Fail, CodeNoAnswer, "two seconds of operations" + needs, c.ignorePings},
	}
}

// The corruptions add a client that repeats a request of another client, and waits in vain.
const (
	ignoredClient = "(ignored client)"
	ignoredFor    = semantics.ClientPatience + int64(time.Second)
)

// canIgnore returns a predicate for the times at which a corruption can begin a silence.
func (c Answered) canIgnore(h *history.History) func(at int64) bool {
	disturbed := c.disturbedPeriods(h)
	return func(at int64) bool { return !disturbed.Overlap(semantics.Between(at, at+ignoredFor)) }
}

// ignored returns a copy of op that timed out.
func ignored(op history.Op) history.Op {
	timeOut(&op)
	op.Client, op.Complete = ignoredClient, op.Invoke+ignoredFor
	if op.Wire != nil {
		op.Wire = &history.Wire{Account: op.Wire.Account, Message: op.Wire.Message}
	}
	return op
}

// addIgnored adds an operation that timed out. It may outlast all other operations. The exits at the end of the run
// would then count as a disturbance, so they are removed.
func addIgnored(h *history.History, op history.Op) {
	end := endOfOperations(h)
	h.Events = without(h.Events, func(e history.Event) bool { return startsOrStops(&e) && e.At > end })
	addOp(h, op)
}

func (c Answered) ignoreRequest(h *history.History, rng *rand.Rand) string {
	const attempts = 200 // each one searches the history
	canIgnore, requests := c.canIgnore(h), newWireRequests(h, c.disturbedPeriods(h))
	tried := 0
	for _, i := range rng.Perm(len(h.Ops)) {
		op := &h.Ops[i]
		if !acked(op, "", history.Sent) || op.Wire == nil || !canIgnore(op.Invoke) || c.mayBeMapped(op) ||
			tried == attempts {
			continue
		}
		tried++
		repeated := ignored(*op)
		if dueAt, due := requests.answerDueAt(&repeated); due && repeated.Complete-dueAt >= semantics.ClientPatience {
			addIgnored(h, repeated)
			return fmt.Sprintf("repeated operation %d without an answer", op.ID)
		}
	}
	return ""
}

func (c Answered) ignoreOperation(h *history.History, rng *rand.Rand) string {
	canIgnore := c.canIgnore(h)
	i := pick(rng, h.Ops, func(op *history.Op) bool { return acked(op, "", answeredByServer...) && canIgnore(op.Invoke) })
	if i < 0 {
		return ""
	}
	addIgnored(h, ignored(h.Ops[i]))
	return fmt.Sprintf("repeated operation %d without an answer", h.Ops[i].ID)
}

func (c Answered) ignorePull(h *history.History, rng *rand.Rand) string {
	canIgnore := c.canIgnore(h)
	i := pick(rng, h.Pulls, func(p *history.Pull) bool { return !p.TimedOut && canIgnore(p.Asked) })
	if i < 0 {
		return ""
	}
	p := h.Pulls[i]
	h.Pulls = append(slices.Clone(h.Pulls), history.Pull{Client: ignoredClient, Target: p.Target, Consumer: p.Consumer,
		Asked: p.Asked, At: p.Asked + ignoredFor, TimedOut: true})
	return fmt.Sprintf("repeated a pull of %s without an answer", p.Client)
}

func (c Answered) ignorePings(h *history.History, rng *rand.Rand) string {
	canIgnore, end := c.canIgnore(h), endOfOperations(h)
	i := pick(rng, h.Ops, func(op *history.Op) bool {
		return op.Invoke+semantics.PingTimeout <= end && canIgnore(op.Invoke)
	})
	if i < 0 {
		return ""
	}
	at := h.Ops[i].Invoke
	h.Conns = append(slices.Clone(h.Conns),
		history.Conn{Client: ignoredClient, At: at + semantics.PingTimeout, State: "disconnected", Err: errStaleConnection},
		history.Conn{Client: ignoredClient, At: at + ignoredFor, State: "reconnected"})
	return "left a client's pings without an answer from " + text.Stamp(at) + " on"
}
