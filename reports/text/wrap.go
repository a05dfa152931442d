package text

import (
	"io"
	"os"
	"regexp"
	"strings"
	"unicode"

	"golang.org/x/term"
	"golang.org/x/text/width"
)

// Output widths, in columns.
const (
	DefaultColumns = 80 // for files and pipes
	minColumns     = 60
	maxColumns     = 120
)

// Columns returns the width at which to wrap text that is written to w, and whether w is a terminal.
func Columns(w io.Writer) (n int, terminal bool) {
	f, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return DefaultColumns, false
	}
	if n, _, err := term.GetSize(int(f.Fd())); err == nil && n > 0 {
		return min(max(n, minColumns), maxColumns), true
	}
	return DefaultColumns, true
}

// Width returns the number of terminal columns that s occupies.
func Width(s string) (n int) {
	for _, r := range s {
		switch kind := width.LookupRune(r).Kind(); {
		case unicode.Is(unicode.Mn, r): // combining marks have no width
		case kind == width.EastAsianWide || kind == width.EastAsianFullwidth:
			n += 2
		default:
			n++
		}
	}
	return n
}

// wordPattern matches a word. A duration such as "5 ms" counts as one word, so that it stays on one line.
var wordPattern = regexp.MustCompile(`\S*\d m?s\b\S*|\S+`)

// Wrap word-wraps s to the given width. The first line starts with prefix, and later lines are indented to match.
// Paths and URLs are never broken, so that they can be copied. The result ends with a newline.
func Wrap(prefix, s string, columns int) string {
	room := max(columns-Width(prefix), columns/4)
	var words []string
	for _, w := range wordPattern.FindAllString(s, -1) {
		words = append(words, splitLongWord(w, room)...)
	}
	return fill(prefix, words, columns, "")
}

// splitLongWord splits word into parts of at most room columns, after a comma where it can. A path or URL stays whole;
// it is recognized by a slash, unless a brace or bracket suggests JSON.
func splitLongWord(word string, room int) (parts []string) {
	if strings.Contains(word, "/") && !strings.ContainsAny(word, "{[") {
		return []string{word}
	}
	from, used := 0, 0
	for i, r := range word {
		w := Width(string(r))
		used += w
		if used > room {
			end := i
			if comma := strings.LastIndexByte(word[from:i], ','); comma >= 0 {
				end = from + comma + 1
			}
			parts = append(parts, word[from:end])
			from, used = end, Width(word[end:i])+w
		}
	}
	return append(parts, word[from:])
}

// shellWordPattern matches a shell word, including any quoted or escaped spaces.
var shellWordPattern = regexp.MustCompile(`(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|\S)+`)

// WrapCommand is like [Wrap] for a command line. It breaks only between shell words and ends each continued line
// with a backslash, so that a shell reads the result as the same command.
func WrapCommand(prefix, command string, columns int) string {
	return fill(prefix, shellWordPattern.FindAllString(command, -1), columns, ` \`)
}

// fill arranges words in lines after prefix, and ends each line but the last with continuation. It reduces the
// indent for a word that would not fit otherwise.
func fill(prefix string, words []string, columns int, continuation string) string {
	var b strings.Builder
	line, space := prefix, ""
	columns -= len(continuation)
	for _, w := range words {
		if Width(line+space+w) > columns {
			if line = strings.TrimRight(line, " "); line != "" {
				b.WriteString(line + continuation + "\n")
			}
			indent := max(0, min(Width(prefix), columns-Width(w)))
			line = strings.Repeat(" ", indent)
			space = ""
		}
		line += space + w
		space = " "
	}
	return b.String() + strings.TrimRight(line, " ") + "\n"
}
