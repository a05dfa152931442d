// Package text formats figures and times for people.
package text

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Number prints counts whole, and everything else with about three significant digits.
func Number(v float64) string {
	if v == math.Trunc(v) && math.Abs(v) < 1e15 {
		if math.Abs(v) >= 10_000 {
			return Thousands(int(v))
		}
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	digits := 2
	switch a := math.Abs(v); {
	case a >= 100:
		digits = 0
	case a >= 10:
		digits = 1
	case a < 0.1:
		digits = 4
	case a < 1:
		digits = 3
	}
	return strconv.FormatFloat(v, 'f', digits, 64)
}

// Thousands is 12,345.
func Thousands(n int) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Duration is a measured duration.
func Duration(ns int64) string {
	if ns >= 1e9 {
		return Number(math.Round(float64(ns)/1e7)/100) + " s"
	}
	return Number(math.Round(float64(ns)/1e5)/10) + " ms"
}

// Stamp is a time of the record for people.
func Stamp(ns int64) string { return fmt.Sprintf("+%.3fs", float64(ns)/1e9) }

// Ellipsis cuts s to at most n characters. It cuts between words, unless that would remove a quarter of the text.
func Ellipsis(s string, n int) string {
	if utf8.RuneCountInString(s) <= n {
		return s
	}
	kept := string([]rune(s)[:max(0, n-1)])
	if i := strings.LastIndexAny(s[:len(kept)+1], " \n"); i > len(kept)*3/4 {
		kept = strings.TrimRight(kept[:i], " \n")
	}
	return kept + "…"
}

var leadingDate = regexp.MustCompile(`^(time=|\[)?\d{4}[-/]\d\d[-/]\d\d[ T]\d\d:\d\d:[-+:.,\dZ]+\]? +`)

// Undated is a log line without the date and time that it begins with.
func Undated(line string) string { return leadingDate.ReplaceAllString(line, "") }
