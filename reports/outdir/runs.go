package outdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/internal/disk"
)

// This file records which run wrote which bundles, so that several runs can share an output folder without destroying
// each other's results. A bundle is the folder with one scenario's evidence, and its proof is the file with the
// verdict.

// RunsFolder is the subfolder of an output folder that holds run records and replaced bundles. It is hidden, so that
// the pattern proofs/*/ matches only bundles.
const RunsFolder = ".runs"

const (
	runFile   = "run.json"
	runFormat = "unibus-run/1"
)

// A Run is the record of one run that has written to an output folder. Its bundles stay at the top level of the folder
// until a later run needs their names:
//
//	proofs/cold-start          from run 1
//	proofs/node-kill           from run 2
//	proofs/.runs/1/node-kill   from run 1, replaced by run 2
//	proofs/.runs/1/run.json, proofs/.runs/2/run.json
//
// A top-level name belongs to the newest run that lists it. Each move is a single rename, and the bundle can be found
// both before and after it, so no recovery is needed after a crash.
type Run struct {
	Info     reports.RunInfo `json:"run"`
	Plan     reports.Plan    `json:"plan"`
	Families []string        `json:"families"` // of the planned scenarios
	// Scenarios lists the scenarios that the run writes to this folder. It is empty for an announcement: see
	// [Run.Begin].
	Scenarios []string `json:"scenarios"`
	// Request holds the options that the harness needs to resume the run, and Resume is the command that does so. Both
	// may be empty.
	Request json.RawMessage `json:"request,omitempty"`
	Resume  string          `json:"resume,omitempty"`

	out            string   // the output folder
	number         int      // names the run's subfolder in RunsFolder; higher is newer
	laterScenarios []string // scenarios of later runs, which own those top-level names
	result         runResult
	extends        bool // see [Run.Extend]
}

// A runResult summarizes a run. It is stored when the next run begins.
type runResult struct {
	Summary string         `json:"summary"`
	Status  reports.Status `json:"status"` // fail, if a claim has failed in any bundle
}

// runRecord is the layout of run.json.
type runRecord struct {
	Format string `json:"format"`
	Run
	Result runResult `json:"result,omitzero"`
}

// Runs lists the runs of an output folder, most recent writer first. It returns none if the last run left no record, as
// releases up to 0.6.0 did. That case is detected by an index file (the summary of the last run) that belongs to
// another run.
func Runs(out string) ([]Run, error) {
	runs, err := readRuns(out)
	if err != nil || len(runs) == 0 {
		return nil, err
	}
	if index, err := readIndexFile(out); err == nil && index.Info.ID != runs[0].Info.ID {
		return nil, nil
	}
	return runs, nil
}

// readRuns reads all run records in out, newest first.
func readRuns(out string) (runs []Run, _ error) {
	numbers, err := runNumbers(out)
	var taken []string
	for _, n := range slices.Backward(numbers) {
		r := Run{out: out, number: n, laterScenarios: taken}
		switch err := r.read(); {
		case errors.Is(err, reports.ErrIncomplete): // the run was pruned, and only a user's files remain
		case err != nil:
			return nil, fmt.Errorf("read the run in %s: %w; move that folder elsewhere to ignore the run", r.Dir(), err)
		default:
			runs = append(runs, r)
			taken = slices.Concat(taken, r.Scenarios)
		}
	}
	return runs, err
}

// runNumbers returns the numbers of the subfolders of RunsFolder, in ascending order.
func runNumbers(out string) (numbers []int, _ error) {
	entries, err := os.ReadDir(filepath.Join(out, RunsFolder))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if n, _ := strconv.Atoi(e.Name()); e.IsDir() && strconv.Itoa(n) == e.Name() {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

// read loads r's record. It rejects scenario names that are not plain folder names, because they are used as paths.
func (r *Run) read() error {
	text, err := disk.ReadSmall(r.Dir(), runFile)
	if err != nil {
		return err
	}
	record := runRecord{Run: *r} // keeps the unexported fields, which the file lacks
	if err := json.Unmarshal(text, &record); err != nil {
		return err
	}
	if record.Format != runFormat {
		return fmt.Errorf("%s has unsupported format %q (this version reads %q)", runFile, record.Format, runFormat)
	}
	for _, name := range record.Scenarios {
		if name != filepath.Base(name) || slices.Contains([]string{".", "..", "/", RunsFolder}, name) {
			return fmt.Errorf("%s lists an invalid scenario name %q", runFile, name)
		}
	}
	*r = record.Run
	r.result = record.Result
	return nil
}

func (r Run) write() error {
	if err := os.MkdirAll(r.Dir(), 0o755); err != nil {
		return err
	}
	return disk.WriteJSON(filepath.Join(r.Dir(), runFile), runRecord{runFormat, r, r.result})
}

// Dir returns the folder that holds the run's record, and its bundles that later runs have replaced.
func (r Run) Dir() string { return filepath.Join(r.out, RunsFolder, strconv.Itoa(r.number)) }

// Bundles lists the folders of the run's bundles, at the top level or in [Run.Dir]. It omits bundles that never got a
// proof.
func (r Run) Bundles() (dirs []string) {
	for _, name := range folderNames(r.Scenarios...) {
		dir := filepath.Join(r.Dir(), name)
		if r.owns(name) {
			dir = filepath.Join(r.out, name)
		}
		if bundle.HasProof(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// owns reports whether the top-level folder with this name, if it exists, belongs to r.
func (r Run) owns(name string) bool {
	scenario := strings.TrimSuffix(name, StalledSuffix)
	return slices.Contains(r.Scenarios, scenario) && !slices.Contains(r.laterScenarios, scenario) &&
		!disk.Exists(filepath.Join(r.Dir(), name))
}

// folderNames returns the sorted folder names that the scenarios' bundles can have. An attempt that stalled and was
// rerun keeps its bundle under the name with StalledSuffix.
func folderNames(scenarios ...string) (names []string) {
	for _, s := range scenarios {
		names = append(names, s, s+StalledSuffix)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// newestBundles lists the bundles of the newest run in out, or all bundles if the folder has no run records.
func newestBundles(out string) ([]string, error) {
	runs, err := Runs(out)
	switch {
	case err != nil:
		return nil, err
	case len(runs) == 0:
		return bundle.List(out)
	}
	return runs[0].Bundles(), nil
}

// StalledSuffix is appended to the folder name of an attempt that was rerun. The rerun gets the scenario's plain name.
const StalledSuffix = ".stalled"
