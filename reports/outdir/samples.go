package outdir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/unibus/unibus/reports/stats"
)

// ReadSamples collects the timings of every run whose index is below dir. Runs that did not pass
// count too.
func ReadSamples(dir string) (stats.Samples, error) {
	found := stats.Samples{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.Name() != IndexJSON {
			return err
		}
		x, err := readIndexFile(filepath.Dir(path))
		if err != nil {
			return err
		}
		for _, b := range x.Bundles {
			found.Add(b.Name, b.Timings)
		}
		return nil
	})
	if err == nil && len(found) == 0 {
		err = errors.New("it holds no run with timings")
	}
	if err != nil {
		return nil, fmt.Errorf("read the runs in %s: %w", dir, err)
	}
	return found, nil
}
