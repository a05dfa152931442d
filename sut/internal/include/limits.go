package include

import (
	"cmp"
	"fmt"
	"slices"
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

// Budget counts the files of one configuration against the limits.
type Budget struct{ files, bytes, values int }

// Read returns the text of one more file.
func (b *Budget) Read(path string) (string, error) {
	content, err := spelling.ReadFile(path, maxBytes)
	b.files++
	b.bytes += len(content)
	for _, c := range content {
		if strings.IndexByte("[{,;\n", c) >= 0 { // an estimate that bounds the parser's memory
			b.values++
		}
	}
	if b.bytes > maxBytes || b.values > 2*maxValues || b.files > maxFiles {
		return "", fmt.Errorf("%s: %w", path, errTooLarge)
	}
	return string(content), err
}

// CheckFile reads a file, which those in chain include, and all that it includes.
func (b *Budget) CheckFile(path string, chain ...string) error {
	text, err := b.Read(path)
	if err := cmp.Or(CheckCycle(path, chain), err); err != nil {
		return err
	}
	for _, d := range Find(path, text) {
		if err := b.CheckFile(d.Path, append(chain, path)...); err != nil {
			return err
		}
	}
	return nil
}

// CheckValues holds what the parser has returned against the limits.
func CheckValues(parsed map[string]any) error {
	if !fits(parsed, 0, new(maxValues), new(maxBytes)) {
		return errTooLarge
	}
	return nil
}

// fits counts a value against what is left of the limits. Variables can double it with every line.
func fits(v any, depth int, values, bytes *int) bool {
	var inner []any
	switch v := v.(type) {
	case interface{ Value() any }:
		return fits(v.Value(), depth, values, bytes)
	case string:
		*bytes -= len(v)
	case map[string]any:
		for key, value := range v {
			inner, *bytes = append(inner, value), *bytes-len(key)
		}
	case []any:
		inner = v
	}
	*values--
	if *values < 0 || *bytes < 0 || depth > maxDepth {
		return false
	}
	return !slices.ContainsFunc(inner, func(v any) bool { return !fits(v, depth+1, values, bytes) })
}
