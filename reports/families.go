package reports

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
)

// This file summarizes the core scenarios, with one verdict for each family (a group of related scenarios). A family
// that passed is described by its key measurements, and any other family by its worst scenario.
//
// A Proof is the stored outcome of one scenario. It has a result for each claim, which is a checked statement about
// the run, and a figure is a named number in such a result.

// A coreFamily is a row of the summary.
type coreFamily struct {
	name, title string
	figures     func(family) []string // returns the sentences to show if the family passed
	writeTime   string                // the measurement of [check.Availability] that those sentences quote, if any
}

// Measurements that the summary quotes.
const (
	firstAckFigure   = "first_ok_s"
	longestGapFigure = "longest_gap_s"
)

// coreFamilies lists the families in the summary.
var coreFamilies = []coreFamily{
	{"lone-node", "lone node", family.withoutQuorum, firstAckFigure},
	{"quorum-loss", "quorum loss", family.withoutQuorum, firstAckFigure},
	{"node-kill", "node kill", family.nodeKill, longestGapFigure},
	{"r1-spof", "R1", family.singleReplica, ""},
	{"dataplane-failover", "client failover", family.clientFailover, ""},
	{"cold-start", "cold start", family.coldStart, ""},
}

// A familyLine is one family's verdict and measurements.
type familyLine struct {
	// The verdict, its CSS class, the family's title and its description.
	Word, Class, Title, Figure string
	sentences                  []string // Figure, split into sentences
	measured                   bool     // the sentences quote measurements, and not a failure
	timedTargets               string   // the streams or buckets whose writes were timed; "" for all or none
}

// familyLines returns a line for each core family that has a proof.
func familyLines(proofs []Proof) (lines []familyLine) {
	// A scenario that left no proof could belong to any family, so no family can be shown as passed. Its
	// placeholder has no Format.
	missing := slices.ContainsFunc(proofs, func(p Proof) bool { return p.Format == "" && p.Evidence.Family == "" })
	for _, core := range coreFamilies {
		members := slices.DeleteFunc(slices.Clone(proofs), func(p Proof) bool { return p.Evidence.Family != core.name })
		if len(members) == 0 {
			continue
		}
		worst := slices.MinFunc(members, worseProof)
		status, line := worst.Status, familyLine{Title: core.title}
		if status == StatusPass {
			line.sentences = slices.DeleteFunc(core.figures(members), func(s string) bool { return s == "" })
			line.measured = len(line.sentences) > 0
			// The summary quotes the longest time, so name the streams of the claim that measured it.
			line.timedTargets = largest(family(members).values(check.Pass, check.Availability{}, core.writeTime)...).scope
		} else {
			line.sentences = []string{joinSome(": ", worst.Evidence.Name(), worst.briefReason())}
		}
		if status == StatusPass && missing {
			status = StatusInconclusive
			line.sentences = slices.Insert(line.sentences, 0, "The run is incomplete. So far:")
		}
		line.Word, line.Class, line.Figure = status.Word(), statusClass(status), strings.Join(line.sentences, " ")
		lines = append(lines, line)
	}
	return lines
}

// measuredClientsNote returns the line below the summary, or "" if the summary quotes no measurement. The core
// scenarios use clients with short timeouts, and time only some streams. Without this line, a reader would expect the
// same times from any client and any stream.
func measuredClientsNote(lines []familyLine) string {
	if !slices.ContainsFunc(lines, func(l familyLine) bool { return l.measured }) {
		return ""
	}
	var targets []string
	for _, l := range lines {
		if l.timedTargets != "" && !slices.Contains(targets, l.timedTargets) {
			targets = append(targets, l.timedTargets)
		}
	}
	writes := ""
	if len(targets) > 0 {
		writes = " (writes to " + strings.Join(targets, ", ") + ")"
	}
	return "Measured with tuned nats.go clients" + writes + "; others may wait longer."
}

// PrintFamilies writes one verdict for each core family: lone node, quorum loss, node kill, R1, client failover and
// cold start. It omits a family that has no proof. A last line says which clients were measured.
func PrintFamilies(w io.Writer, proofs []Proof) error {
	lines := familyLines(proofs)
	rows := mapSlice(lines, func(l familyLine) row {
		return row{word: l.Word, tone: l.Class, name: l.Title, lines: l.sentences}
	})
	if len(rows) == 0 {
		return nil
	}
	s := screenOf(w)
	summary := "\n" + strings.Join(s.align("", rows), "")
	if note := measuredClientsNote(lines); note != "" {
		summary += "\n" + s.wrap("", note)
	}
	if _, err := io.WriteString(w, summary); err != nil {
		return fmt.Errorf("print families: %w", err)
	}
	return nil
}

