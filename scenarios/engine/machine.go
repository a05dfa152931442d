package engine

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/machine"
)

// This file keeps problems of a real machine from failing the build under test. See package machine.

// checkMachine is the activity that a harness error about the machine names.
const checkMachine = "check the machine"

// localData is implemented by backends that know where on this host their nodes keep their data.
type localData interface{ DataDir() string }

// readMachine is a variable so that tests can simulate a machine with problems.
var readMachine = machine.Read

// watchMachine starts to watch the machine, unless it is simulated. It returns why the machine cannot run a cluster.
func (r *Run) watchMachine(ctx context.Context) error {
	if !r.canStall() {
		return nil
	}
	dir := ""
	if r.Scenario.NoCluster {
		dir = os.TempDir() // Go tests start their own servers there
	} else if b, ok := r.Settings.Backend.(localData); ok {
		dir = b.DataDir()
	}
	r.machine = machine.Watch(ctx, func() machine.Reading { return readMachine(dir) }, r.Rec.Now)
	return r.machine.Trouble().Shortage()
}

// blameMachine records a harness error if the machine ended a server or ran short of a resource. The error makes
// the scenario inconclusive. Without it, the outage that follows would fail the claims about availability.
func (r *Run) blameMachine() {
	if _, crashed := r.firstUnplannedExit(); crashed {
		return // the build has failed, whatever else happened
	}
	err := r.machine.Trouble().Shortage()
	if err == nil {
		err = r.exitByMachine()
	}
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		// A proof quotes the first error, and the errors of steps are only consequences.
		r.errs = slices.Insert(r.errs, 0, failure{r.Rec.Now(), checkMachine + ": " + err.Error()})
	}
}

// exitByMachine describes the first unplanned exit that the machine caused, or returns nil.
func (r *Run) exitByMachine() (err error) {
	if r.machine == nil || !r.claimsExits() {
		return nil
	}
	r.Rec.Last(func(h *history.History) {
		if result := check.Judge(r.exitChecker(), h); result.Code == check.CodeMachineFailed {
			err = errors.New(result.Reason)
		}
	})
	return err
}
