package text

import (
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[\w./@+-]+$`)

// ShellWord returns s as one word of a shell command. It adds quotes only if they are needed.
func ShellWord(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
