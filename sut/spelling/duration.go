package spelling

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
)

// ErrRange means that a value is well-formed, but does not fit.
var ErrRange = errors.New("too large")

const (
	number = `([0-9]+\.?[0-9]*|\.[0-9]+)`
	// The month of the nats command is left out: 5M is more likely a typo than 150 days.
	term = number + `(ns|us|µs|μs|ms|s|m|h|[dDwWyY])`

	// DurationPattern matches a duration without a sign.
	DurationPattern = `^(` + term + `)+$`
)

var (
	terms    = regexp.MustCompile(term)
	duration = regexp.MustCompile(`^[-+]?(` + term + `)+$`)
	hours    = map[string]time.Duration{"d": 24, "w": 7 * 24, "y": 365 * 24}
)

// ParseDuration reads what [time.ParseDuration] reads, and days, weeks and years: "1d12h", "2w", "1y".
func ParseDuration(text string) (time.Duration, error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if !duration.MatchString(text) {
		return 0, fmt.Errorf("%q is no duration: write 10s, 1m30s or 14d", text)
	}
	var sum time.Duration
	for _, m := range terms.FindAllStringSubmatch(text, -1) {
		unit, factor := m[2], time.Duration(1)
		if h, ok := hours[strings.ToLower(unit)]; ok {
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

// WithoutDays spells a duration for a reader that knows only Go's units, such as nats-server. It returns
// any other text as it is.
func WithoutDays(text string) string {
	if d, err := ParseDuration(text); err == nil && strings.ContainsAny(text, "dDwWyY") {
		return d.String()
	}
	return text
}

// DurationFlag is a value for package pflag.
type DurationFlag time.Duration

// Flag gives a variable its default, and returns it as the value of a flag.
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

// Type is the word that the help shows.
func (*DurationFlag) Type() string { return "duration" }

func (f *DurationFlag) String() string {
	if *f == 0 {
		return "0" // the help would show "0s" as a default
	}
	return time.Duration(*f).String()
}
