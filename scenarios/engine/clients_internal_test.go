package engine

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/workload"
)

func TestOnlyIndependentWorkloadsAreReadBackTogether(t *testing.T) {
	var ws []*activeWorkload
	for _, w := range []workload.Workload{&workload.Streams{}, &workload.KV{}, &workload.WorkQueue{}, &workload.Copy{},
		&workload.Copy{}, &workload.Watcher{}, &workload.Described{}} {
		ws = append(ws, &activeWorkload{Workload: w})
	}
	var sizes []int
	for _, batch := range drainBatches(ws) {
		sizes = append(sizes, len(batch))
	}
	if want := []int{3, 1, 1, 2}; !slices.Equal(sizes, want) {
		t.Errorf("the batches have %v workloads, want %v", sizes, want)
	}
}
