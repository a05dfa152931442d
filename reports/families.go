package reports

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
)

// This file summarizes the core scenarios, with one verdict for each family (a group of related scenarios). A family
// that passed is described by its key measurements, and any other family by its worst scenario.

// coreFamilies lists the families in the summary. figures returns the sentences to show if the family passed.
var coreFamilies = []struct {
	name, title string
	figures     func(family) []string
}{
	{"lone-node", "lone node", family.withoutQuorum},
	{"quorum-loss", "quorum loss", family.withoutQuorum},
	{"node-kill", "node kill", func(f family) []string {
		return []string{f.lost("%s of %s acknowledged writes were lost."), f.writeGaps()}
	}},
	{"r1-spof", "R1", family.singleReplica},
	{"dataplane-failover", "client failover", func(f family) []string {
		return []string{f.clientsWaited("dataplane-kill", "a kill"), f.clientsWaited("dataplane-pause", "a freeze")}
	}},
	{"cold-start", "cold start", func(f family) []string {
		return []string{f.total("The cluster converged by itself, all %s times.", check.Converged{}, "converged"),
			f.longest("That took at most %s s.", check.Converged{}, "max_s")}
	}},
}

// A familyLine is one family's verdict and measurements.
type familyLine struct {
	Word, Class, Title, Figure string
	sentences                  []string // Figure, split into sentences
}

// familyLines returns a line for each core family that has a proof.
func familyLines(proofs []Proof) (lines []familyLine) {
	// A scenario that left no proof could belong to any family, so no family can be shown as passed.
	missing := slices.ContainsFunc(proofs, func(p Proof) bool { return p.Format == "" && p.Evidence.Family == "" })
	for _, core := range coreFamilies {
		members := slices.DeleteFunc(slices.Clone(proofs), func(p Proof) bool { return p.Evidence.Family != core.name })
		if len(members) == 0 {
			continue
		}
		worst := slices.MinFunc(members, worseProof)
		status, sentences := worst.Status, slices.DeleteFunc(core.figures(members), func(s string) bool { return s == "" })
		switch {
		case status != StatusPass:
			sentences = []string{joinSome(": ", worst.Evidence.Name(), worst.briefReason())}
		case missing:
			status, sentences = StatusInconclusive, slices.Insert(sentences, 0, "The run is incomplete. So far:")
		}
		lines = append(lines,
			familyLine{status.Word(), statusClass(status), core.title, strings.Join(sentences, " "), sentences})
	}
	return lines
}

// PrintFamilies writes one verdict for each core family: lone node, quorum loss, node kill, R1, client failover and
// cold start. It omits a family that has no proof.
func PrintFamilies(w io.Writer, proofs []Proof) error {
	rows := mapSlice(familyLines(proofs), func(l familyLine) row {
		return row{word: l.Word, tone: l.Class, name: l.Title, lines: l.sentences}
	})
	if len(rows) == 0 {
		return nil
	}
	if _, err := io.WriteString(w, "\n"+strings.Join(screenOf(w).align("", rows), "")); err != nil {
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

// values returns the named measurement of each satisfied claim that has checker c and verdict v. It ignores scenarios
// that ran on a variant instead of the build under test.
func (f family) values(v check.Verdict, c check.Checker, figure string) (all []scopedValue) {
	for _, p := range f {
		for _, r := range p.Claims {
			x, ok := r.Result.Figure(figure)
			if ok && p.Evidence.Variant == "" && r.Satisfied && r.Result.Verdict == v && r.Claim.Spec.Checker == c.Name() {
				all = append(all, newScopedValue(r.Claim, x))
			}
		}
	}
	return all
}

// longest formats the maximum of a measurement over the passed claims, or returns "" if it was not measured.
func (f family) longest(format string, c check.Checker, figure string) string {
	all := f.values(check.Pass, c, figure)
	if len(all) == 0 {
		return ""
	}
	return fmt.Sprintf(format, text.Number(largest(all...).Value))
}

// total formats the sum of a measurement over the passed claims, or returns "" if it was not measured.
func (f family) total(format string, c check.Checker, figure string) string {
	return sumText(format, f.values(check.Pass, c, figure))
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

// lost formats the numbers of lost and of acknowledged writes, or returns "" if none was acknowledged.
func (f family) lost(format string) string {
	h := highlightsOfAll(f)
	if h.Acked == 0 {
		return ""
	}
	return fmt.Sprintf(format, text.Thousands(h.Lost), text.Thousands(h.Acked))
}

// timedClients describes the clients that the core families measure. Clients with default settings may wait much
// longer.
const timedClients = "tuned Go clients"

// writesLabel names the writes for which the measurement was largest, such as "ORDERS writes of tuned Go clients".
func (f family) writesLabel(figure string) string {
	if of := largest(f.values(check.Pass, check.Availability{}, figure)...).scope; of != "" {
		return of + " writes of " + timedClients
	}
	return "Writes of " + timedClients
}

// writeGaps describes the longest pause in writes. If the pause was longer when the quorum depended on a node that was
// still catching up, it reports that case separately.
func (f family) writeGaps() string {
	gap := func(f family) string { return f.longest("%s s", check.Availability{}, "longest_gap_s") }
	plain := mapSlice(f, func(p Proof) Proof {
		p.Claims = slices.DeleteFunc(slices.Clone(p.Claims), func(c ClaimResult) bool {
			return c.Claim.ID == "write-gap-with-catch-up"
		})
		return p
	})
	if gap(plain) != gap(f) {
		return f.writesLabel("longest_gap_s") + " paused up to " + gap(plain) + ", in a catch-up " + gap(f) + "."
	}
	return f.longest(f.writesLabel("longest_gap_s")+" paused up to %s s.", check.Availability{}, "longest_gap_s")
}

// clientsWaited describes the longest client wait in one scenario. fault names that scenario's fault.
func (f family) clientsWaited(scenario, fault string) string {
	one := slices.DeleteFunc(slices.Clone(f), func(p Proof) bool { return p.Evidence.Scenario != scenario })
	return one.longest("After "+fault+", "+timedClients+" waited up to %s s.", check.ClientGaps{}, "longest_gap_s")
}

func (f family) withoutQuorum() []string {
	return []string{
		f.total("Without a quorum, %s of ", check.NoAck{}, "acked_without_quorum") +
			f.total("%s writes were acknowledged.", check.NoAck{}, "attempts"),
		f.longest(f.writesLabel("first_ok_s")+" resumed within %s s of a second node's start.", check.Availability{},
			"first_ok_s"),
	}
}

// singleReplica contrasts the R1 scenario, in which writes are expected to fail, with the replicated scenarios. The
// replicated scenarios are recognized by having no negative control.
func (f family) singleReplica() []string {
	replicated := slices.DeleteFunc(slices.Clone(f), func(p Proof) bool { return count(p).controls > 0 })
	return []string{
		sumText("With the only replica down, all %s writes failed.", f.values(check.Fail, check.Availability{}, "attempts")),
		replicated.lost("With three replicas, %s of %s writes were lost."),
	}
}
