package generate

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestStatesNameFeatures(t *testing.T) {
	for _, s := range featureGroups {
		if err := Check(strings.Fields(s.features), ""); err != nil {
			t.Errorf("%s: %v", s.name, err)
		}
	}
}

func TestEachFeatureLeadsATheme(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for _, version := range []string{"", "v2.10.22"} {
		for _, f := range Features() {
			if !f.SupportedBy(version) {
				continue
			}
			names := PickRelatedFeatures(rng, f.Name, version)
			if err := Check(names, version); err != nil || names[0] != f.Name || len(names) < 2 || len(names) > 14 {
				t.Errorf("the theme of %s on %q has %v: %v", f.Name, version, names, err)
			}
		}
	}
}
