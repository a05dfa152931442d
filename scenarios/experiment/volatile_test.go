package experiment_test

import (
	"slices"
	"strings"
	"testing"
)

func TestVolatileStoreIsWipedByEveryRestart(t *testing.T) {
	const faults = "faults: [{fault: kill, target: all}, {fault: restart, target: n1}]\nrandom: {for: 1m, faults: [stop]}"
	for cluster, want := range map[string]struct {
		verbs string
		noted bool
	}{
		"{volatile: true}":          {"kill-and-wipe kill-and-wipe kill-and-wipe", false},
		"{volatile: true, size: 1}": {"kill-and-wipe restart stop", true},
	} {
		p := planOf(t, "cluster: "+cluster+"\n"+faults)
		var verbs []string
		for _, s := range p.Steps {
			if s.Verb != "converge" {
				verbs = append(verbs, s.Verb)
			}
		}
		got := strings.Join(append(verbs, p.Random.Verbs...), " ")
		noted := slices.ContainsFunc(p.LeftOut, func(s string) bool { return strings.Contains(s, "only the first") })
		if got != want.verbs || noted != want.noted {
			t.Errorf("%s: the faults are %q, want %q; left out: %q", cluster, got, want.verbs, p.LeftOut)
		}
	}
}

func TestSingleVolatileNodeIsWipedOnceByTheEarliestFault(t *testing.T) {
	for faults, want := range map[string]string{
		"{fault: kill, repeat: 3}":                                      "kill-and-wipe kill kill",
		"{fault: kill, at: 20s}, {fault: stop, at: 1s}":                 "kill kill-and-wipe",
		"{fault: kill, at: 1s}, {fault: stop, at: 1s}":                  "kill-and-wipe stop",
		"{fault: kill}, {fault: stop, at: 1s}":                          "kill-and-wipe stop",
		"{fault: kill, at: 20s}, {fault: pause}, {fault: stop, at: 1s}": "kill-and-wipe pause stop",
	} {
		p := planOf(t, "cluster: {volatile: true, size: 1}\nfaults: ["+faults+"]")
		var verbs []string
		for _, s := range p.Steps {
			if s.Verb != "converge" {
				verbs = append(verbs, s.Verb)
			}
		}
		noted := slices.ContainsFunc(p.LeftOut, func(s string) bool { return strings.Contains(s, "only the first") })
		if got := strings.Join(verbs, " "); got != want || !noted {
			t.Errorf("%s: the faults are %q, want %q; left out: %q", faults, got, want, p.LeftOut)
		}
	}
}
