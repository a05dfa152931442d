package outdir

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/internal/disk"
)

// This file prepares an output folder for resuming a run. The top level of that folder has a bundle, a directory of
// evidence, for each scenario of the newest run. Each run also has a numbered folder, which takes its bundles when a
// later run needs their names. A bundle is first sealed with a manifest, and then gets a proof with its verdicts.
//
// Resuming must never turn a failure into a pass, so what happens to each existing bundle depends on its result:
//
//   - An attempt that could not run, or was cut short without showing a failure, moves into the run's folder. The
//     scenario runs again.
//   - A first attempt that a measured problem of the machine has spoilt gets [StalledSuffix], and the scenario is rerun
//     once.
//   - Any other result stays, even an inconclusive one, and the scenario is not rerun. See [reports.Proof.Culprit].

// unfinishedInfix and a number are appended to the folder name of an unfinished attempt when its run is resumed.
const unfinishedInfix = ".unfinished-"

// Reopen makes r, which must come from [Runs], the newest run of its output folder again. The caller must have locked
// the folder. Reopen returns the scenarios that still have to run, and frees their folder names. Their earlier attempts
// are kept.
func (r Run) Reopen() (pending []string, _ error) {
	if err := r.moveToTop(); err != nil {
		return nil, fmt.Errorf("resume the run: %w", err)
	}
	for _, name := range r.Scenarios {
		dir := filepath.Join(r.out, name)
		if err := r.moveUnlessFinal(dir); err != nil {
			return nil, fmt.Errorf("resume %s: %w", name, err)
		}
		if !disk.Exists(dir) {
			pending = append(pending, name)
		}
	}
	return pending, nil
}

// moveToTop makes r the newest run, and moves its bundles back to the top level in place of those of later runs.
func (r *Run) moveToTop() error {
	runs, err := readRuns(r.out)
	if err != nil {
		return err
	}
	later := slices.DeleteFunc(runs, func(other Run) bool { return other.number <= r.number })
	if _, err := moveBundlesToRuns(r.out, later, r.Scenarios); err != nil {
		return err
	}
	if from := r.Dir(); len(later) > 0 { // the highest number is the newest run, and Dir depends on the number
		if r.number, err = nextNumber(r.out); err != nil {
			return err
		}
		if err := os.Rename(from, r.Dir()); err != nil {
			return err
		}
	}
	return moveAll(folderNames(r.Scenarios...), r.Dir(), r.out)
}

// moveUnlessFinal moves the bundle in dir away, unless its verdict is final.
func (r Run) moveUnlessFinal(dir string) error {
	if !disk.Exists(dir) {
		return nil
	}
	if !bundle.IsSealed(dir) { // killed before it was sealed
		return r.keepAttempt(dir)
	}
	switch p, err := finalProof(dir); {
	case err != nil:
		return err
	case p.Unfinished():
		return r.keepAttempt(dir)
	case p.MayRerun():
		return os.Rename(dir, dir+StalledSuffix)
	}
	return nil
}

// finalProof returns the proof of a sealed bundle. If the run was killed after sealing, finalProof first checks the
// claims and writes the proof, because the evidence may show a failure.
func finalProof(dir string) (reports.Proof, error) {
	if bundle.HasProof(dir) {
		return bundle.ReadProof(dir)
	}
	sealed, err := bundle.Open(dir)
	if err != nil {
		return reports.Proof{}, err
	}
	if err := disk.RemovePartial(dir); err != nil {
		return reports.Proof{}, err
	}
	return sealed.Finish()
}

// keepAttempt moves an unfinished attempt into the run's folder, under an unused name.
func (r Run) keepAttempt(dir string) error {
	for n := 1; ; n++ {
		if to := filepath.Join(r.Dir(), fmt.Sprint(filepath.Base(dir), unfinishedInfix, n)); !disk.Exists(to) {
			return os.Rename(dir, to)
		}
	}
}

// Resumable reports whether the run can be resumed, and has a scenario without a final verdict.
func (r Run) Resumable() bool {
	final := 0
	for _, dir := range r.Bundles() {
		if p, err := bundle.ReadProof(dir); err == nil && !p.Unfinished() && !p.MayRerun() {
			final++
		}
	}
	return r.Request != nil && final < len(r.Scenarios) // Request has the options with which to resume
}
