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

// This file keeps problems of the host machine, such as a resource shortage, from being blamed on the build under test.
// It reports them as harness errors: failures of the test itself, which make the run inconclusive. Package machine
// detects the problems.

// machineErrorPrefix is the prefix of harness errors about the host machine.
const machineErrorPrefix = "check the machine"

// localData is implemented by backends that know where on this host their nodes keep their data.
type localData interface{ DataDir() string }

// readMachine is a variable so that tests can simulate a machine with problems.
var readMachine = machine.Read

// watchMachine starts to monitor the host machine, unless the run is simulated. It returns an error if the machine
// is already too short of a resource to run a cluster.
func (r *Run) watchMachine(ctx context.Context) error {
	if !r.canStall() { // only a real machine can stall, so this is the simulation or has no backend
		return nil
	}
	dir := "" // where the nodes keep their data, if that is known
	if r.Scenario.Mode.NoCluster {
		dir = os.TempDir() // Go tests start their own servers there
	} else if b, ok := r.Settings.Backend.(localData); ok {
		dir = b.DataDir()
	}
	r.machine = machine.Watch(ctx, func() machine.Reading { return readMachine(dir) }, r.Rec.Now)
	return r.machine.Problems().ShortageError()
}

// recordMachineError records a harness error if the machine killed a server or ran short of a resource. The error makes
// the scenario inconclusive. Without it, the resulting outage would fail the availability claims.
func (r *Run) recordMachineError() {
	if _, crashed := r.firstUnplannedExit(); crashed {
		return // the build has failed, whatever else happened
	}
	err := r.machine.Problems().ShortageError()
	if err == nil {
		err = r.exitByMachine()
	}
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		// Insert at the front: the run's report quotes the first error, and the steps' errors are only consequences.
		r.errs = slices.Insert(r.errs, 0, failure{r.Rec.Now(), machineErrorPrefix + ": " + err.Error()})
	}
}

// exitByMachine describes the first unplanned exit that the machine caused, or returns nil.
func (r *Run) exitByMachine() (err error) {
	// Exits mean nothing in a run that does not check for unplanned exits.
	if r.machine == nil || !r.claimsExits() {
		return nil
	}
	r.Rec.Last(func(h *history.History) {
		// Run the checker for unplanned exits on the history so far. Its result code says whether the machine is to
		// blame.
		if result := check.Judge(r.exitChecker(), h); result.Code == check.CodeMachineFailed {
			err = errors.New(result.Reason)
		}
	})
	return err
}
