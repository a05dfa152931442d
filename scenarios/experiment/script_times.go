package experiment

import (
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/base/spelling"
)

// This file lets a script write a time relative to its step, as in "opt_start_time: 5s ago" or "pause_until: in 1m".
//
// Settings are decoded into the JetStream API's Go types, which hold only absolute times. So the decoder gives each
// relative time a number, and stores a stand-in: that many nanoseconds after the start of the year 2. The compiler
// replaces the stand-ins in a request with placeholders that the run resolves; see [script.Times].

var (
	firstStandIn = time.Date(2, time.January, 1, 0, 0, 0, 0, time.UTC)
	standIn      = regexp.MustCompile(`"0002-01-01T00:00:00\.\d+Z"`)
)

// parseRelativeTime parses "5s ago", "now" or "in 5s".
func parseRelativeTime(text string) (offset time.Duration, ok bool) {
	if text == "now" {
		return 0, true
	}
	if past, isPast := strings.CutSuffix(text, " ago"); isPast {
		d, err := spelling.ParseDuration(past)
		return -d, err == nil && d >= 0
	}
	future, isFuture := strings.CutPrefix(text, "in ")
	d, err := spelling.ParseDuration(future)
	return d, isFuture && err == nil && d >= 0
}

// withTimeStandIn returns the stand-in for text if that is a relative time in a script, and otherwise text.
func (p *Problems) withTimeStandIn(text string) string {
	offset, ok := parseRelativeTime(text)
	if !ok || !p.hasScript {
		return text
	}
	p.relativeTimes = append(p.relativeTimes, offset)
	return firstStandIn.Add(time.Duration(len(p.relativeTimes))).Format(time.RFC3339Nano)
}

// withTimePlaceholders replaces the stand-ins in the JSON of a request.
func (p *Problems) withTimePlaceholders(request string) string {
	if len(p.relativeTimes) == 0 {
		return request
	}
	return standIn.ReplaceAllStringFunc(request, func(quoted string) string {
		at, err := time.Parse(time.RFC3339Nano, strings.Trim(quoted, `"`))
		number := int(at.Sub(firstStandIn))
		if err != nil || number < 1 || number > len(p.relativeTimes) {
			return quoted
		}
		return strconv.Quote(script.FixedTime(number, p.relativeTimes[number-1]))
	})
}