// briefReason says in a few words why a proof did not pass.
func (p Proof) briefReason() string {
	const maxLength = 80
	if p.Stalled() {
		return "the machine stalled"
	}
	if failed := p.Failed(); len(failed) > 0 {
		if broken := thresholds(failed[0]); len(broken) > 0 {
			return figureText(broken[0].Figure) + " (" + broken[0].Limit() + ")"
		}
	}
	return text.Ellipsis(p.reason(), maxLength)
}

// A family holds the proofs of one family of scenarios.
type family []Proof

// values returns the named measurement of each claim that has the given checker and verdict, if that verdict is the
// expected one. A negative control is expected to fail, and any other claim to pass. values ignores scenarios that ran
// on a variant instead of the build under test.
func (f family) values(verdict check.Verdict, checker check.Checker, figure string) (all []scopedValue) {
	for _, p := range f {
		for _, r := range p.Claims {
			value, ok := r.Result.Figure(figure)
			matches := r.Result.Verdict == verdict && r.Claim.Spec.Checker == checker.Name()
			if ok && p.Evidence.Variant == "" && r.Satisfied && matches {
				all = append(all, newScopedValue(r.Claim, value))
			}
		}
	}
	return all
}

// longest formats the maximum of a time over the passed claims, or returns "" if it was not measured.
func (f family) longest(format string, checker check.Checker, figure string) string {
	all := f.values(check.Pass, checker, figure)
	if len(all) == 0 {
		return ""
	}
	return fmt.Sprintf(format, secondsAtMost(largest(all...).Value))
}

// secondsAtMost formats a time with up to two decimals. It rounds up, so that "at most" stays true.
func secondsAtMost(seconds float64) string {
	micros := math.Round(seconds * 1e6) // 0.07 * 100 is slightly above 7, and must not become 8
	return strconv.FormatFloat(math.Ceil(micros/1e4)/100, 'f', -1, 64)
}

// total formats the sum of a measurement over the passed claims, or returns "" if it was not measured.
func (f family) total(format string, checker check.Checker, figure string) string {
	return sumText(format, f.values(check.Pass, checker, figure))
}

func sumText(format string, values []scopedValue) string {
	if len(values) == 0 {
		return ""
	}
	sum := 0
	for _, x := range values {
		sum += int(x.Value)
	}
	return fmt.Sprintf(format, text.Thousands(sum))
}

// lost says how many acknowledged writes were lost, or returns "" if none was acknowledged. none is the start of the
// sentence if no write was lost.
func (f family) lost(none string) string {
	switch h := highlightsOfAll(f); {
	case h.Acked == 0:
		return ""
	case h.Lost > 0:
		return fmt.Sprintf("%s of %s acknowledged writes were lost.", text.Thousands(h.Lost), text.Thousands(h.Acked))
	default:
		return fmt.Sprintf("%s (%s checked).", none, text.Thousands(h.Acked))
	}
}

func (f family) nodeKill() []string {
	return []string{
		f.lost("No acknowledged write was lost"),
		f.longest("Writes paused for at most %s s.", check.Availability{}, longestGapFigure),
	}
}

func (f family) clientFailover() []string {
	waited := func(scenario, fault string) string {
		runs := slices.DeleteFunc(slices.Clone(f), func(p Proof) bool { return p.Evidence.Scenario != scenario })
		return runs.longest("Clients waited at most %s s after "+fault+".", check.ClientGaps{}, longestGapFigure)
	}
	return []string{waited("dataplane-kill", "a node was killed"), waited("dataplane-pause", "a node froze")}
}

func (f family) coldStart() []string {
	return []string{
		f.total("The cluster became ready without help all %s times.", check.Converged{}, "converged"),
		f.longest("It was ready after at most %s s.", check.Converged{}, "max_s"),
	}
}

// withoutQuorum describes a family in which a majority of the nodes is down. [check.NoAck] passes only if no write
// was acknowledged.
func (f family) withoutQuorum() []string {
	return []string{
		f.total("No write was acknowledged without quorum (%s tried).", check.NoAck{}, "attempts"),
		f.longest("Writes resumed within %s s of a second node starting.", check.Availability{}, firstAckFigure),
	}
}

// singleReplica contrasts the R1 scenario, in which writes are expected to fail, with the replicated scenarios. The
// replicated scenarios are recognized by having no negative control.
func (f family) singleReplica() []string {
	replicated := slices.DeleteFunc(slices.Clone(f), func(p Proof) bool { return count(p).controls > 0 })
	return []string{
		sumText("With the only replica down, all %s writes failed.", f.values(check.Fail, check.Availability{}, "attempts")),
		replicated.lost("With three replicas, no write was lost"),
	}
}
