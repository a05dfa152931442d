package regress_test

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/regress"
	"github.com/unibus/unibus/sut/knownbugs"
)

// unnamed says why a bug of the track record has no symptom.
var unnamed = map[string]string{
	"healthz-alone": "no experiment claims that a node without peers is unready",
	"stale-reads":   "no experiment claims that direct gets are fresh",
	"mirror-reads":  "no experiment claims that direct gets are fresh",
	"placement":     "its workload runs only on membershipd in an experiment",
	"rollup":        "an experiment takes a roll-up for a removal that a client has asked for",
	"7481":          "the advice is to give the stream three replicas, on every release",
}

// Package advice tests that each symptom names its bug with the evidence, and not without.
func TestSignaturesAndSymptomsAgree(t *testing.T) {
	signed := map[string][]string{}
	err := regress.WithAll(func(published []regress.PublishedBug) error {
		for _, b := range published {
			for _, s := range b.Signatures {
				signed[b.ID] = append(signed[b.ID], s.Codes...)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	named := map[string][]string{}
	for _, s := range knownbugs.Symptoms() {
		for id := range s.Bugs {
			named[id] = append(named[id], s.Codes...)
			reproduced := slices.ContainsFunc(s.Codes, func(code string) bool { return slices.Contains(signed[id], code) })
			if len(knownbugs.Find(id).Shown) > 0 && !reproduced {
				t.Errorf("%s is named for %v, and the track record shows it by %v", id, s.Codes, signed[id])
			}
		}
	}
	for id, codes := range signed {
		for _, code := range codes {
			if unnamed[id] == "" && !slices.Contains(named[id], code) {
				t.Errorf("the track record shows %s by %s: add that to the symptoms in bugs.yaml", id, code)
			}
		}
	}
	for id := range unnamed {
		if signed[id] == nil || named[id] != nil {
			t.Errorf("%s has a symptom, or is not in the track record", id)
		}
	}
}
