package render

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
)

// This file summarizes the core scenarios, with one verdict for each family (a group of related scenarios). A family
// that passed is described by its key measurements, and any other family by its worst scenario. The input is one
// [reports.Proof] for each scenario, and the measurements are the named figures in the results of its claims.

// A coreFamily is a row of the summary.
type coreFamily struct {
	name, title     string
	describe        func(family) []string // returns the sentences to show if the family passed
	writeTimeFigure string                // the measurement of [check.Availability] that those sentences quote, if any
}

// Measurements that the summary quotes.
const (
	firstAckFigure   = "first_ok_s"
	longestGapFigure = "longest_gap_s"
)

// coreFamilies lists the families in the summary.
var coreFamilies = []coreFamily{
	{name: "lone-node", title: "lone node", describe: family.withoutQuorum, writeTimeFigure: firstAckFigure},
	{name: "quorum-loss", title: "quorum loss", describe: family.withoutQuorum, writeTimeFigure: firstAckFigure},
	{name: "node-kill", title: "node kill", describe: family.nodeKill, writeTimeFigure: longestGapFigure},
	{name: "r1-spof", title: "R1", describe: family.singleReplica},
	{name: "dataplane-failover", title: "client failover", describe: family.clientFailover},
	{name: "cold-start", title: "cold start", describe: family.coldStart},
}

// A familyLine is one family's verdict and measurements. The index page and the Markdown summary use its exported
// fields.
type familyLine struct {
	Word, Class  string // the verdict, and its CSS class
	Title        string
	Figure       string   // the sentences as one text
	sentences    []string // the measurements, or why the family did not pass
	measured     bool     // the sentences quote measurements, and not a failure
	timedTargets string   // the streams or buckets whose writes were timed; "" for all or none
}

// familyLines returns a line for each core family that has a proof.
func familyLines(proofs []reports.Proof) (lines []familyLine) {
	// A scenario that left no proof is represented by a placeholder without a Format. If its family is unknown too,
	// it could belong to any family.
	incomplete := slices.ContainsFunc(proofs, func(p reports.Proof) bool {
		return p.Format == "" &&
			p.Evidence.Family == ""
	})
	for _, core := range coreFamilies {
		members := slices.DeleteFunc(slices.Clone(proofs),
			func(p reports.Proof) bool { return p.Evidence.Family != core.name })
		if len(members) > 0 {
			lines = append(lines, core.line(members, incomplete))
		}
	}
	return lines
}

// line summarizes the family's proofs. If they may be incomplete, it shows a pass as inconclusive.
func (core coreFamily) line(members family, incomplete bool) familyLine {
	line := familyLine{Title: core.title}
	worst := slices.MinFunc(members, reports.WorseProof)
	status := worst.Status
	if status == reports.StatusPass {
		line.sentences = slices.DeleteFunc(core.describe(members), func(s string) bool { return s == "" })
		line.measured = len(line.sentences) > 0
		// The summary quotes the longest time, so name the streams of the claim that measured it.
		writeTimes := members.values(check.Pass, check.Availability{}, core.writeTimeFigure)
		line.timedTargets = largest(writeTimes...).scope
	} else {
		line.sentences = []string{text.JoinSome(": ", worst.Evidence.Name(), briefReason(worst))}
	}
	if status == reports.StatusPass && incomplete {
		status = reports.StatusInconclusive
		line.sentences = slices.Insert(line.sentences, 0, "The run is incomplete. So far:")
	}
	line.Word = status.Word()
	line.Class = statusClass(status)
	line.Figure = strings.Join(line.sentences, " ")
	return line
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
func PrintFamilies(w io.Writer, proofs []reports.Proof) error {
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
func briefReason(p reports.Proof) string {
	const maxLength = 80
	if p.Stalled() {
		return "the machine stalled"
	}
	if failed := p.Failed(); len(failed) > 0 {
		// A count that is named after a code, as in "no reason 1 (at most 0)", says too little.
		if broken := thresholds(failed[0]); len(broken) > 0 && broken[0].Figure.Name != figureOfCode(failed[0].Result) {
			return figureText(broken[0].Figure) + " (" + broken[0].Limit() + ")"
		}
		return text.Ellipsis(failed[0].Result.Reason, maxLength)
	}
	return text.Ellipsis(p.Reason(), maxLength)
}

// A family holds the proofs of one family of scenarios.
type family []reports.Proof

// values returns the named measurement of each claim that has the given checker and verdict, if that verdict is the
// expected one. A negative control is expected to fail, and any other claim to pass. values ignores scenarios that ran
// on a variant instead of the build under test.
func (f family) values(verdict check.Verdict, checker check.Checker, figure string) (all []scopedValue) {
	for _, p := range f {
		for _, r := range p.Claims {
			value, ok := r.Result.Figure(figure)
			onBuildUnderTest := p.Evidence.Variant == ""
			matches := r.Result.Verdict == verdict && r.Claim.Spec.Checker == checker.Name()
			if ok && onBuildUnderTest && r.Satisfied && matches {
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
		runs := slices.DeleteFunc(slices.Clone(f), func(p reports.Proof) bool { return p.Evidence.Scenario != scenario })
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
	replicated := slices.DeleteFunc(slices.Clone(f), func(p reports.Proof) bool { return p.Tally().Controls > 0 })
	return []string{
		sumText("With the only replica down, all %s writes failed.", f.values(check.Fail, check.Availability{}, "attempts")),
		replicated.lost("With three replicas, no write was lost"),
	}
}
