package runner

import (
	"fmt"
	"io/fs"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/internal/plan"
)

// readFinding reads a finding, which is a failure saved by exploration, and returns the plan that replays it.
func readFinding(path string) (explore.Finding, plan.Plan, error) {
	f, err := explore.ReadFinding(path)
	if err != nil {
		return f, plan.Plan{}, err
	}
	p, err := f.Plan()
	p.Command = explore.RunCommand(path)
	return f, p, err
}

// reproductionVerdict returns a message that says whether the run with proof p reproduced finding f. bundle is that
// run's bundle, and path is the finding's file.
//
// A proof holds the verdicts of a run's claims (checks), and a bundle is the folder with its logs. ShownBy returns
// the failed claims that match the finding. LoggedIn reports whether the logs also have the finding's error, if it
// needs one.
func reproductionVerdict(f explore.Finding, p reports.Proof, bundle fs.FS, path string) string {
	what := fmt.Sprintf("The finding %s, on the backend %s:", f.Name(), p.Evidence.Env.Backend)
	switch claims, err := f.ShownBy(p, bundle); {
	case err != nil:
		return fmt.Sprintf("%s UNDECIDED. The run cannot be compared with the finding: %v.", what, err)
	case len(claims) > 0 && !f.LoggedIn(bundle):
		return what + " UNDECIDED. The cluster does not recover, but no node logs the error of the finding."
	case len(claims) > 0:
		return fmt.Sprintf("%s REPRODUCED by %s.", what, strings.Join(claims, ", "))
	case p.Status == reports.StatusPass:
		return what + " NOT REPRODUCED. One run does not refute it: it may need a timing that is rare."
	case f.IsScript():
		return what + " UNDECIDED, for the reason above."
	}
	return fmt.Sprintf("%s UNDECIDED, for the reason above. Faults that overlap may hide each other from their "+
		"probes: 'chaos shrink %s' removes those that are not needed.", what, plan.ShellQuote(path))
}
