package natsconf

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/unibus/unibus/sut/internal/include"
)

// This file protects nats-server's configuration parser from a user's include directives.

// fileCopies holds copies of a configuration file and its includes in a temporary directory. The parser reads only
// the copies, so include cycles and oversized input are rejected before it runs.
type fileCopies struct {
	dir       string
	originals map[string]string // the path of each original, by the path of its copy
	budget    include.Budget    // limits how much is read
}

// add copies a file and, recursively, its includes, and returns the path of the copy. The copy's include
// directives refer to the other copies. chain lists the files through which path was included.
func (c *fileCopies) add(path string, chain []string) (string, error) {
	if err := include.CheckCycle(path, chain); err != nil {
		return "", err
	}
	text, err := c.budget.Read(path)
	if err != nil {
		return "", err
	}
	name := filepath.Join(c.dir, fmt.Sprintf("copy-%d.conf", len(c.originals)))
	c.originals[name] = path
	var out []byte
	copiedUpTo := 0
	for _, directive := range include.Find(path, text) {
		included, err := c.add(directive.Path, append(chain, path))
		if err != nil {
			return "", fmt.Errorf("%s:%d: %w", path, directive.Line, err)
		}
		out = fmt.Appendf(out, "%sinclude %q", text[copiedUpTo:directive.From], filepath.Base(included))
		copiedUpTo = directive.To
	}
	return name, os.WriteFile(name, append(out, text[copiedUpTo:]...), 0o600)
}

var copyName = regexp.MustCompile(`copy-[0-9]+\.conf`)

// withOriginalNames replaces the names of copies in a parser message with the paths of the user's files.
func (c *fileCopies) withOriginalNames(message string) string {
	message = strings.ReplaceAll(message, c.dir+string(filepath.Separator), "")
	return copyName.ReplaceAllStringFunc(message, func(name string) string {
		return c.originals[filepath.Join(c.dir, name)]
	})
}
