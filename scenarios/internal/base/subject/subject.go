// Package subject compares NATS subjects that may have wildcards.
package subject

import (
	"slices"
	"strings"
	"unicode"
)

// Valid reports whether s is a valid NATS subject. Wildcards are allowed.
func Valid(s string) bool {
	tokens := strings.Split(s, ".")
	return !strings.ContainsFunc(s, unicode.IsSpace) && !slices.Contains(tokens, "") &&
		!slices.Contains(tokens[:len(tokens)-1], ">")
}

// HasWildcard reports whether s matches more than one subject.
func HasWildcard(s string) bool { return FillWildcards(s, "x") != s }

// FillWildcards replaces every wildcard in s with token.
func FillWildcards(s, token string) string {
	tokens := strings.Split(s, ".")
	for i, t := range tokens {
		if t == "*" || t == ">" {
			tokens[i] = token
		}
	}
	return strings.Join(tokens, ".")
}

// Intersect returns the subject that matches exactly the subjects that both a and b match. ok is false if there are
// none. For example, the intersection of "a.*.c" and "*.b.>" is "a.b.c".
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

// Overlap reports whether any subject in a intersects any subject in b.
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

// RemoveCovered returns the subjects without duplicates, and without any subject that another one covers. nats-server
// refuses a stream whose subjects overlap. Subjects that overlap only partly are all kept.
func RemoveCovered(subjects []string) (kept []string) {
	for _, s := range subjects {
		covered := slices.ContainsFunc(subjects, func(f string) bool { return f != s && Covers(f, s) })
		if !covered && !slices.Contains(kept, s) {
			kept = append(kept, s)
		}
	}
	return kept
}
