// Package subject compares NATS subjects that may have wildcards.
package subject

import (
	"slices"
	"strings"
	"unicode"
)

// Valid reports whether s is a subject. It may have wildcards.
func Valid(s string) bool {
	tokens := strings.Split(s, ".")
	return !strings.ContainsFunc(s, unicode.IsSpace) && !slices.Contains(tokens, "") &&
		!slices.Contains(tokens[:len(tokens)-1], ">")
}

// HasWildcard reports whether s matches more than one subject.
func HasWildcard(s string) bool { return Fill(s, "x") != s }

// Fill replaces every wildcard with a token.
func Fill(s, token string) string {
	tokens := strings.Split(s, ".")
	for i, t := range tokens {
		if t == "*" || t == ">" {
			tokens[i] = token
		}
	}
	return strings.Join(tokens, ".")
}

// Intersect returns the subject that matches exactly what a and b both match.
func Intersect(a, b string) (both string, ok bool) {
	x, y := strings.Split(a, "."), strings.Split(b, ".")
	for i := range min(len(x), len(y)) {
		switch {
		case x[i] == ">":
			return strings.Join(append(x[:i], y[i:]...), "."), true
		case y[i] == ">":
			return strings.Join(x, "."), true
		case x[i] == "*":
			x[i] = y[i]
		case y[i] != "*" && y[i] != x[i]:
			return "", false
		}
	}
	return strings.Join(x, "."), len(x) == len(y)
}

// Overlap reports whether some subject matches one of a and one of b.
func Overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(x string) bool {
		return slices.ContainsFunc(b, func(y string) bool { _, ok := Intersect(x, y); return ok })
	})
}

// Covers reports whether filter matches everything that s matches.
func Covers(filter, s string) bool {
	both, ok := Intersect(filter, s)
	return ok && both == s
}

// Broadest returns the subjects that no other one covers, each once. nats-server refuses a stream whose
// subjects overlap.
func Broadest(all []string) (kept []string) {
	for _, s := range all {
		if !slices.Contains(kept, s) && !slices.ContainsFunc(all, func(f string) bool { return f != s && Covers(f, s) }) {
			kept = append(kept, s)
		}
	}
	return kept
}
