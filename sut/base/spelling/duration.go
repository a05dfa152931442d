package spelling

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
)

// ErrRange means that a duration or size is well-formed but too large.
var ErrRange = errors.New("too large")

const (
	numberPattern = `([0-9]+\.?[0-9]*|\.[0-9]+)`
	// termPattern matches a number and its unit. The nats CLI's unit for months is not accepted, because 5M is more
	// likely a typo for 5m than a way to write 150 days.
	termPattern = numberPattern + `(ns|us|µs|μs|ms|s|m|h|[dDwWyY])`

	// DurationPattern matches a duration without a sign.
	DurationPattern = `^(` + termPattern + `)+$`
)

var (
	termRegexp     = regexp.MustCompile(termPattern)
	durationRegexp = regexp.MustCompile(`^[-+]?(` + termPattern + `)+$`)
	hoursPerUnit   = map[string]time.Duration{"d": 24, "w": 7 * 24, "y": 365 * 24}
)

// ParseDuration is like [time.ParseDuration], but also accepts days, weeks and years of 365 days: "1d12h", "2w", "1y".
func ParseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if !durationRegexp.MatchString(text) {
		return 0, fmt.Errorf("%q is not a duration: write 10s, 1m30s or 14d", text)
	}
	var sum time.Duration
	for _, m := range termRegexp.FindAllStringSubmatch(text, -1) {
		unit, factor := m[2], time.Duration(1)
		if h, ok := hoursPerUnit[strings.ToLower(unit)]; ok {
			unit, factor = "h", h
		}
		d, err := time.ParseDuration(m[1] + unit)
		if err != nil || d > (math.MaxInt64-sum)/factor {
			return 0, fmt.Errorf("%q is %w: the limit is 292y", text, ErrRange)
		}
		sum += d * factor
	}
	if text[0] == '-' {
		return -sum, nil
	}
	return sum, nil
}

// WithoutDays rewrites a duration that uses days, weeks or years in Go's units, for a parser such as nats-server's
// that knows no others. It returns any other text unchanged.
func WithoutDays(text string) string {
	if d, err := ParseDuration(text); err == nil && strings.ContainsAny(text, "dDwWyY") {
		return d.String()
	}
	return text
}

// DurationFlag is a pflag.Value that accepts the syntax of [ParseDuration].
type DurationFlag time.Duration

// Flag sets *d to the default value, and returns a flag value that stores its result in *d.
func Flag(d *time.Duration, value time.Duration) *DurationFlag {
	*d = value
	return (*DurationFlag)(d)
}

// Set calls [ParseDuration].
func (f *DurationFlag) Set(text string) error {
	d, err := ParseDuration(text)
	*f = DurationFlag(d)
	return err
}

// Type returns the type name that the help text shows.
func (*DurationFlag) Type() string { return "duration" }

func (f *DurationFlag) String() string {
	if *f == 0 {
		return "0" // pflag hides a default of "0" in the help, but would show "0s"
	}
	return time.Duration(*f).String()
}
