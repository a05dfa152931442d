package checkup

import (
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode"
)

// maxLines is how much evidence a finding lists.
const maxLines = 8

func several(lines []string) []string {
	if len(lines) <= maxLines {
		return lines
	}
	return append(lines[:maxLines-1:maxLines-1], fmt.Sprintf("and %d more", len(lines)-maxLines+1))
}

func names(nodes []node) string {
	var all []string
	for _, n := range nodes {
		all = append(all, shortName(n.Name))
	}
	return list(all)
}

// shortName cuts the random name of a server that was given none.
func shortName(name string) string {
	const idLength = 56
	if len(name) == idLength {
		return name[:8]
	}
	return name
}

func list(words []string) string {
	if n := len(words); n > 1 {
		return strings.Join(words[:n-1], ", ") + " and " + words[n-1]
	}
	return strings.Join(words, "")
}

func count[N int | uint64](n N, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprint(n, " ", many)
}

func size(bytes uint64) string {
	v, unit := float64(bytes), "B"
	for _, next := range []string{"KB", "MB", "GB", "TB"} {
		if v < 1024 {
			break
		}
		v, unit = v/1024, next
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", v), ".0") + " " + unit
}

func ago(d time.Duration) string { return short(d) + " ago" }

// short prints 2m0s as 2m.
func short(d time.Duration) string {
	s := d.Round(time.Second).String()
	if s != "0s" && strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	return s
}

var plainWord = regexp.MustCompile(`^[\w./@+-]+$`)

// quoted returns a name as one word for a shell. It escapes what a terminal would not show, and
// backquotes, which enclose the commands in a fix.
func quoted(name string) string {
	if plainWord.MatchString(name) {
		return name
	}
	if !strings.ContainsFunc(name, func(r rune) bool { return r == '`' || !unicode.IsPrint(r) }) {
		return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
	}
	escaped := []byte("$'")
	for _, c := range []byte(name) {
		if plainWord.Match([]byte{c}) {
			escaped = append(escaped, c)
		} else {
			escaped = fmt.Appendf(escaped, `\%03o`, c)
		}
	}
	return string(escaped) + "'"
}
