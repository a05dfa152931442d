package bisect

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestNarrow(t *testing.T) {
	versions := []string{"1", "2", "3", "4", "5", "6", "7"}
	for name, c := range map[string]struct {
		first        string   // the first bad version
		unknown      []string // cannot be judged
		older, newer string
		most         int // runs
	}{
		"in the middle":        {"4", nil, "3", "4", 3},
		"the first":            {"1", nil, "0", "1", 3},
		"only the end":         {"8", nil, "7", "8", 3},
		"beside unknown ones":  {"4", []string{"3", "4"}, "2", "5", 5},
		"nothing can be tried": {"4", versions, "0", "8", 7},
	} {
		t.Run(name, func(t *testing.T) {
			runs := 0
			s, err := narrow("0", "8", versions, func(v string) (string, error) {
				runs++
				switch {
				case slices.Contains(c.unknown, v):
					return versionUnknown, nil
				case v < c.first:
					return versionGood, nil
				}
				return versionBad, nil
			}, versionGood)
			older, newer := s.older, s.newer
			if !slices.Equal(s.untested, c.unknown) {
				t.Errorf("the versions %q are untested, want %q", s.untested, c.unknown)
			}
			if err != nil || older != c.older || newer != c.newer || runs > c.most {
				t.Errorf("between %s and %s after %d runs (%v), want %s and %s after %d", older, newer, runs, err, c.older,
					c.newer, c.most)
			}
		})
	}
	interrupted := errors.New("interrupted")
	if _, err := narrow("0", "8", versions, func(string) (string, error) { return "", interrupted },
		versionGood); !errors.Is(err, interrupted) {
		t.Errorf("the search goes on after %v", err)
	}
}

func TestTheResultNamesUntestedReleases(t *testing.T) {
	var out strings.Builder
	b := &bisector{Options: &Options{Good: "v2.10.1", Bad: "v2.10.9"}, w: &out, untested: []bisected{
		{Version: "v2.10.7", Why: "no download"}, {Version: "v2.10.3", Why: "no start"}}}
	s := span{older: "v2.10.2", newer: "v2.10.4", untested: []string{"v2.10.3"}}
	for _, b.JSON = range []bool{false, true} {
		if err := b.conclude(t.Context(), s); err != nil {
			t.Fatal(err)
		}
	}
	for _, want := range []string{"could not test v2.10.7: no download\n", "could not test v2.10.3: no start\n",
		"is v2.10.4 or one that could not be tested (v2.10.3)", `"untested":["v2.10.3"]`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("want %q in:\n%s", want, &out)
		}
	}
}
