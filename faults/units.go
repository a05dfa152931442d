package faults

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// bandwidth is a parameter in kbit/s that a file has as "2Mbit".
type bandwidth int

func (b bandwidth) String() string {
	if b%1000 == 0 {
		return fmt.Sprintf("%dMbit", int(b)/1000)
	}
	return fmt.Sprintf("%dkbit", int(b))
}

// UnmarshalText reads "500kbit", "2Mbit" and "2 Mbit/s".
func (b *bandwidth) UnmarshalText(text []byte) error {
	kbit, ok := quantity(strings.TrimSuffix(string(text), "/s"), map[string]float64{"kbit": 1, "mbit": 1e3, "gbit": 1e6})
	if !ok {
		return fmt.Errorf("%q is no bandwidth: write 500kbit or 2Mbit", text)
	}
	*b = bandwidth(kbit)
	return nil
}

// byteSize is a parameter in bytes that a file has as a number, or as "64KiB".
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

// UnmarshalText reads a size. As in the configuration of nats-server, KB and KiB are both 1024
// bytes.
func (s *byteSize) UnmarshalText(text []byte) error {
	bytes, ok := quantity(string(text), map[string]float64{"": 1, "b": 1, "kb": 1 << 10, "kib": 1 << 10, "mb": 1 << 20,
		"mib": 1 << 20, "gb": 1 << 30, "gib": 1 << 30})
	if !ok {
		return fmt.Errorf("%q is no size: write 4096, 64KiB or 10MiB", text)
	}
	*s = byteSize(bytes)
	return nil
}

// UnmarshalJSON reads a number or a string.
func (s *byteSize) UnmarshalJSON(b []byte) error {
	return s.UnmarshalText([]byte(strings.Trim(string(b), `"`)))
}

var numberAndUnit = regexp.MustCompile(`^([0-9]{1,9}(?:\.[0-9]+)?) ?([A-Za-z]*)$`)

func quantity(text string, units map[string]float64) (int64, bool) {
	m := numberAndUnit.FindStringSubmatch(text)
	if m == nil {
		return 0, false
	}
	n, err := strconv.ParseFloat(m[1], 64)
	unit, known := units[strings.ToLower(m[2])]
	return int64(math.Round(n * unit)), known && err == nil
}

// perMille converts a percentage.
func perMille(percent float64) int { return int(math.Round(10 * percent)) }

// inRange returns an error if a parameter is out of its range.
func inRange[T cmp.Ordered](key string, value, least, most T) error {
	if value < least || value > most {
		return fmt.Errorf("%s is %v: use %v to %v", key, value, least, most)
	}
	return nil
}
