package reports

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// This file prepares an output folder for a new run without overwriting earlier evidence. The top level of the folder
// has a bundle, a directory of evidence, for each scenario that ran. Each run also has a numbered folder with its
// record, which takes the run's bundles when a later run needs their names. A run can be split into shards, which have
// the same ID. See [Run] for the layout, and runs_prune.go for what is eventually deleted.

const suiteLog = "ginkgo.log"

// suiteFiles are the files that a Ginkgo run writes in addition to its bundles and its index.
var suiteFiles = []string{JUnitFile, suiteLog}

// Begin records r as the newest run of the output folder out, which the caller must have locked. It moves away the
// bundles that r would overwrite, and prunes earlier runs that exceed the limits. notes describes both for the user.
//
// A run without scenarios is an announcement of the next run. It moves away all bundles, so that no earlier result can
// be mistaken for a result of the announced run.
func (r Run) Begin(out string) (notes []string, err error) {
	if notes, err = r.begin(out); err != nil {
		return notes, fmt.Errorf("prepare the output folder for a new run: %w", err)
	}
	return notes, nil
}

func (r Run) begin(out string) (notes []string, _ error) {
	if err := os.MkdirAll(out, 0o755); err != nil {
		return nil, err
	}
	// Add the folder's own bundles to its journal of attempts, before pruning deletes one that the journal lacks.
	if err := CollectAttempts(out, out); err != nil {
		return nil, err
	}
	if err := adoptUnrecorded(out, folderNames(r.Scenarios...)); err != nil {
		return nil, err
	}
	if err := r.fetchOtherShards(out); err != nil {
		return nil, err
	}
	earlier, err := readRuns(out)
	if err != nil {
		return nil, err
	}
	if notes, err = moveBundlesToRuns(out, earlier, r.Scenarios); err != nil {
		return notes, err
	}
	if len(earlier) > 0 && r.Info.Shard != "" && r.Info.ID == earlier[0].Info.ID { // shards may share a folder
		r.Scenarios = slices.Concat(r.Scenarios, earlier[0].Scenarios)
	}
	if err := r.add(out); err != nil {
		return notes, err
	}
	removed, err := prune(out)
	return append(notes, removed...), err
}

// fetchOtherShards handles a shard r whose sibling shards ran in this folder before some unrelated run did. It makes
// the siblings the newest run again, so that all shards in the folder form one run that can be checked and resumed.
func (r Run) fetchOtherShards(out string) error {
	if r.Info.Shard == "" {
		return nil
	}
	runs, err := readRuns(out)
	if err != nil {
		return err
	}
	for i, other := range runs {
		switch {
		case len(other.Scenarios) == 0: // an announcement: nothing before it may count as part of the new run
			return nil
		case other.Info.ID == r.Info.ID && i == 0: // the siblings are the newest run already
			return nil
		case other.Info.ID == r.Info.ID:
			return other.moveToTop()
		}
	}
	return nil
}

// add writes r's record under the next free number.
func (r Run) add(out string) (err error) {
	r.out = out
	r.Scenarios = slices.Compact(slices.Sorted(slices.Values(r.Scenarios)))
	if r.number, err = nextNumber(out); err != nil {
		return err
	}
	return r.write()
}

func nextNumber(out string) (int, error) {
	numbers, err := runNumbers(out)
	return slices.Max(append(numbers, 0)) + 1, err
}

