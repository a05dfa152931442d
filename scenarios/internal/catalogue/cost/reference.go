package cost

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
)

// This file chooses the reference for the scenario "cost", which checks that the build under test uses no more
// resources than the previous release. The reference is a running cluster of that release, or else counts that were
// recorded earlier. Both give figures, such as syncs per operation, for each kind of operation (a work).

//go:embed recorded.json
var recordedJSON []byte

// recordedCosts holds the expected figures of each work, by work name. It replaces the reference build when no
// previous release is available. It omits the works that vary and the [machineDependent] figures, because those depend
// on the number of cores.
type recordedCosts map[string]figures

// machineDependent lists the figures that cannot be compared across machines: times, and counts that Go's scheduler
// and per-core pools contribute to.
var machineDependent = []string{cpuTime, latency, syscalls, allocatedBytes}

func readRecord() (rec recordedCosts, _ error) {
	if err := json.Unmarshal(recordedJSON, &rec); err != nil {
		return nil, fmt.Errorf("read the recorded counts: %w", err)
	}
	return rec, nil
}

// expected returns the figures that the recorded build would show for one operation that takes the given seconds.
//
// It adds the idle usage for that time. A live reference cluster would do as much background work meanwhile, but
// the record may come from a faster machine, on which less background work fell into each operation.
func (rec recordedCosts) expected(work string, idle figures, seconds float64) figures {
	want := figures{}
	want.add(rec[work], 1)  // the second argument is a factor
	want.add(idle, seconds) // idle holds figures per second
	return want
}

// startReference starts a cluster of the previous release. If there is none, it loads the recorded counts instead.
// A build with the race detector cannot be compared with those counts, so it is compared with the build that stands
// in for the previous release.
func (t *comparison) startReference(ctx context.Context, r *engine.Run,
	recorded func() (recordedCosts, error)) (err error) {
	previous, found := r.Settings.Previous[r.Build.Kind]
	// If the previous release cannot be built, Previous may hold a substitute, whose StandsInFor is set.
	isPreviousRelease := found && previous.StandsInFor == ""
	switch {
	case isPreviousRelease: // start it below
	case found && r.Build.Race: // start the substitute below, and add a caveat to the report
		r.NotExamined("Costs compared with an earlier build: the recorded counts do not apply to race detector builds.")
	default:
		noteUnrecordedFigures(r)
		t.recorded, err = recorded()
		return err
	}
	r.Note("reference", fmt.Sprintf("%s %s, %s", previous.Kind, previous.Version, previous.Digest))
	spec := r.Cluster.Spec()
	spec.Build = previous
	t.reference, err = startCluster(ctx, r, "reference", spec)
	return err
}

// noteUnrecordedFigures marks the figures and works that a [recordedCosts] omits as [notCountedNote].
func noteUnrecordedFigures(r *engine.Run) {
	missing := slices.Clone(machineDependent)
	for _, w := range works {
		if w.hasVariableCost {
			missing = append(missing, w.name)
		}
	}
	for _, name := range missing {
		r.Note(notCountedNote, name)
	}
	r.NotExamined("Costs compared with a run of the previous release: recorded counts were used instead. They omit " +
		"the costs that depend on the number of cores: " + strings.Join(missing, ", ") + ".")
}
