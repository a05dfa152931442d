package reports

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
)

// RunsFolder is where an output folder keeps its runs. It is hidden, so that proofs/*/ still names only bundles.
const RunsFolder = ".runs"

const (
	runFile   = "run.json"
	runFormat = "unibus-run/1"
)

// A Run is one of those that have written to an output folder. Its bundles stay at the top until a later run needs
// their names:
//
//	proofs/cold-start          of run 1
//	proofs/node-kill           of run 2
//	proofs/.runs/1/node-kill   what run 2 has replaced
//	proofs/.runs/1/run.json, proofs/.runs/2/run.json
//
// A name at the top belongs to the newest run that lists it. Each move is one rename, and a bundle is found before and
// after it. So a crash needs no recovery.
type Run struct {
	Info     RunInfo  `json:"run"`
	Plan     Plan     `json:"plan"`
	Families []string `json:"families"` // of the planned scenarios
	// Scenarios are those that it writes to this folder. A run that was announced, and has not begun, has none.
	Scenarios []string `json:"scenarios"`
	// Request is what the harness needs to resume it, and Resume the command for that. Both may be empty.
	Request json.RawMessage `json:"request,omitempty"`
	Resume  string          `json:"resume,omitempty"`

	out    string
	number int
	taken  []string // the scenarios of later runs
	result runResult
}

// runResult is noted when the next run begins.
type runResult struct {
	Summary string `json:"summary"`
	Status  Status `json:"status"` // fail, if a claim has failed in any bundle
}

type runRecord struct {
	Format string `json:"format"`
	Run
	Result runResult `json:"result,omitzero"`
}

// Runs lists the runs of an output folder, the last one to write first. It returns none if the folder was last
// written without a record, as by releases up to 0.6.0.
func Runs(out string) ([]Run, error) {
	runs, err := readRuns(out)
	if err != nil || len(runs) == 0 {
		return nil, err
	}
	if x, unreadable := readIndexFile(out); unreadable == nil && x.Info.ID != runs[0].Info.ID {
		return nil, nil
	}
	return runs, nil
}

func readRuns(out string) (runs []Run, _ error) {
	numbers, err := runNumbers(out)
	var taken []string
	for _, n := range slices.Backward(numbers) {
		r := Run{out: out, number: n, taken: taken}
		switch err := r.read(); {
		case errors.Is(err, ErrIncomplete): // it was removed, but for a user's files
		case err != nil:
			return nil, fmt.Errorf("read the run in %s: %w; move that folder away to go on without it", r.Dir(), err)
		default:
			runs, taken = append(runs, r), slices.Concat(taken, r.Scenarios)
		}
	}
	return runs, err
}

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

func (r *Run) read() error {
	text, err := readSmall(r.Dir(), runFile)
	if err != nil {
		return err
	}
	record := runRecord{Run: *r}
	if err := json.Unmarshal(text, &record); err != nil {
		return err
	}
	if record.Format != runFormat {
		return fmt.Errorf("%s is %q, this version reads %q", runFile, record.Format, runFormat)
	}
	for _, name := range record.Scenarios {
		if name != filepath.Base(name) || slices.Contains([]string{".", "..", "/", RunsFolder}, name) {
			return fmt.Errorf("%q is not the name of a scenario", name)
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
	return writeJSON(filepath.Join(r.Dir(), runFile), runRecord{runFormat, r, r.result})
}

// Dir has the run's record, and the bundles that later runs have replaced.
func (r Run) Dir() string { return filepath.Join(r.out, RunsFolder, strconv.Itoa(r.number)) }

// Bundles lists the folders of the run's bundles, wherever they are. It leaves out those that were never judged.
func (r Run) Bundles() (dirs []string) {
	for _, name := range folderNames(r.Scenarios...) {
		dir := filepath.Join(r.Dir(), name)
		if r.owns(name) {
			dir = filepath.Join(r.out, name)
		}
		if wasJudged(dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// owns reports whether a folder at the top is the run's, if it exists.
func (r Run) owns(name string) bool {
	scenario := strings.TrimSuffix(name, StalledSuffix)
	return slices.Contains(r.Scenarios, scenario) && !slices.Contains(r.taken, scenario) &&
		!exists(filepath.Join(r.Dir(), name))
}

// folderNames returns those that the bundles of scenarios may have, sorted.
func folderNames(scenarios ...string) (names []string) {
	for _, s := range scenarios {
		names = append(names, s, s+StalledSuffix)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// wasJudged is also true of a bundle that was damaged afterwards, so that [Verify] gets to see it.
func wasJudged(dir string) bool {
	if m, err := readManifest(dir); err == nil {
		return m[ProofFile] != ""
	}
	return exists(filepath.Join(dir, ProofFile))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// newestBundles lists those of the last run in a folder. Without a record that is all of them.
func newestBundles(out string) ([]string, error) {
	runs, err := Runs(out)
	switch {
	case err != nil:
		return nil, err
	case len(runs) == 0:
		return Bundles(out)
	}
	return runs[0].Bundles(), nil
}
