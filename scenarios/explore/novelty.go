//go:build !wasip1

package explore

import (
	"regexp"
	"sync"

	"github.com/unibus/unibus/sut/cluster/simulation/rewrite"
)

// reached is what all runs so far have reached. Its methods return how much of their argument is new.
type reached struct {
	mu        sync.Mutex
	functions rewrite.Coverage
	texts     map[string]bool
}

func (r *reached) addFunctions(c *rewrite.Coverage) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.functions.Add(c)
}

// particulars are what differs between two log lines that say the same: quoted names, and words with
// digits or in capitals.
var particulars = regexp.MustCompile(`'[^']*'|\[[^\]]*\]|[\w$.+/:-]*([0-9]|[A-Z]\w*[A-Z])[\w$.+/:µ-]*`)

func (r *reached) addLine(line string) int { return r.addState(particulars.ReplaceAllString(line, "")) }

func (r *reached) addState(state string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.texts[state] {
		return 0
	}
	r.texts[state] = true
	return 1
}

// unreached returns the names of the functions that have not run.
func (r *reached) unreached(names []string) (left []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, name := range names {
		if !r.functions.Has(i) {
			left = append(left, name)
		}
	}
	return left
}
