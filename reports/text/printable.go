package text

import (
	"strings"
	"unicode"
)

// OneLine makes text of a user, a server or an application safe for one line of a terminal.
func OneLine(s string) string { return strings.ReplaceAll(Printable(s), "\n", " ") }

// Printable replaces control characters other than line ends, and those that reverse the direction
// of text: a bundle may come from anyone, and must not send escape sequences to a terminal.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r != '\n' && (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) {
			return ' '
		}
		return r
	}, s)
}
