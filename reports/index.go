package reports

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"
)

// Files of an index, and their format.
const (
	IndexJSON     = "index.json"
	IndexHTML     = "index.html"
	IndexMarkdown = "summary.md"
	IndexFormat   = "unibus-index/2"
)

// RunInfo describes a whole run over several scenarios.
type RunInfo struct {
	ID      string    `json:"run"`
	Command string    `json:"command"`
	Seed    uint64    `json:"seed"`
	Backend string    `json:"backend"`
	Started time.Time `json:"started"`
	Seconds float64   `json:"seconds"`
	Missing []string  `json:"missing,omitempty"` // what this machine cannot do, one sentence each
	Shard   string    `json:"shard,omitempty"`   // "2/4" for a part of a run
}

// IndexEntry is one bundle of an index. The index is for people; gates verify the bundles
// themselves.
type IndexEntry struct {
	Dir     string  `json:"dir"` // below the index
	Status  Status  `json:"status"`
	Why     string  `json:"why"`
	Name    string  `json:"name"`
	Family  string  `json:"family,omitempty"`
	Seed    uint64  `json:"seed"`
	Seconds float64 `json:"seconds"`
	Ops     int     `json:"ops"`
	Command string  `json:"command,omitempty"`
	Digest  string  `json:"evidence_digest,omitempty"`
	// Timings are seconds, such as those of the "longest write gap".
	Timings map[string]float64 `json:"timings,omitempty"`
	Proof   *Proof             `json:"-"`
	// ReplacedBy is the folder of the repeat that counts in the place of this stalled run.
	ReplacedBy string `json:"replaced_by,omitempty"`
}

// Index is index.json.
type Index struct {
	Format  string       `json:"format"`
	Info    RunInfo      `json:"run"`
	Summary string       `json:"summary"`
	Bundles []IndexEntry `json:"bundles"`
}

// WriteIndex writes index.json, index.html and summary.md over the newest of the [Runs] in out, if that
// has the id of info. Otherwise they are over all bundles below out. A bundle
// without a readable proof is listed as inconclusive.
func WriteIndex(out string, info RunInfo) error {
	if err := writeIndex(out, info); err != nil {
		return fmt.Errorf("write index: %w", err)
	}
	return nil
}

func writeIndex(out string, info RunInfo) error {
	runs, noRuns := readRuns(out)
	dirs, noBundles := Bundles(out)
	if err := cmp.Or(noRuns, noBundles); err != nil {
		return err
	}
	if len(runs) > 0 && runs[0].Info.ID == info.ID {
		runs[0].Info = info
		if err := runs[0].write(); err != nil {
			return err
		}
		dirs, runs = runs[0].Bundles(), runs[1:]
	}
	x := newIndex(out, info, dirs)
	page, err := newIndexPage(x)
	if err != nil {
		return err
	}
	for _, r := range runs {
		if len(r.Scenarios) > 0 {
			page.Others = append(page.Others, r.link())
		}
	}
	return errors.Join(writeJSON(filepath.Join(out, IndexJSON), x.file()), page.write(out),
		writeFile(filepath.Join(out, IndexMarkdown), indexMarkdown(page)))
}

func (p indexPage) write(dir string) error {
	html, err := execute("index.html.tmpl", p)
	if err != nil {
		return err
	}
	return writeFile(filepath.Join(dir, IndexHTML), html)
}

// A runLink leads from an index to that of an earlier run.
type runLink struct {
	RunInfo
	Page, Word, Class, Summary string
}

func (r Run) link() runLink {
	return runLink{r.Info, path.Join(RunsFolder, filepath.Base(r.Dir()), IndexHTML), r.result.Status.Word(),
		statusClass(r.result.Status), r.result.Summary}
}

// newIndex makes one that will stand in the folder at.
func newIndex(at string, info RunInfo, dirs []string) Index {
	x := Index{Format: IndexFormat, Info: info, Bundles: []IndexEntry{}}
	for _, d := range dirs {
		e := indexEntry(d)
		if relative, err := filepath.Rel(at, d); err == nil {
			e.Dir = filepath.ToSlash(relative)
		}
		x.Bundles = append(x.Bundles, e)
	}
	for i := range x.Bundles {
		e := &x.Bundles[i]
		for _, repeat := range x.Bundles {
			if repeat.proof().Replaces(e.proof()) {
				cause := "inconclusive"
				if e.proof().Stalled() {
					cause = "stalled"
				}
				e.Name, e.ReplacedBy, e.Timings = e.Name+" ("+cause+", then repeated)", repeat.Dir, nil
			}
		}
	}
	x.Summary = Summary(x.proofs())
	return x
}

// proofs has one for each bundle that counts. A scenario that the run planned and that left no
// bundle, as after Ctrl-C, is inconclusive.
func (x Index) proofs() (all []Proof) {
	var planned []string
	for _, e := range x.Bundles {
		if e.ReplacedBy == "" {
			all = append(all, e.proof())
		}
		if e.Proof != nil && x.Info.Shard == "" && e.Proof.Evidence.Plan.Run == x.Info.ID {
			planned = e.Proof.Evidence.Plan.Scenarios
		}
	}
	for _, name := range planned {
		if !slices.ContainsFunc(x.Bundles, func(e IndexEntry) bool { return path.Base(e.Dir) == name }) {
			all = append(all, IndexEntry{Name: name, Status: StatusInconclusive,
				Why: "The scenario was planned, but wrote no proof."}.proof())
		}
	}
	return all
}

// proof stands in for one that cannot be read.
func (e IndexEntry) proof() Proof {
	if e.Proof != nil {
		return *e.Proof
	}
	return Proof{Status: e.Status, Why: e.Why, Evidence: Evidence{Scenario: e.Name}}
}

func indexEntry(dir string) IndexEntry {
	e := IndexEntry{Dir: filepath.Base(dir), Name: filepath.Base(dir), Status: StatusInconclusive}
	p, err := ReadProof(dir)
	if err != nil {
		e.Why = "The proof cannot be read: " + err.Error()
		return e
	}
	ev := p.Evidence
	e.Proof, e.Status, e.Why, e.Name, e.Family = &p, p.Status, p.Why, ev.Name(), ev.Family
	e.Seed, e.Seconds, e.Ops, e.Command, e.Digest = ev.Seed, ev.Seconds, p.Ops, ev.Command, p.EvidenceDigest
	e.Timings = p.Timings()
	return e
}

// Bundles lists the folders directly below out that are bundles, sorted.
func Bundles(out string) ([]string, error) {
	ds, err := os.ReadDir(out)
	if err != nil {
		return nil, fmt.Errorf("list bundles: %w", err)
	}
	var dirs []string
	for _, d := range ds {
		if full := filepath.Join(out, d.Name()); d.IsDir() && IsBundle(full) {
			dirs = append(dirs, full)
		}
	}
	return dirs, nil
}

// Listed names the bundles in the index of out; without an index there are none.
func Listed(out string) ([]string, error) {
	x, err := readIndexFile(out)
	if errors.Is(err, ErrIncomplete) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range x.Bundles {
		if e.Dir != filepath.Base(e.Dir) || e.Dir == "." || e.Dir == ".." {
			return nil, fmt.Errorf("read %s: %q is not a folder beside it", IndexJSON, e.Dir)
		}
		names = append(names, e.Dir)
	}
	return names, nil
}
