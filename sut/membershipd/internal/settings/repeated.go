package settings

import (
	"cmp"
	"slices"
	"strings"
)

const renamed = "~" // ends a key

// findRepeated reports keys that a block has twice. The parser silently keeps the last one, so a second
// block "jetstream" would turn off the encryption of the first. With the kept keys renamed, it shows
// the others.
func (f *File) findRepeated() {
	keys := slices.SortedFunc(slices.Values(f.visited), func(a, b setting) int {
		return cmp.Or(b.Line()-a.Line(), b.Position()-a.Position())
	})
	other := source{lines: slices.Clone(f.source.lines)}
	for _, s := range keys {
		l := &other.lines[s.Line()-1]
		from := min(max(s.Position()-1, 0), len(l.text))
		if !s.IsUsedVariable() && !strings.Contains(l.text[from:min(from+len(s.key)+2, len(l.text))], renamed) {
			l.text = l.text[:from] + strings.Replace(l.text[from:], s.key, s.key+renamed, 1)
		}
	}
	if block, err := other.parse(); err == nil {
		f.reportRepeated(block)
	}
}

func (f *File) reportRepeated(block map[string]any) {
	for key, value := range block {
		name, wasKept := strings.CutSuffix(key, renamed)
		kept, ok := value.(token)
		if !wasKept || !ok {
			continue
		}
		if lost, ok := block[name].(token); ok {
			s, later := setting{token: lost, written: name}, f.source.line(kept.Line()).place()
			if _, isBlock := lost.Value().(map[string]any); isBlock {
				f.refuse(s, later+" replaces this whole block: join the two")
			} else {
				f.warn(s, later+" replaces this value")
			}
		}
		inner, _ := kept.Value().(map[string]any)
		f.reportRepeated(inner)
	}
}
