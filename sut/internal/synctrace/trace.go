package synctrace

import (
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The kinds of steps.
const (
	create = "create" // of a file or directory
	write  = "write"
	sync   = "sync"
	rename = "rename"
	link   = "link"
	remove = "remove"
)

// A step is one change to a file, or a sync. Its paths are relative to the root of the trace.
type step struct {
	kind string
	from string // the old name, for a rename or a link
	path string
}

func (s step) String() string {
	if s.from != "" {
		return s.kind + " " + s.from + " " + s.path
	}
	return s.kind + " " + s.path
}

// A Trace is the sequence of steps that [Record] has seen. A step is written as "create PATH", "write PATH",
// "sync PATH", "remove PATH", "rename OLD NEW" or "link OLD NEW", and the root's path is ".". In the patterns that
// the methods take, "*" matches any text.
type Trace struct {
	t     *testing.T
	steps []step
}

// WantDurable fails the test if nothing was changed, if a power failure could undo a change, or if a file or directory
// got a new name before its content was synced. The patterns name the paths that may stay unsynced.
func (tr Trace) WantDurable(except ...string) Trace {
	tr.t.Helper()
	if !slices.ContainsFunc(tr.steps, func(s step) bool { return s.kind != sync }) {
		tr.t.Error("no file was changed")
	}
	if risks := risksOf(tr.steps, except); len(risks) > 0 {
		tr.t.Errorf("%s\n%s", strings.Join(risks, "\n"), tr)
	}
	return tr
}

// WantOrder fails the test unless the trace has steps that match the patterns in this order. Other steps may come
// between them. Use it for a sync that must separate two changes.
func (tr Trace) WantOrder(patterns ...string) Trace {
	tr.t.Helper()
	if missing := missingFrom(tr.steps, patterns); len(missing) > 0 {
		tr.t.Errorf("want the order %q, but %q does not follow\n%s", patterns, missing[0], tr)
	}
	return tr
}

func (tr Trace) String() string {
	lines := []string{"the steps were:"}
	for _, s := range slices.Compact(slices.Clone(tr.steps)) {
		lines = append(lines, s.String())
	}
	return strings.Join(lines, "\n\t")
}

// missingFrom returns the patterns that remain after matching as many as possible, in order.
func missingFrom(steps []step, patterns []string) []string {
	for _, s := range steps {
		if len(patterns) > 0 && matches(patterns[0], s.String()) {
			patterns = patterns[1:]
		}
	}
	return patterns
}

func matches(pattern, text string) bool {
	return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$").MatchString(text)
}

// An unsynced is a file's content, or a path's directory entry, that has changed since its last sync.
type unsynced struct {
	path    string
	isEntry bool
}

// within reports whether u is part of the file or directory tree at path. The entry of path itself is not: it belongs
// to the parent directory.
func (u unsynced) within(path string) bool {
	return u.path == path && !u.isEntry || strings.HasPrefix(u.path, path+"/")
}

// risksOf describes what a power failure during or after the steps could lose.
func risksOf(steps []step, except []string) (risks []string) {
	pending := map[unsynced]bool{}
	change := func(path string, isEntry bool) {
		if !slices.ContainsFunc(except, func(pattern string) bool { return matches(pattern, path) }) {
			pending[unsynced{path, isEntry}] = true
		}
	}
	for _, s := range steps {
		switch s.kind {
		case sync:
			maps.DeleteFunc(pending, func(u unsynced, _ bool) bool {
				return u.isEntry && filepath.Dir(u.path) == s.path || !u.isEntry && u.path == s.path
			})
			continue
		case rename, link:
			for u := range pending {
				if u.within(s.from) {
					risks = append(risks, s.String()+" comes before the sync of "+u.path)
				}
			}
		case remove:
			maps.DeleteFunc(pending, func(u unsynced, _ bool) bool { return u.within(s.path) })
		}
		if s.kind == rename {
			change(s.from, true)
		}
		change(s.path, s.kind != write)
	}
	for u := range pending {
		if u.isEntry {
			risks = append(risks, "the directory entry of "+u.path+" is not synced")
		} else {
			risks = append(risks, "the content of "+u.path+" is not synced")
		}
	}
	slices.Sort(risks)
	return risks
}
