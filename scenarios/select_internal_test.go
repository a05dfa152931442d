package scenarios

import (
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
)

func namesOf(list []engine.Scenario) (names []string) {
	for _, s := range list {
		names = append(names, s.Name)
	}
	return names
}

func TestSelect(t *testing.T) {
	for words, want := range map[string][]string{
		"node-kill":                          {"node-kill"},
		"r1-to-r3, node-kill":                {"r1-to-r3", "node-kill"},
		"dataplane-failover":                 {"dataplane-kill", "dataplane-pause"},
		"partition":                          {"partition"}, // a name wins over the family
		"dataplane-pause,dataplane-failover": {"dataplane-pause", "dataplane-kill"},
		"node-kill,node-kill , node-kill ":   {"node-kill"},
		"client-failover":                    {"dataplane-kill", "dataplane-pause"},
		"scenario:flood":                     {"flood"},

		"founding": {"lone-node-n1", "lone-node-n2", "lone-node-n3", "lone-node-leader", "quorum-loss", "node-kill",
			"r1-spof", "r1-to-r3", "dataplane-kill", "dataplane-pause", "cold-start"},
	} {
		if got, err := Select(All(), words, false); err != nil || !slices.Equal(namesOf(got), want) {
			t.Errorf("%q selects %v (%v), want %v", words, namesOf(got), err, want)
		}
	}
	daily, err := Select(All(), "", false)
	if err != nil || len(daily) >= len(All()) || slices.ContainsFunc(daily, func(s engine.Scenario) bool {
		return s.Nightly
	}) {
		t.Errorf("by default %v (%v)", namesOf(daily), err)
	}
	if full, err := Select(All(), "", true); err != nil || len(full) != len(All()) {
		t.Errorf("a full run has %d of %d scenarios (%v)", len(full), len(All()), err)
	}
}

func TestSelectSuggests(t *testing.T) {
	for words, want := range map[string]string{
		"nod-kill":            "; did you mean node-kill?",
		"NODE-KILL":           "; did you mean node-kill?",
		"node":                "; did you mean node-kill or ",
		"node-kill,partitins": "; did you mean partition?",
		"lonenode":            "lone-node",
		"quorum":              "quorum-loss",
		"node-kill,":          `called "" (`,
		"node-kill,zz":        `called "zz" (`,
		"frobnicate":          `called "frobnicate" (`,
	} {
		got, err := Select(All(), words, false)
		if err == nil || got != nil {
			t.Errorf("%q selects %v, want an error", words, namesOf(got))
			continue
		}
		if !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "'chaos list'") || len(err.Error()) > 150 {
			t.Errorf("%q: %v, want %q", words, err, want)
		}
	}
}
