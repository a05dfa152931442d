package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file fails a run in which a server logs that it has reset a replica or lost data. A replica that is reset copies
// the leader, so clients may never notice the bug that damaged it. They lose data once the bug hits a majority.

// Event kinds that [Resets] reads.
const (
	// KindReset is a log line for which [IsResetLine] is true. Detail has the line. At is the line's time, unless Data
	// has [DataUndated].
	KindReset = "reset"
	// KindResetSearch records that a node's whole log was searched for such lines.
	KindResetSearch = "reset-search"
)

// DataUndated marks a [KindReset] event whose line has no time within the run.
const DataUndated = "undated"

// CodeReplicaReset means that a server logged a reset or a loss that no fault explains.
const CodeReplicaReset = "replica-reset"

const promiseNoReset = "NATS (JetStream documentation, clustering): the replicas of a stream are copies of one Raft " +
	"log. A server discards a replica's state only to recover from a failure."

// A resetLine is a part of a log line that reports a reset or a loss.
type resetLine struct {
	text string
	// late means that a periodic check finds the damage, so the line may come at any time after its cause.
	late bool
}

// resetLines omits nats-server's "Resetting WAL state", which 2.10 also logs for a new peer without commits, and
// "resetting first sequence", which is part of an ordinary catch-up.
var resetLines = []resetLine{
	// nats-server's jetstream_cluster.go, raft.go and filestore.go
	{text: "Resetting stream cluster state"},
	{text: "Detected bad stream state, resetting"},
	{text: " - will reset"},
	{text: ", will reset"},
	{text: "Corrupt WAL, will truncate"},
	{text: "indexCacheBuf corrupt"},
	// membershipd's packages compare, calls and repair
	{text: "this node replaces its replica with the leader's", late: true},
	{text: "this node merges the other replicas into its own", late: true},
	{text: "a stream or consumer in memory is LOST", late: true},
	{text: "acknowledged messages are lost", late: true},
	{text: "a consumer has lost its state", late: true},
	{text: "a damaged copy was repaired", late: true},
}

func resetIn(line string) (_ resetLine, found bool) {
	i := slices.IndexFunc(resetLines, func(r resetLine) bool { return strings.Contains(line, r.text) })
	if i < 0 {
		return resetLine{}, false
	}
	return resetLines[i], true
}

// IsResetLine reports whether a line of a server's log says that the server has reset a replica or lost data.
func IsResetLine(line string) bool {
	_, found := resetIn(line)
	return found
}

// Resets checks that a fault explains each reset or loss that a server has logged. Like [Answered], it suits only
// scenarios that record everything that disturbs the cluster.
type Resets struct{}

// Name implements Checker.
func (Resets) Name() string { return "resets" }

func (Resets) judge(h *history.History) (judgement, error) {
	unexplained := newViolation(CodeReplicaReset, promiseNoReset,
		"{log line reports|log lines report} a reset replica or lost data that no fault explains")
	isExplained := resetExplainer(h)
	logs, explained := 0, 0
	for i := range h.Events {
		switch e := &h.Events[i]; {
		case e.Kind == KindResetSearch:
			logs++
		case e.Kind != KindReset:
		case isExplained(e):
			explained++
		default:
			reset, _ := resetIn(e.Detail)
			unexplained.add(atTime(e.At).about(About{Quote: reset.text}), "%s logged: %s", strings.Join(e.Nodes, ", "),
				e.Detail)
		}
	}
	if unexplained.count > 0 {
		unexplained.reason = unexplained.sentence() + " First: " + unexplained.witnesses[0].Text
	}
	return judgement{
		figures:         []Figure{count("logs", logs), count("explained", explained)},
		violations:      []*violation{unexplained},
		whyInconclusive: tooFew(CodeTooFewEvents, logs, 1, "logs were searched"),
		passReason: fmt.Sprintf("The logs of %s report no reset and no loss, except for %d that faults explain.",
			text.Count(logs, "{node|nodes}"), explained),
	}, nil
}

// resetExplainer returns a predicate for the [KindReset] events that a fault explains.
//
// A fault explains the lines up to the end of its recovery. If it damages data, it explains all later lines too,
// because a server finds the damage only when it uses that data. A wrong clock explains every line, because it also
// falsifies the lines' times.
func resetExplainer(h *history.History) func(*history.Event) bool {
	const damagesData = history.FaultLosesData | history.FaultLosesUnsynced | history.FaultFailsDisk
	disturbed, damaged := disturbedPeriods(h), semantics.FaultsWith(h, damagesData)
	wrongClock := len(semantics.FaultsWith(h, history.FaultMovesClock)) > 0
	return func(e *history.Event) bool {
		if len(disturbed) == 0 {
			return false
		}
		reset, _ := resetIn(e.Detail)
		untilLine := semantics.Between(0, e.At+semantics.ClockSlack)
		timeUnknown := wrongClock || e.Data[DataUndated] != nil
		foundLater := damaged.Overlap(untilLine) || reset.late && disturbed.Overlap(untilLine)
		return timeUnknown || foundLater || disturbed.Overlap(semantics.Between(e.At, untilLine.To))
	}
}

func (Resets) corruptions() []Corruption {
	return []Corruption{{"log-reset", Fail, CodeReplicaReset, "an operation while no fault was active", logReset}}
}

// logReset adds a reset at the time of an operation.
func logReset(h *history.History, rng *rand.Rand) string {
	isExplained := resetExplainer(h)
	resetAt := func(op *history.Op) *history.Event {
		return &history.Event{At: op.Invoke, Kind: KindReset, Nodes: []string{op.Node}, Detail: resetLines[0].text}
	}
	i := pick(rng, h.Ops, func(op *history.Op) bool { return !isExplained(resetAt(op)) })
	if i < 0 {
		return ""
	}
	h.Events = append(slices.Clone(h.Events), *resetAt(&h.Ops[i]))
	return "let a server log a reset at " + text.Stamp(h.Ops[i].Invoke)
}
