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

// Widths of output, in columns.
const (
	DefaultColumns = 80 // of files and pipes
	minColumns     = 60
	maxColumns     = 120
)

// Columns returns the width of the text for w, and whether w is a terminal.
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

// Width is the number of columns that s takes on a terminal.
func Width(s string) (n int) {
	for _, r := range s {
		switch kind := width.LookupRune(r).Kind(); {
		case unicode.Is(unicode.Mn, r):
		case kind == width.EastAsianWide || kind == width.EastAsianFullwidth:
			n += 2
		default:
			n++
		}
	}
	return n
}

// word keeps a time together with its unit.
var word = regexp.MustCompile(`\S*\d m?s\b\S*|\S+`)

// Wrap puts s behind a prefix, and breaks it into lines that all begin in the same column. It never
// breaks a path or a URL, so that it can be copied. The result ends with a newline.
func Wrap(prefix, s string, columns int) string {
	room := max(columns-Width(prefix), columns/4)
	var words []string
	for _, w := range word.FindAllString(s, -1) {
		words = append(words, pieces(w, room)...)
	}
	return fill(prefix, words, columns, "")
}

// pieces breaks a word that is wider than a line.
func pieces(word string, room int) (all []string) {
	if strings.Contains(word, "/") && !strings.ContainsAny(word, "{[") {
		return []string{word}
	}
	from, used := 0, 0
	for i, r := range word {
		w := Width(string(r))
		if used += w; used > room {
			all, from, used = append(all, word[from:i]), i, w
		}
	}
	return append(all, word[from:])
}

var shellWord = regexp.MustCompile(`(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|\S)+`)

// WrapCommand is [Wrap] for a command line. A shell reads the lines as the same command.
func WrapCommand(prefix, command string, columns int) string {
	return fill(prefix, shellWord.FindAllString(command, -1), columns, ` \`)
}

// fill ends each line but the last with continued. A word that is too long moves into the indent.
func fill(prefix string, words []string, columns int, continued string) string {
	var b strings.Builder
	line, space := prefix, ""
	columns -= len(continued)
	for _, w := range words {
		if Width(line+space+w) > columns {
			if line = strings.TrimRight(line, " "); line != "" {
				b.WriteString(line + continued + "\n")
			}
			line, space = strings.Repeat(" ", max(0, min(Width(prefix), columns-Width(w)))), ""
		}
		line, space = line+space+w, " "
	}
	return b.String() + strings.TrimRight(line, " ") + "\n"
}
