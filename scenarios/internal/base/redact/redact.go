// Package redact removes secrets from a bundle (the directory with a run's history, logs and results) before its
// digests are computed. It cannot be done while the bundle is written, because an application may log a token before
// the harness has learned that the token is a secret.
//
// A secret may appear encoded or truncated. So the package searches for every 16-byte substring of each common
// encoding, and replaces the matching text with "[hidden:NAME]".
package redact

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"net/url"
	"regexp"
)

const (
	// MinSecretLength is the minimum length of a value that is redacted. Shorter values would also match unrelated text.
	MinSecretLength = 8
	// pieceLength is the length of the substrings by which a longer value is recognized. Searching for the whole value
	// would miss it where the history has truncated a long text.
	pieceLength = 16
)

// Secret is a named value that must not appear in a bundle.
type Secret struct{ Name, Value string }

// encodings returns the value as it is, and in its URL, JSON and base64 encodings. The value must have at least
// [MinSecretLength] bytes.
func (s Secret) encodings() []string {
	quoted, _ := json.Marshal(s.Value)      // cannot fail for a string
	decoded, _ := url.PathUnescape(s.Value) // "" if the value is not valid URL encoding
	variants := []string{s.Value, url.QueryEscape(s.Value), url.PathEscape(s.Value), decoded,
		string(quoted[1 : len(quoted)-1])}
	// Base64 encodes groups of three bytes. Inside a longer text the value may start at any offset in a group, so encode
	// its complete groups for each of the three alignments.
	for skip := range 3 {
		rest := s.Value[skip:]
		variants = append(variants, base64.StdEncoding.EncodeToString([]byte(rest[:len(rest)/3*3])))
	}
	return variants
}

// pieceIndex holds the substrings to search for, keyed by their first [MinSecretLength] bytes. The Value of each Secret
// in it is one substring.
type pieceIndex map[string][]Secret

// newPieceIndex indexes the substrings of every encoding of the secrets. It ignores secrets shorter than
// [MinSecretLength].
func newPieceIndex(secrets []Secret) pieceIndex {
	index := pieceIndex{}
	for _, s := range secrets {
		if len(s.Value) < MinSecretLength {
			continue
		}
		for _, form := range s.encodings() {
			// Slide a window of n bytes over the encoding. A short encoding is a single piece, and one below MinSecretLength has
			// none.
			n := max(MinSecretLength, min(len(form), pieceLength))
			for ; len(form) >= n; form = form[1:] {
				index[form[:MinSecretLength]] = append(index[form[:MinSecretLength]], Secret{Name: s.Name, Value: form[:n]})
			}
		}
	}
	return index
}

// hide replaces each run of overlapping pieces in text with "[hidden:NAME]". Dots are kept, so that a NATS subject
// that contains a secret keeps its number of tokens and still matches the same wildcards.
func (index pieceIndex) hide(text []byte) []byte {
	out := make([]byte, 0, len(text))
	name, end := "", 0 // the secret that matched last, and the offset at which the matches end
	for i, c := range text {
		for _, p := range index[string(text[i:min(i+MinSecretLength, len(text))])] {
			if bytes.HasPrefix(text[i:], []byte(p.Value)) {
				name, end = p.Name, max(end, i+len(p.Value))
			}
		}
		// Copy bytes outside a match, and dots. Drop the other bytes, and write the marker at the end of each dropped run.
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

// hideInJSON is like hide, but changes only the content of JSON strings, so that the text remains valid JSON.
func (index pieceIndex) hideInJSON(text []byte) []byte {
	if !bytes.ContainsRune(text, '\\') && bytes.Equal(index.hide(text), text) {
		return text // fast path: no escape sequence can conceal a secret, and none is visible
	}
	return jsonString.ReplaceAllFunc(text, func(quoted []byte) []byte {
		var s string
		_ = json.Unmarshal(quoted, &s) // valid, because the harness encoded it
		if hidden := string(index.hide([]byte(s))); hidden != s {
			quoted, _ = json.Marshal(hidden)
		}
		return quoted
	})
}
