package scenarios

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

// Select picks scenarios from a comma-separated list of names, families and other labels of the suite,
// such as "founding". A name wins over a family of the same name. "" and "default" pick all scenarios.
// Unless full is set, "" and labels leave out the nightly scenarios, if they have others.
func Select(all []engine.Scenario, words string, full bool) ([]engine.Scenario, error) {
	if strings.TrimSpace(words) == "" {
		return unlessNightly(all, full), nil
	}
	var selected []engine.Scenario
	for word := range strings.SplitSeq(words, ",") {
		found := named(all, strings.TrimSpace(word))
		if len(found) == 0 {
			found = labelled(all, strings.TrimSpace(word), full)
		}
		if len(found) == 0 {
			return nil, unknown(strings.TrimSpace(word), all)
		}
		for _, s := range found {
			if !slices.ContainsFunc(selected, func(o engine.Scenario) bool { return o.Name == s.Name }) {
				selected = append(selected, s)
			}
		}
	}
	return selected, nil
}

func named(all []engine.Scenario, word string) (found []engine.Scenario) {
	for _, s := range all {
		if s.Name == word {
			return []engine.Scenario{s}
		}
		if s.Family == word {
			found = append(found, s)
		}
	}
	return found
}

func labelled(all []engine.Scenario, word string, full bool) []engine.Scenario {
	found := slices.DeleteFunc(slices.Clone(all), func(s engine.Scenario) bool {
		return word != label.Verdict && word != label.Default && !slices.Contains(label.Of(s), word)
	})
	if daily := unlessNightly(found, full); len(daily) > 0 {
		return daily
	}
	return found
}

func unlessNightly(all []engine.Scenario, full bool) []engine.Scenario {
	return slices.DeleteFunc(slices.Clone(all), func(s engine.Scenario) bool { return s.Nightly && !full })
}

// unknown is the error about a word that names nothing. It suggests similar names.
func unknown(word string, all []engine.Scenario) error {
	names := []string{label.Founding, label.Default, label.Nightly, label.ClientFailover}
	for _, s := range all {
		names = append(names, s.Family, s.Name)
	}
	hint := ""
	if like := spelling.Similar(word, names); len(like) > 0 {
		hint = fmt.Sprintf("; did you mean %s?", strings.Join(like, " or "))
	}
	return fmt.Errorf("no scenario or family is called %q%s ('chaos list' shows all)", word, hint)
}

// AppliesTo tells whether a run about a kind of build includes the scenario. Negative controls test
// plain nats-server, and go with runs about membershipd.
func AppliesTo(kind cluster.Kind, s engine.Scenario) bool {
	if s.Mode.NegativeControl {
		return kind == engine.DefaultKind
	}
	return s.Only == "" || s.Only == kind
}

// renamed has today's names of the scenarios and families that earlier releases called otherwise.
var renamed = map[string]string{
	"damaged-cut":  "damaged-truncate",
	"gray-starved": "gray-cpu",
	"gray-way":     "gray-one-way",
	"nemesis":      RandomFaults,
	"sick-disk":    "disk-fault",
}

// CurrentName returns today's name of a scenario or family that a stored bundle or policy names. Any other word comes
// back unchanged.
func CurrentName(name string) string { return cmp.Or(renamed[name], name) }
