package experiment

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// maxProblems limits the number of problems that are reported for one file.
const maxProblems = 100

// A Problem is one mistake in an experiment file.
type Problem struct {
	Line int
	Text string
}

// Problems is an error that lists the mistakes in an experiment file, sorted by line. While a file is being
// read, it also holds the decoder's state, so that decoding can continue after a mistake.
type Problems struct {
	File string
	List []Problem

	dir         string   // file names in the experiment are relative to this directory
	renameNotes []string // notes about former fault names, which are still accepted

	hasScript     bool            // if set, ambiguous values are rejected; see script_values.go
	relativeTimes []time.Duration // the offsets of the script's relative times so far; see script_times.go
}

// Error returns one line for each problem, in the form "chaos.yaml:7: ...".
func (p *Problems) Error() string {
	var lines []string
	for _, problem := range p.List {
		lines = append(lines, fmt.Sprintf("%s:%d: %s", p.File, problem.Line, problem.Text))
	}
	return strings.Join(lines, "\n")
}

// add records a problem at n's line.
func (p *Problems) add(n *yaml.Node, format string, args ...any) {
	p.addAtLine(n.Line, format, args...)
}

// addAtLine records a problem at a line, unless it is a duplicate or the list is full.
func (p *Problems) addAtLine(line int, format string, args ...any) {
	problem := Problem{max(line, 1), fmt.Sprintf(format, args...)}
	if len(p.List) < maxProblems && !slices.Contains(p.List, problem) {
		p.List = append(p.List, problem)
	}
}

// err sorts the problems and returns p, or returns nil if there are none.
func (p *Problems) err() error {
	if len(p.List) == 0 {
		return nil
	}
	slices.SortStableFunc(p.List, func(a, b Problem) int { return cmp.Compare(a.Line, b.Line) })
	return p
}
