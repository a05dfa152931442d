package natsconf

import (
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// Parsed is a configuration as it is written, with its addresses. It is not for a node under test.
type Parsed struct {
	Settings  cluster.Settings // under the harness's names for their keys
	Includes  []string         // paths
	Plausible bool             // most of its keys are settings of nats-server
}

// Parse reads the file of a source with its variables. It checks only the syntax.
func (s Source) Parse() (Parsed, error) {
	scratch, err := os.MkdirTemp("", "natsconf-")
	if err != nil {
		return Parsed{}, fmt.Errorf("read the configuration: %w", err)
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	r := &reader{Source: s, copies: copies{dir: scratch, originals: map[string]string{}}, tokens: map[string]token{}}
	if err := r.parse(); err != nil {
		return Parsed{}, err
	}
	known := 0
	for key := range r.settings {
		if _, f, _ := topLevel.lookUp(key); f != unknown {
			known++
		}
	}
	files := slices.Sorted(maps.Values(r.copies.originals))
	includes := slices.DeleteFunc(files, func(file string) bool { return file == s.File })
	return Parsed{r.settings, includes, 2*known > len(r.settings)}, nil
}
