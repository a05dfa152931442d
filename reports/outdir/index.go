package outdir

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"path/filepath"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/internal/disk"
	"github.com/unibus/unibus/reports/render"
)

// Files of an index.
const (
	IndexJSON     = "index.json"
	IndexHTML     = "index.html"
	IndexMarkdown = "summary.md"
)

// WriteIndex writes index.json, index.html and summary.md over the newest of the [Runs] in out, if that
// has the id of info. Otherwise they are over all bundles below out. A bundle
// without a readable proof is listed as inconclusive.
func WriteIndex(out string, info reports.RunInfo) error {
	if err := writeIndex(out, info); err != nil {
		return fmt.Errorf("write index: %w", err)
	}
	return nil
}

func writeIndex(out string, info reports.RunInfo) error {
	runs, noRuns := readRuns(out)
	dirs, noBundles := bundle.List(out)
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
	var earlier []render.EarlierRun
	for _, r := range runs {
		if !r.isAnnouncement() {
			earlier = append(earlier, r.link())
		}
	}
	page, err := render.IndexPage(x, earlier)
	if err != nil {
		return err
	}
	return errors.Join(disk.WriteJSON(filepath.Join(out, IndexJSON), indexFileOf(x)),
		disk.WriteFile(filepath.Join(out, IndexHTML), page),
		disk.WriteFile(filepath.Join(out, IndexMarkdown), render.IndexSummary(x)))
}

func (r Run) link() render.EarlierRun {
	return render.EarlierRun{RunInfo: r.Info, Page: path.Join(RunsFolder, filepath.Base(r.Dir()), IndexHTML),
		Status: r.result.Status, Summary: r.result.Summary}
}

// newIndex makes one that will stand in the folder at.
func newIndex(at string, info reports.RunInfo, dirs []string) reports.Index {
	x := reports.Index{Format: reports.IndexFormat, Info: info, Bundles: []reports.IndexEntry{}}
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
			if repeat.ProofOrStandIn().Replaces(e.ProofOrStandIn()) {
				cause := "inconclusive"
				if e.ProofOrStandIn().Stalled() {
					cause = "stalled"
				}
				e.Name, e.ReplacedBy, e.Timings = e.Name+" ("+cause+", then repeated)", repeat.Dir, nil
			}
		}
	}
	x.Summary = render.Summary(x.Proofs())
	return x
}

func indexEntry(dir string) reports.IndexEntry {
	e := reports.IndexEntry{Dir: filepath.Base(dir), Name: filepath.Base(dir), Status: reports.StatusInconclusive}
	p, err := bundle.ReadProof(dir)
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

// Listed names the bundles in the index of out; without an index there are none.
func Listed(out string) ([]string, error) {
	x, err := readIndexFile(out)
	if errors.Is(err, reports.ErrIncomplete) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range x.Bundles {
		if e.Dir != filepath.Base(e.Dir) || e.Dir == "." || e.Dir == ".." {
			return nil, fmt.Errorf("read %s: %q is not a folder next to it", IndexJSON, e.Dir)
		}
		names = append(names, e.Dir)
	}
	return names, nil
}
