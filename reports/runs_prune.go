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

// An output folder keeps the replaced bundles of so many earlier runs. It keeps those of one run at any size.
const (
	keptRuns  = 20
	keptBytes = 2 << 30
)

// prune removes earlier runs beyond the limits, the oldest first. Runs with a failure go last, and with them those
// that no later run has superseded: the gate may judge such a run, and must then see the failures since.
func prune(out string) (notes []string, _ error) {
	runs, err := readRuns(out)
	if err != nil {
		return nil, err
	}
	var first, last []Run
	var total int64
	sizes := map[int]int64{}
	for _, r := range slices.Backward(runs[1:]) {
		size := r.size()
		sizes[r.number], total = size, total+size
		switch current := !r.superseded(runs); {
		case len(r.Scenarios) == 0: // an announcement
			err = errors.Join(err, r.remove(runs))
		case current && size == 0:
		case current || r.result.Status == StatusFail:
			last = append(last, r)
		default:
			first = append(first, r)
		}
	}
	for queue := slices.Concat(first, last); err == nil && len(queue) > 1; queue = queue[1:] {
		if len(queue) <= keptRuns && total <= keptBytes {
			break
		}
		r := queue[0]
		total, err = total-sizes[r.number], r.remove(runs)
		notes = append(notes, fmt.Sprintf("removed the bundles in %s (%s): a folder keeps %d earlier runs, or %d GiB",
			r.Dir(), strings.TrimSuffix(r.result.Summary, "."), keptRuns, keptBytes>>30))
	}
	return notes, err
}

// superseded reports whether one later run has all of the run's scenarios.
func (r Run) superseded(runs []Run) bool {
	return slices.ContainsFunc(runs, func(other Run) bool {
		lacks := func(scenario string) bool { return !slices.Contains(other.Scenarios, scenario) }
		return other.number > r.number && !slices.ContainsFunc(r.Scenarios, lacks)
	})
}

// size is that of the bundles in the run's folder, as far as they can be read.
func (r Run) size() (bytes int64) {
	dirs, _ := Bundles(r.Dir())
	for _, dir := range dirs {
		_, size, _ := listTree(dir)
		bytes += size
	}
	return bytes
}

// remove leaves the files that the run has not written. The record stays until the run is superseded, so that the
// gate does not fall back to an older one.
func (r Run) remove(runs []Run) error {
	dirs, err := Bundles(r.Dir())
	for _, dir := range dirs {
		err = errors.Join(err, removeBundle(dir))
	}
	switch {
	case err != nil:
		return err
	case !r.superseded(runs):
		return r.retire()
	}
	defer removeEmpty(r.Dir())
	return removeFiles(r.Dir(), slices.Concat(suiteFiles, []string{IndexHTML, runFile})...)
}

// removeBundle goes by the manifest. A bundle that was never sealed keeps its logs: nothing says who wrote them.
func removeBundle(dir string) error {
	defer removeEmpty(dir)
	m, _ := readManifest(dir)
	return removeFiles(dir, slices.Concat(slices.Collect(maps.Keys(m)), judgementFiles,
		[]string{HistoryFile, EventsFile, EvidenceFile, AttestationFile, ManifestFile})...)
}

// removeFiles skips those that are gone, and follows no link out of dir.
func removeFiles(dir string, names ...string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // nothing was written
	for _, name := range names {
		if err := root.Remove(filepath.FromSlash(name)); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	return nil
}

// removeEmpty removes the folders of a tree that hold no file.
func removeEmpty(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if e.IsDir() {
			removeEmpty(filepath.Join(dir, e.Name()))
		}
	}
	_ = os.Remove(dir) // it fails for one with a file
}
