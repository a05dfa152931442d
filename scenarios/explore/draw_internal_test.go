package explore

import (
	"encoding/json"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
)

func TestARemovedReplicaLeavesTheOtherDisksAlone(t *testing.T) {
	for verb, fits := range map[string]bool{"kill": true, "power-failure": true, "wipe": false, "damage": false} {
		var steps []engine.StepSpec
		if err := json.Unmarshal([]byte(`[{"verb":"peer-remove","at":"1s","args":{"stream":"S"}},
			{"verb":"`+verb+`","at":"5s","for":"1s"}]`), &steps); err != nil {
			t.Fatal(err)
		}
		if got := len(nonConflicting(steps[:1], steps[1:])) == 1; got != fits {
			t.Errorf("%s fits: %t", verb, got)
		}
	}
}
