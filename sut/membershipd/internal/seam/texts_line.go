package seam

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// A source is the part of the server that logs. All but the server itself put a label before the format.
type source int

const (
	ofServer source = iota
	ofStore
	ofRaft
	ofRoute
	ofClient // any other connection
)

// No user's text can end a label early: a stream's name has no white space, and a client's name is quoted.
var labels = []struct {
	source  source
	pattern *regexp.Regexp
}{
	{ofStore, regexp.MustCompile(`^Filestore \[\S*\] `)},
	{ofRaft, regexp.MustCompile(`^RAFT \[\S* - \S*\] `)},
	{ofRoute, regexp.MustCompile(`^\S* - rid:\d+ - `)},
	{ofClient, regexp.MustCompile(`^\S* - \w+:\d+ - ("(\\.|[^"\\])*" - )*`)},
}

func splitLabel(format string) (s source, label, rest string) {
	for _, l := range labels {
		if label := l.pattern.FindString(format); label != "" {
			return l.source, label, format[len(label):]
		}
	}
	return ofServer, "", format
}

// renderLine returns the text of a line. Unlike fmt.Sprintf, it finds no verbs in a label, nor in a format without
// arguments. It escapes control characters, because not every handler of slog does.
func renderLine(format string, v []any) string {
	source, label, rest := splitLabel(format)
	if source == ofRoute || source == ofClient { // the server has escaped the zone of an IPv6 address
		address, names, _ := strings.Cut(label, " ")
		label = strings.ReplaceAll(address, "%%", "%") + " " + names
	}
	if len(v) > 0 {
		rest = fmt.Sprintf(rest, v...)
	}
	var line strings.Builder
	for _, r := range label + rest {
		if unicode.IsControl(r) {
			line.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		} else {
			line.WriteRune(r)
		}
	}
	return line.String()
}
