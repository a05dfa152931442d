package sources

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// digest returns a hash of the daemon's sources as 12 hex digits. The algorithm must not change: each release has
// recorded its digest, and later versions of chaos compute it again from that release's source tree.
func digest(tree fs.FS) (string, error) {
	patterns, err := Patterns(tree)
	if err != nil {
		return "", err
	}
	names, err := globSources(tree, patterns...)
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
		_, _ = fmt.Fprintf(h, "%q %d %s", name, len(content), content) // a hash never fails to write
	}
	return fmt.Sprintf("%.6x", h.Sum(nil)), nil
}

// readUnpinned returns the entries of go.mod or go.sum that no pin overrides. A pin is a pair of .mod and .sum files
// with the entries that select another nats-server version (see package pins). A chaos binary that was built with a pin
// embeds go.mod and go.sum with those entries merged in, and they must give the same digest as the originals. An
// upgrade of a pinned module still changes the digest, through go.sum.
func readUnpinned(tree fs.FS, name string) ([]byte, error) {
	kept, err := moduleEntries(tree, name)
	if err != nil {
		return nil, err
	}
	pinned, err := moduleEntries(tree, pinsGlob+path.Ext(name)) // the .mod or .sum files of all pins
	if err != nil {
		return nil, err
	}
	for _, entry := range pinned {
		// The key is the entry without its last word: the module in go.mod, and the module and version in go.sum.
		key := entry[:strings.LastIndexByte(entry, ' ')+1]
		kept = slices.DeleteFunc(kept, func(e string) bool { return e[:strings.LastIndexByte(e, ' ')+1] == key })
	}
	return []byte(strings.Join(kept, "\n")), nil
}

// moduleEntries returns the sorted lines of the .mod or .sum files that match pattern, without comments, parentheses
// and the word "require".
func moduleEntries(tree fs.FS, pattern string) (all []string, _ error) {
	names, err := globSources(tree, pattern)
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
			// The leading space lets " //" also match a comment that fills the whole line.
			line, _, _ = strings.Cut(" "+strings.Join(words, " "), " //")
			if line = strings.Trim(line, " ()"); line != "" {
				all = append(all, line)
			}
		}
	}
	slices.Sort(all)
	return all, nil
}
