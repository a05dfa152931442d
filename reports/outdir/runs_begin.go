package outdir

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/internal/disk"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/reports/text"
)

// This file prepares an output folder for a new run without overwriting earlier evidence. The top level of the folder
// has a bundle, a directory of evidence, for each scenario that ran. Each run also has a numbered folder with its
// record, which takes the run's bundles when a later run needs their names. A run can be split into shards, which have
// the same ID. See [Run] for the layout, and runs_prune.go for what is eventually deleted.
//
// A scenario can have two bundles (folderNames): one under its name, and one with [StalledSuffix] for an attempt that
// was rerun. A run owns a top-level name if it was the last to run that scenario, and has not taken the bundle into its
// numbered folder yet.

const suiteLog = "ginkgo.log"

// suiteFiles are the files that a Ginkgo run writes in addition to its bundles and its index.
var suiteFiles = []string{bundle.JUnitFile, suiteLog}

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

// Extend is like [Run.Begin], but adds r's scenarios to the run that has r's ID. r's plan must include the plan of
// that run.
func (r Run) Extend(out string) (notes []string, _ error) {
	r.extends = true
	return r.Begin(out)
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
	if err := r.reopenEarlierParts(out); err != nil {
		return nil, err
	}
	earlier, err := readRuns(out)
	if err != nil {
		return nil, err
	}
	if notes, err = moveBundlesToRuns(out, earlier, r.Scenarios); err != nil {
		return notes, err
	}
	isPartOfRun := r.Info.Shard != "" || r.extends
	if isPartOfRun && len(earlier) > 0 && earlier[0].Info.ID == r.Info.ID { // r's record takes over the earlier part
		r.Scenarios = slices.Concat(r.Scenarios, earlier[0].Scenarios)
	}
	if err := r.recordAsNewest(out); err != nil {
		return notes, err
	}
	removed, err := prune(out)
	return append(notes, removed...), err
}

// isAnnouncement reports whether r only announces the next run; see [Run.Begin].
func (r Run) isAnnouncement() bool { return len(r.Scenarios) == 0 }

// reopenEarlierParts makes the earlier parts of r's run the newest run again, if an unrelated run has used the
// folder since. All shards in the folder then form one run that can be checked and resumed. For example, after shard
// 1/2 of run A and then run B, beginning shard 2/2 of A moves the bundles of shard 1/2 back to the top level.
func (r Run) reopenEarlierParts(out string) error {
	if r.Info.Shard == "" && !r.extends {
		return nil
	}
	runs, err := readRuns(out)
	if err != nil {
		return err
	}
	for i, other := range runs {
		switch {
		case other.isAnnouncement(): // nothing before it may count as part of the new run
			return nil
		case other.Info.ID == r.Info.ID && i == 0: // the siblings are the newest run already
			return nil
		case other.Info.ID == r.Info.ID:
			return other.moveToTop()
		}
	}
	return nil
}

// recordAsNewest writes r's record under the next free number.
func (r Run) recordAsNewest(out string) (err error) {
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
			return !needed || !r.owns(name) || !bundle.Is(filepath.Join(out, name))
		})
		if len(names) > 0 {
			notes = append(notes, fmt.Sprintf("moved %s of an earlier run to %s", text.Plural(len(names), "bundle"), r.Dir()))
		}
		newest := i == 0
		if newest && disk.Exists(filepath.Join(out, suiteLog)) { // Ginkgo's files belong to the newest run
			names = append(names, suiteFiles...)
		}
		archived := r.result.Summary != ""
		if archived && !newest && len(names) == 0 { // nothing has changed since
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
	if !disk.Exists(filepath.Join(out, IndexJSON)) {
		return nil
	}
	return disk.RemoveFiles(out, IndexHTML, IndexMarkdown, IndexJSON)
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
	r.result = runResult{x.Summary, reports.WorstStatus(x.Proofs())}
	// An inconclusive scenario that nevertheless shows a failure of the build counts as a failure.
	if slices.ContainsFunc(x.Proofs(), reports.Proof.ShowsFailure) {
		r.result.Status = reports.StatusFail
	}
	page, err := render.ArchivedIndexPage(x)
	if err != nil {
		return err
	}
	return errors.Join(disk.WriteFile(filepath.Join(r.Dir(), IndexHTML), page), r.write())
}

// adoptUnrecorded creates run records for the top-level bundles that no record accounts for, such as the bundles of a
// release that wrote no records. Without a record, moveBundlesToRuns would not move a bundle out of the new run's way.
func adoptUnrecorded(out string, needed []string) error {
	runs, err := reconstructRuns(out, needed)
	if err != nil {
		return err
	}
	for _, r := range runs {
		// Prefer the details in the folder's index, if it belongs to this run.
		if x, err := readIndexFile(out); err == nil && x.Info.ID == r.Info.ID {
			r.Info = x.Info
		}
		if err := r.recordAsNewest(out); err != nil {
			return err
		}
	}
	return nil
}

// reconstructRuns groups the unrecorded top-level bundles into runs, oldest first. A folder that is not named after its
// scenario may be a user's copy, so it is left alone unless its name is in needed.
func reconstructRuns(out string, needed []string) ([]Run, error) {
	recorded, err := readRuns(out)
	if err != nil {
		return nil, err
	}
	dirs, err := bundle.List(out)
	if err != nil {
		return nil, err
	}
	byID := map[string]Run{}
	for _, dir := range dirs {
		ev, evidenceErr := bundle.ReadEvidence(dir)
		name := filepath.Base(dir)
		runID := ev.Plan.Run
		namedAfterScenario := slices.Contains(folderNames(ev.Scenario), name)
		if !namedAfterScenario && !slices.Contains(needed, name) {
			continue
		}
		// If the bundle's evidence is unreadable, the name alone has to decide.
		wroteBundle := func(r Run) bool { return r.owns(name) && (evidenceErr != nil || r.Info.ID == runID) }
		if slices.ContainsFunc(recorded, wroteBundle) {
			continue
		}
		r := byID[runID]
		r.include(name, ev)
		byID[runID] = r
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b Run) int { return a.Info.Started.Compare(b.Info.Started) }), nil
}

// include adds a bundle to a run that is being reconstructed. The earliest bundle supplies the run's details.
func (r *Run) include(folder string, ev reports.Evidence) {
	if r.Scenarios == nil || ev.Started.Before(r.Info.Started) {
		r.Info = reports.RunInfo{ID: ev.Plan.Run, Seed: ev.Seed, Backend: ev.Env.Backend, Started: ev.Started}
	}
	r.Plan = r.Plan.Latest(ev.Plan)
	r.Scenarios = append(r.Scenarios, strings.TrimSuffix(folder, StalledSuffix))
	r.Families = append(r.Families, ev.Family)
}
