package natsconf

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/unibus/unibus/sut/internal/include"
)

// copies are a configuration and its includes as clean text in a folder of their own.
type copies struct {
	dir       string
	originals map[string]string // by the path of the copy
	budget    include.Budget
}

// add copies a file that the files in chain include, and returns the path of the copy.
func (c *copies) add(path string, chain []string) (string, error) {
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
	done := 0
	for _, d := range include.Find(path, text) {
		included, err := c.add(d.Path, append(chain, path))
		if err != nil {
			return "", fmt.Errorf("%s:%d: %w", path, d.Line, err)
		}
		out, done = fmt.Appendf(out, "%sinclude %q", text[done:d.From], filepath.Base(included)), d.To
	}
	return name, os.WriteFile(name, append(out, text[done:]...), 0o600)
}

var copyName = regexp.MustCompile(`copy-[0-9]+\.conf`)

// restore puts the names of the user's files into a message of the parser.
func (c *copies) restore(message string) string {
	message = strings.ReplaceAll(message, c.dir+string(filepath.Separator), "")
	return copyName.ReplaceAllStringFunc(message, func(name string) string {
		return c.originals[filepath.Join(c.dir, name)]
	})
}
