package faults

import "testing"

func TestLookupTakesStoredNames(t *testing.T) {
	for current, stored := range formerNames {
		for _, name := range stored {
			if d, ok := Lookup(name); !ok || d.Name != current {
				t.Errorf("%s is %q, want %s", name, d.Name, current)
			}
		}
	}
}
