package text

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// Plural is "1 claim" or "2 claims"; many replaces the added s.
func Plural(n int, one string, many ...string) string {
	word := one + "s"
	if len(many) > 0 {
		word = many[0]
	}
	if n == 1 {
		word = one
	}
	return fmt.Sprintf("%s %s", Thousands(n), word)
}

// Sentence ends s with a full stop.
func Sentence(s string) string {
	s = strings.TrimSpace(s)
	if s == "" || strings.ContainsAny(s[len(s)-1:], ".!?") {
		return s
	}
	return s + "."
}

// SomeOf lists the first names, and counts the others.
func SomeOf(names []string) string {
	const most = 12
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

// JoinSome joins the parts that are not empty.
func JoinSome(sep string, parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), sep)
}

// BriefJSON is v as JSON, cut to one short line.
func BriefJSON(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		return err.Error()
	}
	return Ellipsis(string(b), 120)
}
