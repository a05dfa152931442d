package reports

import (
	"errors"
	"fmt"
	"os"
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

// WriteIndex writes index.json, index.html and summary.md over all bundles below out. A bundle
// without a readable proof is listed as inconclusive.
func WriteIndex(out string, info RunInfo) error {
	if err := writeIndex(out, info); err != nil {
		return fmt.Errorf("write index: %w", err)
	}
	return nil
}

func writeIndex(out string, info RunInfo) error {
	dirs, err := Bundles(out)
	if err != nil {
		return err
	}
	x := Index{Format: IndexFormat, Info: info, Bundles: []IndexEntry{}}
	for _, d := range dirs {
		x.Bundles = append(x.Bundles, indexEntry(d))
	}
	for i := range x.Bundles {
		e := &x.Bundles[i]
		for _, repeat := range x.Bundles {
			if repeat.proof().Replaces(e.proof()) {
				e.Name, e.ReplacedBy, e.Timings = e.Name+" (stalled, then repeated)", repeat.Dir, nil
			}
		}
	}
	x.Summary = Summary(x.proofs())
	page, err := newIndexPage(x)
	if err != nil {
		return err
	}
	html, err := execute("index.html.tmpl", page)
	if err != nil {
		return err
	}
	return errors.Join(writeJSON(filepath.Join(out, IndexJSON), x.file()),
		writeFile(filepath.Join(out, IndexHTML), html),
		writeFile(filepath.Join(out, IndexMarkdown), indexMarkdown(page)))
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
		if !slices.ContainsFunc(x.Bundles, func(e IndexEntry) bool { return e.Dir == name }) {
			all = append(all, IndexEntry{Name: name, Status: StatusInconclusive,
				Why: "The scenario was planned, and left no proof."}.proof())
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
