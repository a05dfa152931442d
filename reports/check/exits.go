package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// StopLimit is how long a server may take to exit after SIGTERM.
const StopLimit = time.Duration(semantics.StopLimit)

// Exit codes.
const (
	exitError      = 1
	exitBySignal   = 128 // plus its number
	exitKilled     = exitBySignal + 9
	exitTerminated = exitBySignal + 15 // before the program has its handler
)

// Exits demands that no server exits unless the plan made it: by a signal, by an operator action, by a
// fault that the server is documented to exit on, or as announced by [history.MayExitEvent]. A panic is
// never planned. Nor is a kill that was needed because a stop took longer than [StopLimit].
//
// An unplanned exit that the machine caused (see [history.Exit.Machine]) says nothing about the build. It makes
// the result inconclusive, unless another exit fails it.
type Exits struct {
	// Membershipd says that the servers are membershipd, which exits if its clock is wrong, and with 0
	// after SIGTERM. Some releases of nats-server exit with 1 then.
	Membershipd bool `json:"membershipd,omitempty"`
}

// Name implements Checker.
func (Exits) Name() string { return "exits" }

// ExitCause is one way in which servers have exited against the plan.
type ExitCause struct {
	Code string // of the result
	// Sentence is the same whenever a build exits in this way: it has no node, time or address.
	Sentence string
	First    int64 // when the first server did so, or was told to stop; ns in the record

	// These fields say the same as Sentence.
	Ending string // "code-1" or "signal-9"; "" for a panic or a hang
	Said   string // the panic or the last error, without numbers
	Frame  string // the function that panicked

	exits []history.Exit
}

// exitCodes are the codes of failures, by weight.
var exitCodes = []string{CodePanicked, CodeExited, CodeHung}

// Causes lists the unplanned exits by their causes. The reason of the result begins with the first.
// It leaves out the exits that the machine caused.
func (c Exits) Causes(h *history.History) []ExitCause {
	causes, _ := c.classify(h)
	return causes
}

// classify divides the unplanned exits into those that the build caused and those that the machine caused.
func (c Exits) classify(h *history.History) (causes []ExitCause, byMachine []history.Exit) {
	plan := readExitPlan(h)
	for _, x := range nodeExits(h, history.NodeExited) {
		cause := c.unplanned(plan, x)
		if cause.Code == "" {
			continue
		}
		if x.Machine != "" {
			byMachine = append(byMachine, x)
			continue
		}
		i := slices.IndexFunc(causes, func(c ExitCause) bool { return c.Sentence == cause.Sentence })
		if i < 0 {
			cause.First = cmp.Or(x.StopAt, x.At)
			i, causes = len(causes), append(causes, cause)
		}
		causes[i].exits = append(causes[i].exits, x)
	}
	slices.SortStableFunc(causes, func(a, b ExitCause) int {
		return cmp.Compare(slices.Index(exitCodes, a.Code), slices.Index(exitCodes, b.Code))
	})
	return causes, byMachine
}

// unplanned returns what is wrong with an exit. Its Code is "" if nothing is.
func (c Exits) unplanned(plan *exitPlan, x history.Exit) ExitCause {
	killed := x.Killed && x.Code == exitKilled
	said, ending := withoutNumbers(x.Said), fmt.Sprintf("code-%d", x.Code)
	switch {
	case x.Panicked && plan.starved(x):
		return ExitCause{}
	case x.Panicked:
		sentence := fmt.Sprintf("A server panicked: %q", said)
		frame, _, _ := strings.Cut(x.Frames, "\n")
		if frame != "" {
			sentence += " in " + frame
		}
		return ExitCause{Code: CodePanicked, Said: said, Frame: frame, Sentence: sentence + "."}
	case killed && x.Stops > 0 && x.At-plan.freeToStop(x) >= int64(StopLimit):
		return ExitCause{Code: CodeHung, Sentence: "A server hung at its stop, and had to be killed."}
	case killed || c.stoppedCleanly(x) || plan.asked(x):
		return ExitCause{}
	case plan.announced(x): // it uses up the announcement
		return ExitCause{}
	case plan.caused(x, c.Membershipd): // it may use up the excuse that a damaged file gives
		return ExitCause{}
	case x.Code > exitBySignal && x.Code != 255:
		signal := x.Code - exitBySignal
		return ExitCause{Code: CodeExited, Ending: fmt.Sprintf("signal-%d", signal),
			Sentence: fmt.Sprintf("A server was ended by signal %d, which no fault sent.", signal)}
	case x.Code == 0 || x.Said == "": // an earlier error may have nothing to do with it
		return ExitCause{Code: CodeExited, Ending: ending,
			Sentence: fmt.Sprintf("A server exited by itself with code %d.", x.Code)}
	}
	return ExitCause{Code: CodeExited, Ending: ending, Said: said,
		Sentence: fmt.Sprintf("A server exited with code %d: %q.", x.Code, said)}
}

func (c Exits) stoppedCleanly(x history.Exit) bool {
	switch {
	case x.Stops == 0:
		return false
	case x.Code != exitError:
		return x.Code == 0 || x.Code == exitTerminated
	case c.Membershipd:
		return x.Stops > 1 // the second signal ends it at once
	}
	return !strings.Contains(x.Said, "[FTL]")
}

