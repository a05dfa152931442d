package release_test

import (
	"testing"

	"github.com/unibus/unibus/sut/base/release"
)

func TestOrder(t *testing.T) {
	for _, c := range []struct {
		first           string
		atLeast, before bool
		versions        []string
	}{
		{"v2.11.9", true, false, []string{"2.11.9", "v2.11.9-fips", "2.11.9+deb1", "2.11.9-1ubuntu2", "2.11.9-premium",
			"2.11.10-RC.1", "2.12.0", "3.0.0"}},
		{"v2.11.9", false, true, []string{"2.11.8-fips", "2.11.9-RC.1", "2.11.9-rc2", "2.11.9-dev", "2.11.9-preview.1",
			"v2.11.9-0.20250820101010-abcdef123456", "2.9.25"}},
		{"v2.11.9", false, false, []string{"", "main", "v0.3.0", "6e58a22c"}},
		{"v2.11", true, false, []string{"2.11.0-RC.1", "2.11.0"}},
		{"v2.11", false, true, []string{"2.10.29"}},
		{"v2.11.0", false, true, []string{"2.11.0-RC.1"}},
		{"", true, false, []string{"2.9.0"}},
	} {
		for _, v := range c.versions {
			if a, b := release.AtLeast(v, c.first), release.Before(v, c.first); a != c.atLeast || b != c.before {
				t.Errorf("%q is at least %s: %v, and before it: %v", v, c.first, a, b)
			}
		}
	}
}
