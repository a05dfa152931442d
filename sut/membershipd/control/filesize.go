package control

import (
	"bytes"
	"fmt"
)

// This file limits the memory that reading an access file takes. A limit on bytes is not enough: the YAML library
// builds a tree of a whole document before any of it is decoded, and a node of that tree takes about 200 bytes even
// if its text is as short as "a,".
//
// The limits are above what a cluster can store. A user takes over 300 bytes of a bucket of 96 MiB, so a cluster has at
// most about 300,000 users, and even fewer roles and rooms.

const (
	maxEntries = 3_000_000 // keys, list items and comment lines
	maxRecords = 600_000   // roles, users and rooms together
)

// CheckFileSize returns an error if an access file has too many entries to parse it in bounded memory. Call it before
// [ParseFile] for a file that a user has written.
func CheckFileSize(text []byte) error {
	if n := countEntries(text); n > maxEntries {
		return fmt.Errorf("the file has about %d keys, list items and comments, and the limit is %d; split it into "+
			"several files", n, maxEntries)
	}
	return nil
}

// countEntries estimates the keys, list items and comment lines of YAML text from its punctuation, without parsing it.
// It also counts punctuation within strings and comments, because only a parser can tell where those end. Each counted
// entry yields at most three nodes.
func countEntries(text []byte) (n int) {
	counted := false // the entry has been counted at the "{" or "," before it, so its ":" does not count again
	for line := range bytes.Lines(text) {
		if bytes.IndexByte(line, '#') >= 0 {
			n++
		}
		for i, c := range line {
			// Within a word, as in a name, a time or a URL, "-", "?" and ":" are ordinary characters. A byte above
			// ASCII may begin one of Unicode's line breaks.
			endsWord := i+1 == len(line) || line[i+1] <= ' ' || line[i+1] > '~'
			switch {
			case c == '{' || c == ',':
				n++
				counted = true
			case c == ':' && endsWord && counted:
				counted = false
			case c == '[', (c == ':' || c == '-' || c == '?') && endsWord:
				n++
			}
		}
	}
	return n
}
