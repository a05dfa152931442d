package spelling_test

import (
	"errors"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/spelling"
)

func holdParser[T comparable](t *testing.T, parse func(string) (T, error), good map[string]T, bad, large []string) {
	t.Helper()
	for text, want := range good {
		if got, err := parse(text); err != nil || got != want {
			t.Errorf("%q is %v, %v; want %v", text, got, err, want)
		}
	}
	for i, text := range append(bad, large...) {
		if got, err := parse(text); err == nil || errors.Is(err, spelling.ErrRange) != (i >= len(bad)) {
			t.Errorf("%q is %v, %v", text, got, err)
		}
	}
}

func TestParseDuration(t *testing.T) {
	const day = 24 * time.Hour
	holdParser(t, spelling.ParseDuration, map[string]time.Duration{
		"0": 0, "1m30s": 90 * time.Second, "14d": 14 * day, "2W": 14 * day, "1d12h": 36 * time.Hour, "-1.5d": -36 * time.Hour,
		"1y2d0h0m0s": 367 * day, "1d1ms1µs": day + 1001*time.Microsecond, "292y": 292 * 365 * day, "+.5d": day / 2,
	}, []string{"", "d", "14", "5M", "1d-1h", "1day", "1d 1h", "1d5", "--1d"},
		[]string{"293y", "200y200y", "9999999h", "99999999999999999999d", "-106752d"})
}

func TestParseSize(t *testing.T) {
	holdParser(t, spelling.ParseSize, map[string]int64{
		"0": 0, "1073741824": 1 << 30, "17 B": 17, "+4k": 4096, "1.5GB": 3 << 29, "10Gi": 10 << 30, "1.0 MiB": 1 << 20,
		" 2T ": 2 << 40, "0.1kib": 102, "1PB": 1 << 50, "9007199254740993": 1<<53 + 1,
	}, []string{"", "M", "-1", "1X", "1iB", "1e3", "1 G x", "2Mbit"}, []string{"8388608T", "99999999999999999999"})
}

func TestWithoutDays(t *testing.T) {
	for text, want := range map[string]string{"1d": "24h0m0s", "2m": "2m", "always": "always"} {
		if got := spelling.WithoutDays(text); got != want {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
}

func TestParseTime(t *testing.T) {
	const utc, east = "2030-01-31T18:00:00Z", "2030-01-31T18:00:00+02:00"
	holdParser(t, func(text string) (string, error) {
		at, err := spelling.ParseTime(text)
		return at.Format(time.RFC3339Nano), err
	}, map[string]string{
		utc: utc, "2030-01-31 18:00:00Z": utc, "2030-01-31 18:00": utc, "2030-1-31t18:0:0z": utc,
		"2030-01-31 18:00:00 UTC": utc, "2030-01-31 18:00:00+00:00": utc, "2030-01-31": "2030-01-31T00:00:00Z",
		east: east, "2030-01-31 18:00:00+02": east, "2030-01-31 18:00:00 +0200": east,
		"2030-01-31 18:00:00.000000001-03:30": "2030-01-31T18:00:00.000000001-03:30",
	}, []string{"", "01/02/2030", "2030-02-30", "2030-01-31 18", "2030-01-31 25:00", "2030-01-31 6:00 PM",
		"2030-01-31 18:00:00 CET", "2030-01-31 18:00:00+24:00"}, nil)
}
