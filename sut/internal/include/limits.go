package include

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/base/spelling"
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

// A Budget counts the files of one configuration against the size limits. The zero value is ready to use.
type Budget struct{ files, bytes, values int }

// Read returns the text of a file, normalized by [spelling.ReadFile], and charges it to the budget.
func (b *Budget) Read(path string) (string, error) {
	content, err := spelling.ReadFile(path, maxBytes)
	b.files++
	b.bytes += len(content)
	for _, c := range content {
		if strings.IndexByte("[{,;\n", c) >= 0 { // estimates the number of values, to limit the parser's memory
			b.values++
		}
	}
	if b.bytes > maxBytes || b.values > 2*maxValues || b.files > maxFiles {
		return "", fmt.Errorf("%s: %w", path, errTooLarge)
	}
	return string(content), err
}

// CheckFile reads the file at path and, recursively, the files that it includes. It returns an error if a file is
// unreadable, the includes form a cycle, or the budget is exceeded. chain lists the files through which path was
// included.
func (b *Budget) CheckFile(path string, chain ...string) error {
	if err := CheckCycle(path, chain); err != nil {
		return err
	}
	text, err := b.Read(path)
	if err != nil {
		return err
	}
	for _, d := range Find(path, text) {
		if err := b.CheckFile(d.Path, append(chain, path)...); err != nil {
			return err
		}
	}
	return nil
}

// CheckValues returns an error if a parsed configuration exceeds the limits. Checking the files is not enough, because
// variables that refer to each other can double the configuration's size with every line.
func CheckValues(parsed map[string]any) error {
	if !withinLimits(parsed, 0, new(maxValues), new(maxBytes)) {
		return errTooLarge
	}
	return nil
}

// withinLimits subtracts v and its children from the remaining numbers of values and bytes, and reports whether they
// fit.
func withinLimits(v any, depth int, values, bytes *int) bool {
	var children []any
	switch v := v.(type) {
	case interface{ Value() any }: // a parser token, which wraps a value
		return withinLimits(v.Value(), depth, values, bytes)
	case string:
		*bytes -= len(v)
	case map[string]any:
		for key, value := range v {
			children = append(children, value)
			*bytes -= len(key)
		}
	case []any:
		children = v
	}
	*values--
	if *values < 0 || *bytes < 0 || depth > maxDepth {
		return false
	}
	return !slices.ContainsFunc(children, func(v any) bool { return !withinLimits(v, depth+1, values, bytes) })
}
