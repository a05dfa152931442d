package settings

import (
	"cmp"
	"slices"
	"strings"
)

// This file finds keys that are repeated in the daemon's configuration file, which is read with nats-server's
// parser.

// renameSuffix marks the keys that the first parse kept.
const renameSuffix = "~"

// findRepeated reports keys that occur twice in a block. The parser silently keeps only the last occurrence, so a
// second "jetstream" block would turn off the encryption that the first one configures.
//
// To find the dropped occurrences, it appends renameSuffix to every key that the parser kept, and parses the text
// again. If a block then has both "jetstream~" and "jetstream", the key was repeated.
func (f *File) findRepeated() {
	// f.visited has the known keys that the parser returned, each with its line and its column (Position). Rename
	// from the end of the file backwards, so that the remaining positions stay valid.
	keys := slices.SortedFunc(slices.Values(f.visited), func(a, b setting) int {
		return cmp.Or(b.Line()-a.Line(), b.Position()-a.Position())
	})
	marked := source{lines: slices.Clone(f.source.lines)}
	for _, s := range keys {
		line := &marked.lines[s.Line()-1]
		from := min(max(s.Position()-1, 0), len(line.text)) // where to search for the key, kept within the line
		// Skip a key that is used as a variable, whose references would break, and a key that is already renamed.
		isRenamed := strings.Contains(line.text[from:min(from+len(s.key)+2, len(line.text))], renameSuffix)
		if !s.IsUsedVariable() && !isRenamed {
			line.text = line.text[:from] + strings.Replace(line.text[from:], s.key, s.key+renameSuffix, 1)
		}
	}
	if block, err := marked.parse(); err == nil {
		f.reportRepeated(block)
	}
}

// reportRepeated walks the result of findRepeated's second parse. A repeated block is an error, and a repeated value
// is a warning.
func (f *File) reportRepeated(block map[string]any) {
	for key, value := range block {
		name, wasKept := strings.CutSuffix(key, renameSuffix)
		kept, ok := value.(token)
		if !wasKept || !ok {
			continue
		}
		if lost, ok := block[name].(token); ok {
			s := setting{token: lost, writtenPath: name}
			later := f.source.line(kept.Line()).position()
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
