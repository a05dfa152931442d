package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// KindAssertion is the kind of the events that Assertions judges: an assertion in the code of a
// server, evaluated at least once. DataHolds is the key of its result in the event's Data.
const (
	KindAssertion = "assertion"
	DataHolds     = "holds"
)

// Assertions demands that no assertion in the server's code has failed.
type Assertions struct {
	// DiskFaults says that disks failed on purpose: assertions about errors of files do not count.
	DiskFaults bool `json:"disk_faults,omitempty"`
	// OneReplica says that buckets had one replica: its disk may take their messages with it.
	OneReplica bool `json:"one_replica,omitempty"`
	// LosesCommits says that the scenario must lose acknowledged messages: Raft may assert that it did.
	LosesCommits bool `json:"loses_commits,omitempty"`
}

// ignores reports whether an assertion may fail because of what the scenario did.
func (c Assertions) ignores(message string) bool {
	return c.DiskFaults && aboutFiles(message) || c.OneReplica && strings.HasSuffix(message, "lost its end") ||
		c.LosesCommits && slices.Contains(aboutCommits, message)
}

// aboutCommits are the assertions of nats-server that fail when a quorum has lost committed entries.
var aboutCommits = []string{"WAL truncate lost commits", "Truncate to earlier entry would lose commits"}

// Name implements Checker.
func (Assertions) Name() string { return "assertions" }

func (c Assertions) judge(h *history.History) (judgement, error) {
	failed := newViolation(CodeAssertion, promiseAssert, "{assertion|assertions} in the server's code failed")
	messages := map[string]bool{}
	for i := range h.Events {
		e := &h.Events[i]
		if e.Kind != KindAssertion || c.ignores(e.Name) {
			continue
		}
		messages[e.Name] = true
		if holds, _ := e.Data[DataHolds].(bool); !holds {
			failed.add(atTime(e.At).about(About{Quote: e.Name + ": " + orDash(e.Detail)}),
				"%s on %s: %s", e.Name, strings.Join(e.Nodes, ", "), orDash(e.Detail))
		}
	}
	return judgement{
		figures:         []Figure{count("evaluated", len(messages))},
		violations:      []*violation{failed},
		whyInconclusive: tooFew(CodeTooFewEvents, len(messages), 1, "assertions were evaluated"),
		passReason: fmt.Sprintf("The servers evaluated %s, and none failed.",
			text.Count(len(messages), "{assertion|assertions}")),
	}, nil
}

// aboutFiles reports whether an assertion of nats-server fails when a disk does.
func aboutFiles(message string) bool {
	for _, what := range []string{"read error", "write error", "flush error", "sync error", "flush failed"} {
		if strings.HasSuffix(message, what) {
			return true
		}
	}
	return false
}

func (c Assertions) corruptions() []Corruption {
	return []Corruption{{"fail-assertion", Fail, CodeAssertion, "an assertion", c.failOne}}
}

func (c Assertions) failOne(h *history.History, rng *rand.Rand) string {
	return change(rng, &h.Events, func(e *history.Event) bool {
		return e.Kind == KindAssertion && !c.ignores(e.Name)
	}, func(e *history.Event) string {
		e.Data = map[string]any{DataHolds: false}
		return fmt.Sprintf("let the assertion %q fail", e.Name)
	})
}
