package natsconf

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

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

// include matches an include, with the name of its file as the group. It also matches comments and
// strings, in which the word means nothing.
var include = regexp.MustCompile(`://|#.*|//.*|"(?:\\.|[^"\\\n])*"|'[^'\n]*'|` +
	`(?:^|[\s{,;])(?i:include)[ \t]+("[^"\n]*"|'[^'\n]*'|[^\s;}']+)`)

// copies are a configuration and its includes as clean text in a folder of their own. nats-server's
// parser opens includes itself: it has no limits, takes no byte-order mark, and follows a cycle until
// its stack overflows.
type copies struct {
	dir           string
	originals     map[string]string // by the path of the copy
	bytes, values int
}

// add copies a file that the files in chain include, and returns the path of the copy.
func (c *copies) add(path string, chain []string) (string, error) {
	for i, earlier := range chain {
		if sameFile(earlier, path) {
			return "", fmt.Errorf("the includes form a cycle: %s", strings.Join(append(chain[i:], path), " -> "))
		}
	}
	text, err := c.read(path)
	if err != nil {
		return "", err
	}
	name := filepath.Join(c.dir, fmt.Sprintf("copy-%d.conf", len(c.originals)))
	c.originals[name] = path
	var out []byte
	done := 0
	for _, m := range include.FindAllStringSubmatchIndex(text, -1) {
		from, to := m[2], m[3]
		if from < 0 {
			continue
		}
		included, err := c.add(filepath.Join(filepath.Dir(path), strings.Trim(text[from:to], `"'`)), append(chain, path))
		if err != nil {
			return "", fmt.Errorf("%s:%d: %w", path, 1+strings.Count(text[:from], "\n"), err)
		}
		out, done = fmt.Appendf(out, "%s%q", text[done:from], filepath.Base(included)), to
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

func sameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}
