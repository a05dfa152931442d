// Package include finds the include directives in a nats-server configuration, and limits the configuration's size.
//
// nats-server's parser opens included files without any limit, rejects a byte-order mark, and follows an include cycle
// until its stack overflows. Callers use this package to check or read the files before the parser does.
package include

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// includePattern matches an include directive. Group 1 is the keyword, and group 2 is the file name. The pattern also
// matches comments and strings, without setting a group, so that the word "include" inside them is skipped. It matches
// "://" so that a URL does not start a comment.
var includePattern = regexp.MustCompile(`://|#.*|//.*|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|` +
	`(?:^|[\s{,;])((?i:include))[ \t]+("[^"\n]*"|'[^'\n]*'|[^\s;}']+)`)

// A Directive is one include directive.
type Directive struct {
	From, To int    // byte offsets of the directive in the text
	Line     int    // counts from 1
	Path     string // the included file, joined to the including file's directory
}

// Find returns the include directives in text, which is the content of the file at path.
func Find(path, text string) (directives []Directive) {
	line, counted := 1, 0
	for _, m := range includePattern.FindAllStringSubmatchIndex(text, -1) {
		// m[2] is the start of the keyword, or -1 for a comment or string. m[4] and m[5] delimit the file name.
		if from, name, to := m[2], m[4], m[5]; from >= 0 {
			line += strings.Count(text[counted:from], "\n")
			counted = from
			included := filepath.Join(filepath.Dir(path), strings.Trim(text[name:to], `"'`))
			directives = append(directives, Directive{From: from, To: to, Line: line, Path: included})
		}
	}
	return directives
}

// CheckCycle returns an error if path is the same file as one in chain, the files through which path was included.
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
