package nightly

import (
	"path/filepath"
)

const (
	// ProgressFile is the name of the [Progress] in the folder of a shard.
	ProgressFile = "night.json"

	progressFormat = "unibus-night/1"
)

// Progress is what a shard needs to be resumed, beside the runs of its columns.
type Progress struct {
	Format  string            `json:"format"`
	Harness string            `json:"harness"` // digest
	Flags   map[string]string `json:"flags"`
	Plan    string            `json:"plan"` // the text, because the file may change
	// Compared means that the runs which compare failover are complete, and Explored the same of the search.
	Compared bool `json:"compared"`
	Explored bool `json:"explored"`
}

// ReadProgress reads that of a shard.
func ReadProgress(dir string) (p Progress, _ error) {
	err := readJSON(filepath.Join(dir, ProgressFile), progressFormat, &p)
	return p, err
}

// Write replaces the file as a whole.
func (p Progress) Write(dir string) error {
	p.Format = progressFormat
	return writeJSON(filepath.Join(dir, ProgressFile), p)
}
