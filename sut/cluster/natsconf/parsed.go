package natsconf

import (
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// Parsed is a configuration as the user wrote it. The allow-list has not been applied, so it still has the user's
// addresses and must not be given to a node under test.
type Parsed struct {
	Settings  cluster.Settings // with canonical key names in place of aliases
	Includes  []string         // the paths of the included files
	Plausible bool             // more than half of the top-level keys are nats-server settings
}

// Parse reads the source's file and resolves its variables. It checks only the syntax.
func (s Source) Parse() (Parsed, error) {
	scratch, err := os.MkdirTemp("", "natsconf-")
	if err != nil {
		return Parsed{}, fmt.Errorf("read the configuration: %w", err)
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	r := &reader{Source: s, copies: fileCopies{dir: scratch, originals: map[string]string{}}, tokens: map[string]token{}}
	if err := r.parse(); err != nil {
		return Parsed{}, err
	}
	known := 0
	for key := range r.settings {
		if _, treat, _ := topLevelSchema.lookUp(key); treat != settingUnknown {
			known++
		}
	}
	files := slices.Sorted(maps.Values(r.copies.originals))
	includes := slices.DeleteFunc(files, func(file string) bool { return file == s.File })
	return Parsed{Settings: r.settings, Includes: includes, Plausible: 2*known > len(r.settings)}, nil
}
