package experiment

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// maxProblems is how many mistakes of a file are reported.
const maxProblems = 100

// Problem is one mistake in a file.
type Problem struct {
	Line int
	Text string
}

// Problems are all mistakes of a file, in the order of their lines.
type Problems struct {
	File string
	List []Problem

	dir     string   // that names of files are relative to
	renamed []string // notes about former names, which are no mistakes

	scripted bool // the file has a script, so ambiguous values are refused
}

// Error has one line for each mistake: "chaos.yaml:7: ...".
func (p *Problems) Error() string {
	var lines []string
	for _, one := range p.List {
		lines = append(lines, fmt.Sprintf("%s:%d: %s", p.File, one.Line, one.Text))
	}
	return strings.Join(lines, "\n")
}

func (p *Problems) add(n *yaml.Node, format string, args ...any) { p.at(n.Line, format, args...) }

func (p *Problems) at(line int, format string, args ...any) {
	one := Problem{max(line, 1), fmt.Sprintf(format, args...)}
	if len(p.List) < maxProblems && !slices.Contains(p.List, one) {
		p.List = append(p.List, one)
	}
}

// err is nil without a mistake.
func (p *Problems) err() error {
	if len(p.List) == 0 {
		return nil
	}
	slices.SortStableFunc(p.List, func(a, b Problem) int { return cmp.Compare(a.Line, b.Line) })
	return p
}
