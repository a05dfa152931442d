package outdir

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/internal/disk"
)

// This file keeps an output folder from growing without limit. A run writes a bundle, a directory of evidence, for
// each scenario. When a later run repeats a scenario, the old bundle moves to the earlier run's own subfolder,
// [Run.Dir]. Each new run calls prune to delete the oldest of those. The folder may also hold a user's files, so only
// files that a run is known to have written are deleted.
//
// A run's record is the file run.json in its subfolder. The deploy gate reads the records to choose the run that it
// checks, so a record can outlive its bundles.

// Limits on the earlier runs whose replaced bundles an output folder keeps. One earlier run is always kept, whatever
// its size.
const (
	keptRuns  = 20
	keptBytes = 2 << 30
)

// prune deletes the bundles of earlier runs, oldest first, until the limits are met. Two kinds of run are deleted last:
// failed runs, and runs that no later run has superseded, because the deploy gate may still choose such a run.
func prune(out string) (notes []string, _ error) {
	runs, err := readRuns(out)
	if err != nil {
		return nil, err
	}
	var deleteFirst, deleteLast []Run
	var total int64
	sizes := map[int]int64{}
	// runs is sorted newest first, and runs[0] is the run that is beginning.
	for _, r := range slices.Backward(runs[1:]) {
		size := r.size()
		sizes[r.number] = size
		total += size
		switch current := !r.superseded(runs); {
		case r.isAnnouncement(): // a record without scenarios, which only announced the next run
			err = errors.Join(err, r.remove(runs))
		case current && size == 0: // no bundles to delete, and the record must stay
		case current || r.result.Status == reports.StatusFail:
			deleteLast = append(deleteLast, r)
		default:
			deleteFirst = append(deleteFirst, r)
		}
	}
	for queue := slices.Concat(deleteFirst, deleteLast); err == nil && len(queue) > 1; queue = queue[1:] {
		if len(queue) <= keptRuns && total <= keptBytes {
			break
		}
		r := queue[0]
		total -= sizes[r.number]
		err = r.remove(runs)
		notes = append(notes, fmt.Sprintf("removed the bundles in %s (%s): a folder keeps %d earlier runs, or %d GiB",
			r.Dir(), strings.TrimSuffix(r.result.Summary, "."), keptRuns, keptBytes>>30))
	}
	return notes, err
}

// superseded reports whether a single later run includes all of r's scenarios.
func (r Run) superseded(runs []Run) bool {
	return slices.ContainsFunc(runs, func(other Run) bool {
		lacks := func(scenario string) bool { return !slices.Contains(other.Scenarios, scenario) }
		return other.number > r.number && !slices.ContainsFunc(r.Scenarios, lacks)
	})
}

// size returns the total size of the readable bundles in [Run.Dir].
func (r Run) size() (bytes int64) {
	dirs, _ := bundle.List(r.Dir())
	for _, dir := range dirs {
		bytes += bundle.Size(dir)
	}
	return bytes
}

// remove deletes the bundles in [Run.Dir], but no file that the run did not write. The record is kept until the run is
// superseded, so that the gate does not fall back to an older run.
func (r Run) remove(runs []Run) error {
	dirs, err := bundle.List(r.Dir())
	for _, dir := range dirs {
		err = errors.Join(err, bundle.Remove(dir))
	}
	switch {
	case err != nil:
		return err
	case !r.superseded(runs):
		return r.archive() // rewrites the record and the index page, without the deleted bundles
	}
	defer disk.RemoveEmpty(r.Dir())
	return disk.RemoveFiles(r.Dir(), slices.Concat(suiteFiles, []string{IndexHTML, runFile})...)
}