// moveBundlesToRuns frees the top-level names of scenarios, or all names if scenarios is empty. It moves each bundle
// into the folder of the run that wrote it. runs must be sorted newest first.
func moveBundlesToRuns(out string, runs []Run, scenarios []string) (notes []string, _ error) {
	if err := removeIndex(out); err != nil {
		return nil, err
	}
	for i, r := range runs {
		names := slices.DeleteFunc(folderNames(r.Scenarios...), func(name string) bool {
			needed := len(scenarios) == 0 || slices.Contains(scenarios, strings.TrimSuffix(name, StalledSuffix))
			return !needed || !r.owns(name) || !IsBundle(filepath.Join(out, name))
		})
		if len(names) > 0 {
			notes = append(notes, fmt.Sprintf("moved %s of an earlier run to %s", plural(len(names), "bundle"), r.Dir()))
		}
		if i == 0 && exists(filepath.Join(out, suiteLog)) { // Ginkgo's files belong to the newest run
			names = append(names, suiteFiles...)
		}
		// An older run that loses no bundle need not be archived again, if it has its summary.
		if unchanged := i > 0 && len(names) == 0; unchanged && r.result.Summary != "" {
			continue
		}
		if err := errors.Join(moveAll(names, out, r.Dir()), r.archive()); err != nil {
			return notes, err
		}
	}
	return notes, nil
}

// removeIndex deletes the previous run's index. If the new run is killed, that index would otherwise be taken for its
// result.
func removeIndex(out string) error {
	if !exists(filepath.Join(out, IndexJSON)) {
		return nil
	}
	return removeFiles(out, IndexHTML, IndexMarkdown, IndexJSON)
}

// moveAll moves the named entries between two folders, skipping those that do not exist.
func moveAll(names []string, from, to string) error {
	for _, name := range names {
		if err := os.Rename(filepath.Join(from, name), filepath.Join(to, name)); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	return nil
}

// archive stores the run's result in its record, and writes an index page into the run's folder.
func (r Run) archive() error {
	x := newIndex(r.Dir(), r.Info, r.Bundles())
	r.result = runResult{x.Summary, worstStatus(x.proofs())}
	// An inconclusive scenario that nevertheless shows a failure of the build counts as a failure.
	if slices.ContainsFunc(x.proofs(), Proof.Accuses) {
		r.result.Status = StatusFail
	}
	page, err := newIndexPage(x)
	if err != nil {
		return err
	}
	page.Earlier = true
	return errors.Join(page.write(r.Dir()), r.write())
}

// adoptUnrecorded creates run records for the top-level bundles that no record accounts for. A folder that is not named
// after its scenario may be a user's copy, so it is left alone unless its name is in needed.
func adoptUnrecorded(out string, needed []string) error {
	known, err := readRuns(out)
	if err != nil {
		return err
	}
	dirs, err := Bundles(out)
	if err != nil {
		return err
	}
	found := map[string]Run{}
	for _, dir := range dirs {
		ev, _, evidenceErr := readEvidence(dir)
		name := filepath.Base(dir)
		id := ev.Plan.Run
		if !slices.Contains(folderNames(ev.Scenario), name) && !slices.Contains(needed, name) {
			continue
		}
		// Skip a bundle that a record accounts for. If its evidence is unreadable, the name alone has to decide.
		if slices.ContainsFunc(known, func(r Run) bool { return r.owns(name) && (evidenceErr != nil || r.Info.ID == id) }) {
			continue
		}
		r := found[id]
		r.include(name, ev)
		found[id] = r
	}
	for _, r := range slices.SortedFunc(maps.Values(found), func(a, b Run) int {
		return a.Info.Started.Compare(b.Info.Started)
	}) {
		// Prefer the details in the folder's index, if it belongs to this run.
		if x, err := readIndexFile(out); err == nil && x.Info.ID == r.Info.ID {
			r.Info = x.Info
		}
		if err := r.add(out); err != nil {
			return err
		}
	}
	return nil
}

// include adds a bundle to a run that is being reconstructed. The earliest bundle supplies the run's details.
func (r *Run) include(folder string, ev Evidence) {
	if r.Scenarios == nil || ev.Started.Before(r.Info.Started) {
		r.Info = RunInfo{ID: ev.Plan.Run, Seed: ev.Seed, Backend: ev.Env.Backend, Started: ev.Started}
		r.Plan = ev.Plan
	}
	r.Scenarios = append(r.Scenarios, strings.TrimSuffix(folder, StalledSuffix))
	r.Families = append(r.Families, ev.Family)
}
