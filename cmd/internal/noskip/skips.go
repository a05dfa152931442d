package main

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// skips groups skipped tests by their reason up to the first colon. The rest is usually an error that differs
// between tests.
type skips map[string][]skip

type skip struct{ test, reason string }

// add records a skipped test, using its last log message as the reason.
func (s skips) add(e event, output []string) {
	reason := "no reason given"
	for _, line := range output {
		if place := message.FindString(line); place != "" {
			reason = strings.TrimSpace(line[len(place):])
		}
	}
	kind, _, _ := strings.Cut(reason, ": ")
	s[kind] = append(s[kind], skip{path.Base(e.Package) + "." + e.Test, reason})
}

// lines returns one line for each reason.
func (s skips) lines() (lines []string) {
	for _, kind := range slices.Sorted(maps.Keys(s)) {
		first, others := s[kind][0], ""
		if n := len(s[kind]) - 1; n > 0 {
			others = fmt.Sprintf(" and %d more", n)
		}
		lines = append(lines, fmt.Sprintf("skipped %s%s: %s\n", first.test, others, first.reason))
	}
	return lines
}
