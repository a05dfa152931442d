// Package include finds the includes in a configuration of nats-server. Its own parser opens them
// without limits, takes no byte-order mark, and follows a cycle until its stack overflows.
package include

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// pattern matches an include, with the word and the name of the file as groups. It also matches
// comments and strings, in which the word means nothing.
var pattern = regexp.MustCompile(`://|#.*|//.*|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|` +
	`(?:^|[\s{,;])((?i:include))[ \t]+("[^"\n]*"|'[^'\n]*'|[^\s;}']+)`)

// Directive is one include.
type Directive struct {
	From, To int // in the text
	Line     int
	Path     string
}

// Find returns the includes in the text of the file at path.
func Find(path, text string) (all []Directive) {
	line, counted := 1, 0
	for _, m := range pattern.FindAllStringSubmatchIndex(text, -1) {
		if from, name, to := m[2], m[4], m[5]; from >= 0 {
			line, counted = line+strings.Count(text[counted:from], "\n"), from
			all = append(all, Directive{from, to, line, filepath.Join(filepath.Dir(path), strings.Trim(text[name:to], `"'`))})
		}
	}
	return all
}

// CheckCycle returns an error if a file is among those that include it.
func CheckCycle(path string, chain []string) error {
	for i, earlier := range chain {
		if sameFile(earlier, path) {
			return fmt.Errorf("the includes form a cycle: %s -> %s", strings.Join(chain[i:], " -> "), path)
		}
	}
	return nil
}

func sameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}
