package judge

import "testing"

func TestRevisionsAreNumberedAndExplained(t *testing.T) {
	for i, r := range revisions {
		if r.number != i+1 || len(r.checkers) == 0 || r.changed == "" {
			t.Errorf("row %d needs that number, its checkers and what changed: %+v", i+1, r)
		}
	}
}
