package faults

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/base/spelling"
)

// bandwidth is a parameter in kbit/s, written as in "2Mbit".
type bandwidth int

func (b bandwidth) String() string {
	if b%1000 == 0 {
		return fmt.Sprintf("%dMbit", int(b)/1000)
	}
	return fmt.Sprintf("%dkbit", int(b))
}

// UnmarshalText parses values such as "500kbit", "2Mbit" and "2 Mbit/s".
func (b *bandwidth) UnmarshalText(text []byte) error {
	m := bandwidthForm.FindStringSubmatch(strings.ToLower(string(text)))
	if m == nil {
		return fmt.Errorf("invalid bandwidth %q: write 500kbit or 2Mbit", text)
	}
	n, _ := strconv.ParseFloat(m[1], 64)                                     // the pattern admits only valid numbers
	*b = bandwidth(math.Round(n * math.Pow10(3*strings.Index("kmg", m[2])))) // k: 1, m: 1000, g: 1000000
	return nil
}

var bandwidthForm = regexp.MustCompile(`^([0-9]{1,9}(?:\.[0-9]+)?) ?([kmg])bit(?:/s)?$`)

// byteSize is a parameter in bytes, written as a number or as in "64KiB".
type byteSize int64

func (s byteSize) String() string {
	switch {
	case s > 0 && s%(1<<20) == 0:
		return fmt.Sprintf("%dMiB", int64(s)>>20)
	case s > 0 && s%(1<<10) == 0:
		return fmt.Sprintf("%dKiB", int64(s)>>10)
	}
	return strconv.FormatInt(int64(s), 10)
}

// UnmarshalText parses a size with an optional unit.
func (s *byteSize) UnmarshalText(text []byte) error {
	bytes, err := spelling.ParseSize(string(text))
	*s = byteSize(bytes)
	return err
}

// UnmarshalJSON accepts a JSON number or string.
func (s *byteSize) UnmarshalJSON(b []byte) error {
	return s.UnmarshalText([]byte(strings.Trim(string(b), `"`)))
}

// perMille converts a percentage to parts per thousand.
func perMille(percent float64) int { return int(math.Round(10 * percent)) }

// checkRange returns an error if a parameter is out of its range.
func checkRange[T cmp.Ordered](key string, value, least, most T) error {
	if value < least || value > most {
		return fmt.Errorf("%s is %v: use %v to %v", key, value, least, most)
	}
	return nil
}
