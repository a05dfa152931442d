// Package redact takes secrets out of a bundle before it is sealed. That cannot happen while the bundle is
// written: an application may log a token before the harness has received it.
package redact

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"net/url"
	"regexp"
)

const (
	// Shortest is the length of the shortest value that is hidden. Shorter ones occur by chance.
	Shortest = 8
	// pieceLength is how much of a longer value is recognised. The record cuts long texts.
	pieceLength = 16
)

// Secret is a value that no proof may have.
type Secret struct{ Name, Value string }

// forms are the usual encodings of the value.
func (s Secret) forms() []string {
	quoted, _ := json.Marshal(s.Value)      // a string
	decoded, _ := url.PathUnescape(s.Value) // "" if it is not encoded in that way
	all := []string{s.Value, url.QueryEscape(s.Value), url.PathEscape(s.Value), decoded, string(quoted[1 : len(quoted)-1])}
	for skip := range 3 { // base64 has groups of three bytes, and the value may begin anywhere in one
		rest := s.Value[skip:]
		all = append(all, base64.StdEncoding.EncodeToString([]byte(rest[:len(rest)/3*3])))
	}
	return all
}

// pieces has the parts of secrets by their first [Shortest] bytes.
type pieces map[string][]Secret

func piecesOf(secrets []Secret) pieces {
	all := pieces{}
	for _, s := range secrets {
		if len(s.Value) < Shortest {
			continue
		}
		for _, form := range s.forms() {
			for n := max(Shortest, min(len(form), pieceLength)); len(form) >= n; form = form[1:] {
				all[form[:Shortest]] = append(all[form[:Shortest]], Secret{s.Name, form[:n]})
			}
		}
	}
	return all
}

// hide replaces each run of overlapping pieces. Its dots stay, so that a subject matches the same wildcards.
func (ps pieces) hide(text []byte) []byte {
	out := make([]byte, 0, len(text))
	name, end := "", 0
	for i, c := range text {
		for _, p := range ps[string(text[i:min(i+Shortest, len(text))])] {
			if bytes.HasPrefix(text[i:], []byte(p.Value)) {
				name, end = p.Name, max(end, i+len(p.Value))
			}
		}
		switch {
		case i >= end || c == '.':
			out = append(out, c)
		case i+1 == end || text[i+1] == '.':
			out = append(out, "[hidden:"+name+"]"...)
		}
	}
	return out
}

var jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// hideInJSON changes only strings, so that the text stays valid.
func (ps pieces) hideInJSON(text []byte) []byte {
	if !bytes.ContainsRune(text, '\\') && bytes.Equal(ps.hide(text), text) {
		return text // much faster than the pattern
	}
	return jsonString.ReplaceAllFunc(text, func(quoted []byte) []byte {
		var s string
		_ = json.Unmarshal(quoted, &s) // the harness has encoded it
		if hidden := string(ps.hide([]byte(s))); hidden != s {
			quoted, _ = json.Marshal(hidden)
		}
		return quoted
	})
}
