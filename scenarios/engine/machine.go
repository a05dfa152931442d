package engine

import (
	"context"
	"os"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/machine"
	"github.com/unibus/unibus/sut/cluster"
)

// This file keeps problems of the host machine, such as a resource shortage, from being blamed on the build under test.
// It records them as [reports.MachineProblem], and also as harness errors, which make the run inconclusive. Any other
// harness error counts against the build, because a server can cause it: a hung node makes a fault's probe time out.

// machineErrorPrefix is the prefix of harness errors about the host machine.
const machineErrorPrefix = "check the machine"

// localData is implemented by backends that know where on this host their nodes keep their data.
type localData interface{ DataDir() string }

// remoteBackend is implemented by backends that depend on another service, such as a container engine.
type remoteBackend interface {
	Ping(ctx context.Context) error
}

// readMachine is a variable so that tests can simulate a machine with problems.
var readMachine = machine.Read

// watchMachine starts to monitor the host machine, unless the run is simulated. It returns false if the machine is
// already too short of a resource to run a cluster.
func (r *Run) watchMachine(ctx context.Context) bool {
	if !r.canStall() { // only a real machine can stall, so this is the simulation or has no backend
		return true
	}
	dir := "" // where the nodes keep their data, if that is known
	if r.Scenario.Mode.NoCluster {
		dir = os.TempDir() // Go tests start their own servers there
	} else if b, ok := r.Settings.Backend.(localData); ok {
		dir = b.DataDir()
	}
	r.machine = machine.Watch(ctx, func() machine.Reading { return readMachine(dir) }, r.meteredNodes, r.Rec.Now)
	shortage := r.machine.Problems(ctx).Shortage()
	r.blameMachine(shortage)
	return shortage == nil
}

func (r *Run) meteredNodes() (nodes []cluster.Metered) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range r.watched {
		if metered, ok := n.(cluster.Metered); ok {
			nodes = append(nodes, metered)
		}
	}
	return nodes
}

// recordMachineError makes the scenario inconclusive if the machine killed a server or ran short of a resource.
// Otherwise the resulting outage would fail the availability claims.
func (r *Run) recordMachineError(ctx context.Context) {
	if _, crashed := r.firstUnplannedExit(); crashed {
		return // the build has failed, whatever else happened
	}
	problems := r.machine.Problems(ctx)
	if err := problems.NodesFilledDisk(); err != nil {
		r.failFirst(err.Error())
		return
	}
	problem := problems.Shortage()
	if problem == nil {
		problem = r.exitByMachine()
	}
	if problem == nil {
		problem = r.backendOutage(ctx, problems.NodesLastReached())
	}
	r.blameMachine(problem)
}

// blameMachine records a problem of the machine, unless it is nil.
func (r *Run) blameMachine(problem *reports.MachineProblem) {
	if problem != nil {
		r.machineProblem = problem
		r.failFirst(problem.Reason)
	}
}

// failFirst records a harness error before all others: the run's report quotes the first error, and the steps' errors
// are only consequences.
func (r *Run) failFirst(reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.errs = slices.Insert(r.errs, 0, failure{r.Rec.Now(), machineErrorPrefix + ": " + reason})
}

// exitByMachine describes the first unplanned exit that the machine caused, or returns nil.
func (r *Run) exitByMachine() (problem *reports.MachineProblem) {
	// Exits mean nothing in a run that does not check for unplanned exits.
	if r.machine == nil || !r.claimsExits() {
		return nil
	}
	r.Rec.Last(func(h *history.History) {
		// Run the checker for unplanned exits on the history so far. Its result code says whether the machine is to
		// blame.
		result := check.Judge(r.exitChecker(), h)
		if result.Code != check.CodeMachineFailed {
			return
		}
		first := h.End()
		for i := range h.Events {
			if x, ok := h.Events[i].Exit(); ok && x.Machine != "" {
				first = min(first, x.At)
			}
		}
		problem = machine.ProblemAt(first, result.Reason)
	})
	return problem
}

// backendOutage returns a problem if the harness has had an error, and the backend's service does not answer. The
// service is known to have worked until workedAt.
func (r *Run) backendOutage(ctx context.Context, workedAt int64) *reports.MachineProblem {
	backend, ok := r.Settings.Backend.(remoteBackend)
	if !ok || len(r.errs) == 0 {
		return nil
	}
	if err := backend.Ping(context.WithoutCancel(ctx)); err != nil {
		return &reports.MachineProblem{Reason: "the container engine does not answer: " + err.Error(), Since: workedAt}
	}
	return nil
}
