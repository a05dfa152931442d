package main

import (
	"testing"
	"time"
)

func TestParseExpiry(t *testing.T) {
	now := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"": {}, "never": {},
		"2027-01-31":           time.Date(2027, 1, 31, 0, 0, 0, 0, time.UTC),
		"2027-01-31 06:00:00Z": time.Date(2027, 1, 31, 6, 0, 0, 0, time.UTC),
		"2027-01-31T06:00:00Z": time.Date(2027, 1, 31, 6, 0, 0, 0, time.UTC),
		"2d":                   now.AddDate(0, 0, 2),
		"1w1d":                 now.AddDate(0, 0, 8),
		"90m":                  now.Add(90 * time.Minute),
	} {
		if got, err := parseExpiry(text, now); err != nil || !got.Equal(want) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"2026-12-31", "-1d", "0s", "tomorrow", "213505d", "d"} {
		if got, err := parseExpiry(text, now); err == nil {
			t.Errorf("%q is %v", text, got)
		}
	}
}
