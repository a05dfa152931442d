package nightly

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/unibus/unibus/sut/spelling"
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
	text, err := spelling.ReadFile(filepath.Join(dir, ProgressFile), maxNightsBytes)
	if err == nil {
		err = json.Unmarshal(text, &p)
	}
	if err == nil && p.Format != progressFormat {
		err = fmt.Errorf("%s has the format %q, and this version reads %s", ProgressFile, p.Format, progressFormat)
	}
	return p, err
}

// Write replaces the file as a whole.
func (p Progress) Write(dir string) error {
	p.Format = progressFormat
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return replaceFile(filepath.Join(dir, ProgressFile), append(text, '\n'))
}
