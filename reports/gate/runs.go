package gate

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/outdir"
)

// This file chooses which run of an output folder the gate evaluates: the judged run. The choice depends on what each
// run planned, never on its result. For example, rerunning one scenario after a full run leaves the full run as the
// judged run. But a newer full run is chosen even if it failed or was killed, so the gate cannot fall back to an older
// pass. The same goes for a newer run that is still to be completed, if it tests something else; see [Gate.Successor].
//
// The gate decides whether a build may be released, according to a Policy. Each execution of a scenario (an
// attempt) leaves a bundle, a folder with its evidence and verdict. An output folder has the latest bundles at its
// top, the earlier runs in the hidden outdir.RunsFolder, and a journal that lists every attempt.

// A Choice is the gate's input: the bundles of the judged run, and all attempts recorded in the same folders.
type Choice struct {
	Dirs []string   // the bundles of the judged run
	Run  outdir.Run // the record of the judged run; zero if the folder has none

	folder         string           // the output folder that has Run
	attempts       []outdir.Attempt // of all runs, oldest first
	runID          string           // of the judged run, if a folder records it
	notes          []string         // remarks for the user about the choice
	resumeCommands []string         // commands that would finish an interrupted run
}

// Choose lists the bundles in args like [Expand], but selects one run from each folder that has several. It selects the
// newest run that planned everything the policy requires, whatever its result. If there is no such run, it selects the
// newest run.
func (g Gate) Choose(args []string) (Choice, error) {
	var c Choice
	for _, arg := range args {
		if err := g.chooseFrom(&c, arg); err != nil {
			return c, err
		}
	}
	var err error
	c.attempts, err = outdir.Attempts(outputFolders(args)...)
	return c, err
}

// ChooseIfAny is like [Gate.Choose] for one output folder, but accepts a folder in which nothing has run yet. Such a
// folder may still have a journal, which a retried CI job has restored.
func (g Gate) ChooseIfAny(folder string) (Choice, error) {
	if dirs, _ := bundle.List(folder); len(dirs) > 0 || exists(filepath.Join(folder, outdir.RunsFolder)) {
		return g.Choose([]string{folder})
	}
	attempts, err := outdir.Attempts(folder)
	return Choice{attempts: attempts}, err
}

// chooseFrom adds the judged run of one folder to c.
func (g Gate) chooseFrom(c *Choice, folder string) error {
	runs, runsErr := outdir.Runs(folder)
	if len(runs) > 0 {
		if err := checkListed(folder); err != nil { // every bundle in the folder's index must be present
			return err
		}
		g.chooseRecorded(c, folder, runs)
		return nil
	}
	// The folder has no readable run records (in outdir.RunsFolder). Expand lists its bundles, and an error from Expand
	// takes precedence over runsErr.
	dirs, err := Expand([]string{folder})
	if err != nil {
		return err
	}
	if runsErr != nil {
		return runsErr
	}
	if !hasJournal(folder) {
		c.Dirs = append(c.Dirs, dirs...)
		return nil
	}
	return g.chooseFromJournal(c, folder, dirs)
}

// chooseRecorded adds the judged run to c, for a folder that has run records. runs must be sorted newest first.
func (g Gate) chooseRecorded(c *Choice, folder string, runs []outdir.Run) {
	chosen := g.renamedPolicy().newestPlanned(runs) // renamedPolicy translates outdated scenario names
	partial := -1
	if g.Successor != nil {
		partial = g.Successor(runs[:chosen], runs[chosen], g.Policy.Build)
	}
	if partial >= 0 {
		chosen = partial
	}
	run := runs[chosen]
	c.Dirs = append(c.Dirs, run.Bundles()...)
	c.runID = run.Info.ID
	c.Run = run
	c.folder = folder
	if chosen > 0 && partial < 0 {
		c.notes = append(c.notes, fmt.Sprintf("The gate checked run %s, see %s. It is the newest run that planned every "+
			"scenario that the policy requires.",
			run.Info.ID, filepath.Join(run.Dir(), outdir.IndexHTML)))
	}
	if !hasJournal(folder) {
		c.notes = append(c.notes, fmt.Sprintf("%s is missing, so the gate knows only the attempts that have a bundle.",
			filepath.Join(folder, outdir.JournalFile)))
	}
	if !run.Resumable() {
		return
	}
	command := run.Resume
	if g.ResumeCommand != nil {
		command = g.ResumeCommand(run, folder)
	}
	if command != "" {
		c.resumeCommands = append(c.resumeCommands, command)
	}
}