// varying matches what differs between two runs: the names of Raft peers and groups, and words
// with digits.
var varying = regexp.MustCompile(`RAFT \[[^]]*]|\b[SC]-R\d+[FM]-\w+|\w*\d\w*`)

func withoutNumbers(s string) string { return varying.ReplaceAllString(s, "N") }

// nodeExits returns the events of that name in the order of their times.
func nodeExits(h *history.History, name string) []history.Exit {
	var exits []history.Exit
	for i := range h.Events {
		if e := &h.Events[i]; e.Name == name {
			if x, ok := e.Exit(); ok {
				exits = append(exits, x)
			}
		}
	}
	slices.SortStableFunc(exits, func(a, b history.Exit) int { return cmp.Compare(a.At, b.At) })
	return exits
}

// nodesWith lists the nodes that have an event of that name.
func nodesWith(h *history.History, name string) []string {
	nodes := map[string]bool{}
	for i := range h.Events {
		if e := &h.Events[i]; e.Kind == "node" && e.Name == name {
			for _, n := range e.Nodes {
				nodes[n] = true
			}
		}
	}
	return sortedKeys(nodes)
}

func (c Exits) judge(h *history.History) (judgement, error) {
	watched, exits := nodesWith(h, history.NodeWatched), len(nodeExits(h, history.NodeExited))
	j := judgement{
		figures: []Figure{count("exits", exits), count("nodes", len(watched))},
		passReason: fmt.Sprintf("No server exited unexpectedly. The test itself caused %s on %s.",
			text.Count(exits, "{exit|exits}"), strings.Join(watched, ", ")),
	}
	causes, byMachine := c.classify(h)
	for _, code := range exitCodes {
		v := &violation{code: code, promise: promiseRuns}
		for _, cause := range causes {
			if cause.Code == code {
				cause.addTo(v)
			}
		}
		j.violations = append(j.violations, v)
	}
	missed := without(nodesWith(h, "started"), func(n string) bool { return slices.Contains(watched, n) })
	if len(missed) > 0 || len(watched) == 0 {
		j.whyInconclusive = inconclusive(CodeNotWatched, "The record does not have the exits of %s.",
			cmp.Or(strings.Join(missed, ", "), "any node"))
	}
	if len(byMachine) > 0 {
		j.whyInconclusive = inconclusive(CodeMachineFailed, "The machine ended a server: %s. %s.", byMachine[0].Machine,
			describeExit(byMachine[0]))
	}
	return j, nil
}

// addTo counts the exits, and quotes the first one.
func (c ExitCause) addTo(v *violation) {
	v.reason = strings.TrimSpace(v.reason + " " + c.Sentence + " " + describeExit(c.exits[0]) + ".")
	if more := len(c.exits) - 1; more > 0 {
		v.reason += fmt.Sprintf(" Further exits of this kind: %d.", more)
	}
	for _, x := range c.exits {
		v.add(atTime(x.At), "%s", describeExit(x))
	}
}

func describeExit(x history.Exit) string {
	text := fmt.Sprintf("%s ended at %.1f s with exit code %d", x.Node, seconds(x.At), x.Code)
	if x.Stops > 0 {
		text += fmt.Sprintf(", %.1f s after SIGTERM", seconds(x.At-x.StopAt))
	}
	switch {
	case x.Panicked && x.Frames != "":
		return text + ": " + x.Said + ", in " + strings.ReplaceAll(x.Frames, "\n", ", called by ")
	case x.Panicked:
		return text + ": " + x.Said
	case x.Said == "":
		return text + "; it logged no error"
	}
	return text + "; its last error: " + x.Said
}

func (c Exits) corruptions() []Corruption {
	const needs = "a node that was watched"
	return []Corruption{
		{"panic-at-stop", Fail, CodePanicked, needs,
			addExit("panic", history.Exit{Code: 2, Stops: 1, Panicked: true, Said: "panic: " + neverSent})},
		{"exit-unasked", Fail, CodeExited, needs, addExit("be killed by a stranger", history.Exit{Code: exitKilled})},
		{"hang-at-stop", Fail, CodeHung, "a node that no fault holds at the end", hangAtStop},
		{"not-watched", Inconclusive, CodeNotWatched, needs, func(h *history.History, _ *rand.Rand) string {
			h.Events = without(h.Events, func(e history.Event) bool { return e.Name == history.NodeWatched })
			return "removed the record that the nodes were watched"
		}},
	}
}

// addExit is a corruption: a node exits after everything else.
func addExit(what string, x history.Exit) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		nodes := nodesWith(h, history.NodeWatched)
		if len(nodes) == 0 {
			return ""
		}
		x := x
		x.Node, x.At = nodes[rng.IntN(len(nodes))], h.End()+int64(StopLimit)
		if x.Stops > 0 {
			x.StopAt = h.End()
		}
		h.Events = append(slices.Clone(h.Events), x.Event())
		return fmt.Sprintf("let %s %s", x.Node, what)
	}
}

func hangAtStop(h *history.History, rng *rand.Rand) string {
	if slices.ContainsFunc(readExitPlan(h).faults, func(f faultSpan) bool { return f.holds() && f.To == never }) {
		return ""
	}
	return addExit("hang at its stop", history.Exit{Code: exitKilled, Killed: true, Stops: 1})(h, rng)
}
