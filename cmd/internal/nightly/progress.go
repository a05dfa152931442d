package nightly

import (
	"path/filepath"
)

const (
	// ProgressFile is the name of the file that stores [Progress] in a shard's folder.
	ProgressFile = "night.json"

	progressFormat = "unibus-night/1"
)

// Progress is the state needed to resume an interrupted shard, in addition to the stored runs of its columns.
type Progress struct {
	Format  string            `json:"format"`
	Harness string            `json:"harness"` // digest of the harness
	Flags   map[string]string `json:"flags"`
	Plan    string            `json:"plan"` // the plan's text, because its file may change
	// Compared is set once the failover comparison is complete, and Explored once the exploration is.
	Compared bool `json:"compared"`
	Explored bool `json:"explored"`
}

// ReadProgress reads the progress of the shard in dir.
func ReadProgress(dir string) (p Progress, _ error) {
	err := readJSON(filepath.Join(dir, ProgressFile), progressFormat, &p)
	return p, err
}

// Write atomically replaces the progress file in dir.
func (p Progress) Write(dir string) error {
	p.Format = progressFormat
	return writeJSON(filepath.Join(dir, ProgressFile), p)
}
