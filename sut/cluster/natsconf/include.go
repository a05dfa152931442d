package natsconf

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/unibus/unibus/sut/internal/include"
	"github.com/unibus/unibus/sut/spelling"
)

// Limits of a configuration with all its includes and variables.
const (
	maxBytes  = 16 << 20
	maxFiles  = 5000
	maxValues = 500_000
	maxDepth  = 64
)

var errTooLarge = fmt.Errorf("the configuration is too large: with its includes and variables it may have "+
	"%d MiB, %d files, %d values and %d levels", maxBytes>>20, maxFiles, maxValues, maxDepth)

// copies are a configuration and its includes as clean text in a folder of their own.
type copies struct {
	dir           string
	originals     map[string]string // by the path of the copy
	bytes, values int
}

// add copies a file that the files in chain include, and returns the path of the copy.
func (c *copies) add(path string, chain []string) (string, error) {
	if err := include.CheckCycle(path, chain); err != nil {
		return "", err
	}
	text, err := c.read(path)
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

func (c *copies) read(path string) (string, error) {
	content, err := spelling.ReadFile(path, maxBytes)
	c.bytes += len(content)
	for _, b := range content {
		if strings.IndexByte("[{,;\n", b) >= 0 { // an estimate that bounds the parser's memory
			c.values++
		}
	}
	if c.bytes > maxBytes || c.values > 2*maxValues || len(c.originals) >= maxFiles {
		return "", fmt.Errorf("%s: %w", path, errTooLarge)
	}
	return string(content), err
}

var copyName = regexp.MustCompile(`copy-[0-9]+\.conf`)

// restore puts the names of the user's files into a message of the parser.
func (c *copies) restore(message string) string {
	message = strings.ReplaceAll(message, c.dir+string(filepath.Separator), "")
	return copyName.ReplaceAllStringFunc(message, func(name string) string {
		return c.originals[filepath.Join(c.dir, name)]
	})
}
