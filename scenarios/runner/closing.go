package runner

import (
	"fmt"
	"strings"

	"github.com/unibus/unibus/reports"
	format "github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/internal/plan"
)

// Maximum lengths, in characters, of the fields in the closing summary, which should fit on one screen. The fix gets
// more room because it may name several known bugs.
const maxClosingField, maxClosingFix = 240, 600

// maxClosingLines limits both the application output lines and the consequences in the closing summary.
const maxClosingLines = 3

// printFinalSummary ends the output with a summary of the run's most severe failure, because the full diagnosis may
// have scrolled off the screen.
//
// A proof holds the verdicts of one scenario's claims (checks). Its Failures are diagnoses of the failed claims, and
// the summary describes the first.
func (s *session) printFinalSummary(proofs []reports.Proof) {
	p, failed := reports.Gravest(proofs)
	if !failed {
		return
	}
	failures := p.Failures()
	diagnosis := failures[0]
	printUpTo := func(length int, label, value string) {
		if value != "" {
			printWrapped(s.out, fmt.Sprintf("  %-10s", label), format.Ellipsis(format.OneLine(value), length))
		}
	}
	printField := func(label, value string) { printUpTo(maxClosingField, label, value) }
	_, _ = fmt.Fprintln(s.out)
	printWrapped(s.out, "", format.OneLine("In short, "+p.Evidence.Name()+" failed "+diagnosis.Claim+":"))
	printField("What", diagnosis.Observed)
	if len(diagnosis.Evidence) > 0 && !strings.Contains(diagnosis.Observed, diagnosis.Evidence[0].Text) {
		printField("Where", diagnosis.Evidence[0].Text)
	}
	for _, line := range diagnosis.Output[max(0, len(diagnosis.Output)-maxClosingLines):] {
		printField("Output", line)
	}
	printField("Fault", diagnosis.Fault)
	for _, next := range failures[1:min(len(failures), 1+maxClosingLines)] {
		// Follows names the failed claim of which this failure is a consequence.
		if next.Follows != "" && next.Follows == diagnosis.Claim {
			printField("Led to", next.Claim+": "+next.Observed)
		}
	}
	printUpTo(maxClosingFix, "Fix", diagnosis.Fix)
	if next := s.nextCommand(p); next != "" {
		_, _ = fmt.Fprintf(s.out, "  %-10s%s\n", "Next", format.Printable(next)) // not wrapped, so it can be copied
	}
	_, _ = fmt.Fprintln(s.out)
}

// nextCommand suggests what to run after the failed proof p. If the scenario had faults and the diagnosis offers no
// fix, it suggests 'chaos shrink', which is available for files and for random faults. Otherwise it returns the command
// that reruns the scenario.
func (s *session) nextCommand(p reports.Proof) string {
	o := *s.opts
	o.Backend = p.Evidence.Env.Backend
	switch {
	case p.Failures()[0].Fix != "" || len(p.Faults) == 0: // shrinking would not help
	case o.file.path != "":
		return fmt.Sprintf("chaos shrink %s --seed %d%s", o.file, o.Seed, o.backendFlag())
	case p.Evidence.Scenario == scenarios.RandomFaults:
		return "chaos shrink" + o.randomFlags()
	}
	return p.Evidence.Command
}

// fileArguments are the command-line arguments of a file run: the file's path, and the server that overrides the one
// named in the file, if any.
type fileArguments struct{ path, server string }

// String formats the arguments for 'chaos shrink'.
func (f fileArguments) String() string {
	if f.server == "" {
		return plan.ShellQuote(f.path)
	}
	return plan.ShellQuote(f.path) + " --sut " + plan.ShellQuote(f.server)
}
