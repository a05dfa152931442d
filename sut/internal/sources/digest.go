package sources

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// digest returns 12 hex digits. Its rules must stay as they are: the tree of a release has recorded the result, and
// a later chaos computes it again.
func digest(tree fs.FS) (string, error) {
	patterns, err := Patterns(tree)
	if err != nil {
		return "", err
	}
	names, err := files(tree, patterns...)
	if err != nil {
		return "", err
	}
	h := sha256.New()
	for _, name := range names {
		read := fs.ReadFile
		if name == "go.mod" || name == "go.sum" {
			read = readUnpinned
		}
		content, err := read(tree, name)
		if err != nil {
			return "", err
		}
		_, _ = fmt.Fprintf(h, "%q %d %s", name, len(content), content) // a hash takes all
	}
	return fmt.Sprintf("%.6x", h.Sum(nil)), nil
}

// readUnpinned returns the entries of go.mod or go.sum that no pin sets. A chaos that was built with a pin contains
// the merged files, which must give the same version. An upgrade of a pinned module still shows in go.sum.
func readUnpinned(tree fs.FS, name string) ([]byte, error) {
	own, err := entries(tree, name)
	if err != nil {
		return nil, err
	}
	pinned, err := entries(tree, pins+path.Ext(name))
	if err != nil {
		return nil, err
	}
	for _, entry := range pinned {
		key := entry[:strings.LastIndexByte(entry, ' ')+1] // the last word is the version or the checksum
		own = slices.DeleteFunc(own, func(e string) bool { return e[:strings.LastIndexByte(e, ' ')+1] == key })
	}
	return []byte(strings.Join(own, "\n")), nil
}

// entries returns the sorted lines of module files, without comments, brackets and the word "require".
func entries(tree fs.FS, pattern string) (all []string, _ error) {
	names, err := files(tree, pattern)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(string(text)) {
			words := strings.Fields(strings.TrimPrefix(line, "require "))
			line, _, _ = strings.Cut(" "+strings.Join(words, " "), " //")
			if line = strings.Trim(line, " ()"); line != "" {
				all = append(all, line)
			}
		}
	}
	slices.Sort(all)
	return all, nil
}
