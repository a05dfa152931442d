package runner

import (
	"fmt"
	"strings"

	"github.com/unibus/unibus/reports"
	format "github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/internal/plan"
)

// closingField is how many characters a field of the closing has, so that all fit on the last screen. A fix may name
// several known bugs.
const closingField, closingFix = 240, 600

// closingLines is how many lines of output the closing has, and how many consequences.
const closingLines = 3

// printClosing repeats the cause of the gravest failure of the run, whose diagnosis may have scrolled away.
func (s *session) printClosing(proofs []reports.Proof) {
	p, failed := reports.Gravest(proofs)
	if !failed {
		return
	}
	failures := p.Failures()
	d := failures[0]
	upTo := func(length int, label, value string) {
		if value != "" {
			say(s.out, fmt.Sprintf("  %-10s", label), format.Ellipsis(reports.OneLine(value), length))
		}
	}
	field := func(label, value string) { upTo(closingField, label, value) }
	_, _ = fmt.Fprintln(s.out)
	say(s.out, "", reports.OneLine("In short, "+p.Evidence.Name()+" failed "+d.Claim+":"))
	field("What", d.Observed)
	if len(d.Evidence) > 0 && !strings.Contains(d.Observed, d.Evidence[0].Text) {
		field("Where", d.Evidence[0].Text)
	}
	for _, line := range d.Output[max(0, len(d.Output)-closingLines):] {
		field("Output", line)
	}
	field("Fault", d.Fault)
	for _, next := range failures[1:min(len(failures), 1+closingLines)] {
		if next.Follows != "" && next.Follows == d.Claim {
			field("Led to", next.Claim+": "+next.Observed)
		}
	}
	upTo(closingFix, "Fix", d.Fix)
	if next := s.nextCommand(p); next != "" {
		_, _ = fmt.Fprintf(s.out, "  %-10s%s\n", "Next", reports.Printable(next)) // on one line, to be copied
	}
	_, _ = fmt.Fprintln(s.out)
}

// nextCommand finds the faults that a failure needs, if the record does not show its cause. Otherwise it repeats the
// run, to try the fix.
func (s *session) nextCommand(p reports.Proof) string {
	o := *s.opts
	o.Backend = p.Evidence.Env.Backend
	switch {
	case p.Failures()[0].Fix != "" || len(p.Faults) == 0:
	case o.file.path != "":
		return fmt.Sprintf("chaos shrink %s --seed %d%s", o.file, o.Seed, o.backendFlag())
	case p.Evidence.Scenario == scenarios.RandomFaults:
		return "chaos shrink" + o.randomFlags()
	}
	return p.Evidence.Command
}

// fileArguments name a file, and the server that replaces its own.
type fileArguments struct{ path, server string }

// String is for 'chaos shrink'.
func (f fileArguments) String() string {
	if f.server == "" {
		return plan.Quoted(f.path)
	}
	return plan.Quoted(f.path) + " --sut " + plan.Quoted(f.server)
}