// chooseFromJournal handles a copy of an output folder that lacks [outdir.RunsFolder], as a CI artifact may. The
// top-level bundles can belong to several runs, and the journal says which run wrote each.
func (g Gate) chooseFromJournal(c *Choice, folder string, dirs []string) error {
	attempts, err := outdir.Attempts(folder)
	if err != nil {
		return err
	}
	var runs []outdir.Run // the newest first
	bundles := map[string][]string{}
	for _, a := range slices.Backward(attempts) {
		if !slices.Contains(dirs, a.Dir) {
			continue
		}
		if bundles[a.Run.ID] == nil {
			runs = append(runs, runOf(a, attempts))
		}
		bundles[a.Run.ID] = append(bundles[a.Run.ID], a.Dir)
	}
	if len(runs) < 2 {
		c.Dirs = append(c.Dirs, dirs...)
		return nil
	}
	chosen := g.renamedPolicy().newestPlanned(runs)
	c.runID = runs[chosen].Info.ID
	c.Dirs = append(c.Dirs, slices.Sorted(slices.Values(bundles[c.runID]))...)
	if chosen > 0 {
		c.notes = append(c.notes, fmt.Sprintf("The gate checked run %s. It is the newest run that planned every scenario "+
			"that the policy requires.",
			c.runID))
	}
	return nil
}

// runOf reconstructs the run of an attempt whose bundle is present. If the bundle is damaged, the run has no plan. It
// then satisfies plannedBy, so the gate can choose it and report the damage.
func runOf(present outdir.Attempt, all []outdir.Attempt) outdir.Run {
	run := outdir.Run{Info: reports.RunInfo{ID: present.Run.ID}}
	if p, err := bundle.ReadProof(present.Dir); err == nil {
		run.Plan = p.Evidence.Plan
	}
	for _, a := range all {
		if a.Run == present.Run {
			run.Families = append(run.Families, a.Family)
		}
	}
	return run
}

// outputFolders returns the folders whose attempts count. An argument that is a single bundle or an earlier run is
// replaced by its enclosing output folder, so that listing only the good bundles cannot hide a failure.
func outputFolders(args []string) []string {
	var folders []string
	for _, arg := range args {
		folder := filepath.Clean(arg)
		isBundle := bundle.Is(folder)
		if isBundle {
			folder = filepath.Join(folder, "..")
		}
		abs, err := filepath.Abs(folder)
		if err == nil && filepath.Base(filepath.Dir(abs)) == outdir.RunsFolder { // the folder of an earlier run
			folder = filepath.Join(folder, "..", "..")
		}
		// A bundle that was copied on its own can be anywhere, and the folders next to it are unrelated.
		copiedAlone := isBundle && !hasJournal(folder) && !exists(filepath.Join(folder, outdir.RunsFolder))
		if !copiedAlone && !slices.Contains(folders, folder) {
			folders = append(folders, folder)
		}
	}
	return folders
}

func hasJournal(folder string) bool { return exists(filepath.Join(folder, outdir.JournalFile)) }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// newestPlanned returns the index of the judged run in runs, which must be sorted newest first.
func (p Policy) newestPlanned(runs []outdir.Run) int {
	return max(slices.IndexFunc(runs, p.plannedBy), 0) // the newest run if none planned enough
}

// plannedBy reports whether r planned everything that the policy requires. It is true if r's plan is unknown.
func (p Policy) plannedBy(r outdir.Run) bool {
	required := slices.Clone(p.Require)
	if p.RequireDefaults {
		required = append(required, r.Plan.Defaults...)
	}
	if p.RequireRegressions {
		required = append(required, r.Plan.Regressions...)
	}
	for _, b := range p.Bounds {
		required = append(required, b.Scenario)
	}
	planned := plannedNames(r)
	lacks := func(name string) bool { return !slices.Contains(planned, name) }
	return len(r.Plan.Scenarios) == 0 || !slices.ContainsFunc(required, lacks)
}

// plannedNames returns the scenarios and families (groups of scenarios) that a policy can require of a run. It
// includes the scenarios that the run asked for but could not plan for the build.
func plannedNames(r outdir.Run) []string {
	return slices.Concat(r.Plan.Scenarios, r.Families, slices.Collect(maps.Keys(r.Plan.LeftOut)))
}

// Judgeable returns the bundles that need a signature: the result of [Expand], plus the bundles of each earlier run
// that [Gate.Choose] would select under some policy. It leaves out what a killed scenario has left, unless args names
// it: such a bundle has no verdict to sign, and the gate passes no run that contains it.
func Judgeable(args []string) ([]string, error) {
	dirs, err := Expand(args)
	if err != nil {
		return nil, err
	}
	for _, folder := range args {
		runs, err := outdir.Runs(folder)
		if err != nil {
			return nil, err
		}
		for i, run := range runs {
			if strictestPolicy(run).newestPlanned(runs) == i {
				dirs = append(dirs, run.Bundles()...)
			}
		}
	}
	dirs = slices.DeleteFunc(dirs, func(dir string) bool { return !bundle.HasProof(dir) && !slices.Contains(args, dir) })
	if len(dirs) == 0 {
		return nil, errors.New("no scenario has finished")
	}
	slices.Sort(dirs)
	return slices.Compact(dirs), nil
}

// strictestPolicy returns a policy that requires everything r planned. If a later run meets even this policy, the gate
// prefers that later run under every policy.
func strictestPolicy(r outdir.Run) Policy {
	return Policy{
		Require:            plannedNames(r),
		RequireDefaults:    Policy{RequireDefaults: true}.plannedBy(r),
		RequireRegressions: Policy{RequireRegressions: true}.plannedBy(r),
	}
}
