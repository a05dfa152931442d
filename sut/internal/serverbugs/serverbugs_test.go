package serverbugs_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/base/release"
	"github.com/unibus/unibus/sut/internal/serverbugs"
)

const root = "../../../"

func TestTableIsWellFormed(t *testing.T) {
	seen, releases := map[string]bool{}, serverbugs.Releases()
	for _, b := range serverbugs.All() {
		if seen[b.ID] || b.What == "" || b.Link == "" || len(b.Releases)+len(b.Shown) == 0 {
			t.Errorf("%s is listed twice, or incomplete", b.ID)
		}
		seen[b.ID] = true
		if file, _, _ := strings.Cut(b.Link, "#"); !strings.HasPrefix(file, "https://") {
			if _, err := os.Stat(root + file); err != nil {
				t.Errorf("%s: %v", b.ID, err)
			}
		}
		for i, s := range b.Releases {
			if i > 0 && semver.Compare(b.Releases[i-1].Until, s.From) >= 0 {
				t.Errorf("%s: %v is out of order", b.ID, s)
			}
			old := s.Until != "" && semver.Compare(s.Until, releases[0]) < 0
			if b.Severity != "" && !old && !slices.Contains(releases, s.Until) {
				t.Errorf("%s: %v ends at no release", b.ID, s)
			}
		}
		spared := func(v string) bool { return len(b.Releases) > 0 && !b.Affects(v) }
		if slices.ContainsFunc(b.Shown, spared) || slices.ContainsFunc(b.Clean, b.Affects) {
			t.Errorf("%s: the track record contradicts %v", b.ID, b.Releases)
		}
	}
}

func TestMalformedSpans(t *testing.T) {
	for _, text := range []string{"v2.12.5", "..v2.12.5", "v2.12.5..2.12.6", "v2.12.5..v2.12.5"} {
		if new(serverbugs.Span).UnmarshalText([]byte(text)) == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestFixOfAVersion(t *testing.T) {
	b := serverbugs.Bug{Releases: []serverbugs.Span{
		{From: "v2.11.12", Until: "v2.12.0"}, {From: "v2.12.4", Until: "v2.12.8"}, {From: "v2.14.0", Until: "v2.14.3"},
	}}
	for version, want := range map[string]string{
		"2.11.11": "", "2.11.12": "v2.12.8", "2.12.0": "", "v2.12.7": "v2.12.8", "2.12.8": "",
		"2.12.8-RC.1": "v2.12.8", "2.12.8-fips": "", "2.12.7+deb1": "v2.12.8", "2.14.0-preview.1": "v2.14.3",
		"": "", "main": "", "2.12": "", "2.012.7-dev": "",
	} {
		if got := serverbugs.Fix(b, release.Parse(version)); got != want {
			t.Errorf("%q is fixed in %q, want %q", version, got, want)
		}
	}
}
