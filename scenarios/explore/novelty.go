package explore

import (
	"hash/fnv"
	"regexp"
	"strings"
	"sync"
	"unicode"

	"github.com/unibus/unibus/sut/cluster/simulation"
)

const (
	// stateSlots is the size of the table of states. States that share a slot count as one.
	stateSlots = 1 << 17
	// common is how many clusters must reach something until it is worth nothing.
	common = 4
)

// A tally has for each numbered thing how many clusters have reached it, up to [common].
type tally []uint8

// grown returns a tally of n things or more.
func (t tally) grown(n int) tally { return append(t, make(tally, max(0, n-len(t)))...) }

// merged counts for each thing the larger number.
func (t tally) merged(other tally) tally {
	t = t.grown(len(other))
	for i, n := range other {
		t[i] = max(t[i], n)
	}
	return t
}

// reached is what all runs so far have reached.
type reached struct {
	Numbering string `json:"numbering"` // of the blocks; each build has its own
	Blocks    tally  `json:"blocks"`    // of the server's code
	States    tally  `json:"states"`    // of Raft, of the model, of the faults in force, and log lines; by their hashes

	mu        sync.Mutex
	functions simulation.Coverage // of this exploration alone, for its totals
}

// useNumbering forgets the blocks of another build.
func (r *reached) useNumbering(numbering string) {
	if r.Numbering != numbering {
		r.Numbering, r.Blocks = numbering, nil
	}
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

// A visit is what the runs of one cluster reach. A cluster counts once for each thing, or its runs would
// gain by repeating each other.
type visit struct {
	all            *reached
	blocks, states tally           // 1 for what it has reached
	lines          map[string]bool // that it has seen, with 0 for each digit; [namesAndNumbers] is slow

	// Of the current run:

	news int     // things that no run had reached
	gain float64 // 1 for each of these, and half as much for each cluster that came before
}

func (v *visit) count(all, own *tally, i int) {
	if *own = own.grown(i + 1); (*own)[i] > 0 {
		return
	}
	*all, (*own)[i] = all.grown(i+1), 1
	before := (*all)[i]
	if before == 0 {
		v.news++
	}
	if before < common {
		v.gain, (*all)[i] = v.gain+1/float64(int(1)<<before), before+1
	}
}

func (v *visit) addCode(numbering string, blocks []int, functions *simulation.Coverage) {
	v.all.mu.Lock()
	defer v.all.mu.Unlock()
	v.all.functions.Add(functions)
	v.all.useNumbering(numbering)
	for _, block := range blocks {
		v.count(&v.all.Blocks, &v.blocks, block)
	}
}

func (v *visit) addState(state string) {
	h := fnv.New32a()
	_, _ = h.Write([]byte(state)) // a hash accepts every write
	v.all.mu.Lock()
	defer v.all.mu.Unlock()
	v.count(&v.all.States, &v.states, int(h.Sum32()%stateSlots))
}

// namesAndNumbers matches what differs between two log lines that say the same: quoted names, and words with
// digits or in capitals.
var namesAndNumbers = regexp.MustCompile(`'[^']*'|\[[^\]]*\]|[\w$.+/:-]*([0-9]|[A-Z]\w*[A-Z])[\w$.+/:µ-]*`)

func (v *visit) addLine(line string) {
	plain := strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return '0'
		}
		return r
	}, line)
	if v.lines == nil {
		v.lines = map[string]bool{}
	}
	if !v.lines[plain] {
		v.lines[plain] = true
		v.addState(namesAndNumbers.ReplaceAllString(plain, ""))
	}
}
