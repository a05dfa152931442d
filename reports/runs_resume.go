package reports

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/reports/check"
)

// unfinishedInfix and a number are added to the folder of an attempt that a resumed run makes again.
const unfinishedInfix = ".unfinished-"

// Reopen makes a run of [Runs] the newest of its folder again, which the caller has locked. It returns the scenarios
// that are to run, and frees their names. Their earlier attempts are kept.
func (r Run) Reopen() (pending []string, _ error) {
	if err := r.moveToTop(); err != nil {
		return nil, fmt.Errorf("resume the run: %w", err)
	}
	for _, name := range r.Scenarios {
		dir := filepath.Join(r.out, name)
		if err := r.setAside(dir); err != nil {
			return nil, fmt.Errorf("resume %s: %w", name, err)
		}
		if !exists(dir) {
			pending = append(pending, name)
		}
	}
	return pending, nil
}

func (r *Run) moveToTop() error {
	runs, err := readRuns(r.out)
	if err != nil {
		return err
	}
	later := slices.DeleteFunc(runs, func(other Run) bool { return other.number <= r.number })
	if _, err := vacate(r.out, later, r.Scenarios); err != nil {
		return err
	}
	if from := r.Dir(); len(later) > 0 {
		if r.number, err = nextNumber(r.out); err != nil {
			return err
		}
		if err := os.Rename(from, r.Dir()); err != nil {
			return err
		}
	}
	return moveAll(folderNames(r.Scenarios...), r.Dir(), r.out)
}

// setAside moves a bundle away, unless its verdict stands.
func (r Run) setAside(dir string) error {
	if !exists(dir) {
		return nil
	}
	if !exists(filepath.Join(dir, ManifestFile)) && !wasJudged(dir) {
		return r.keepAttempt(dir)
	}
	switch p, err := finalProof(dir); {
	case err != nil:
		return err
	case p.unfinished():
		return r.keepAttempt(dir)
	case p.repeatable():
		return os.Rename(dir, dir+StalledSuffix)
	}
	return nil
}

// finalProof also judges the evidence of a run that was killed after the seal. It may show a failure.
func finalProof(dir string) (Proof, error) {
	if wasJudged(dir) {
		return ReadProof(dir)
	}
	sealed, err := Open(dir)
	if err != nil {
		return Proof{}, err
	}
	partial, _ := fs.Glob(os.DirFS(dir), partialFiles) // the pattern is well-formed
	if err := removeFiles(dir, partial...); err != nil {
		return Proof{}, err
	}
	return sealed.Finish()
}

func (r Run) keepAttempt(dir string) error {
	for n := 1; ; n++ {
		if to := filepath.Join(r.Dir(), fmt.Sprint(filepath.Base(dir), unfinishedInfix, n)); !exists(to) {
			return os.Rename(dir, to)
		}
	}
}

// Resumable reports whether [Run.Reopen] would find something to do.
func (r Run) Resumable() bool {
	standing := 0
	for _, dir := range r.Bundles() {
		if p, err := ReadProof(dir); err == nil && !p.unfinished() && !p.repeatable() {
			standing++
		}
	}
	return r.Request != nil && standing < len(r.Scenarios)
}

// unfinished reports whether the scenario could not run, or was interrupted before it had shown harm.
func (p Proof) unfinished() bool {
	return p.Status == StatusNotRun || p.Evidence.Interrupted && !p.Accuses()
}

// repeatable reports whether another run may count in the place of this one.
func (p Proof) repeatable() bool {
	return p.Status == StatusInconclusive && p.Evidence.Repeats == "" && !p.Accuses()
}

// Accuses reports whether a claim has failed. An error of the harness makes such a proof inconclusive. It can explain
// an outage, and replicas that had no time to catch up. It explains no crash, loss or wrong answer.
func (p Proof) Accuses() bool {
	return p.Status == StatusFail || slices.ContainsFunc(p.Claims, func(r ClaimResult) bool {
		comparedTooSoon := r.Claim.Spec.Checker == check.ReplicaAgreement{}.Name() && p.endedEarly()
		return gravityOf(r) < check.HarmOutage && !comparedTooSoon
	})
}
