package guest

import (
	"cmp"
	"context"
	"encoding/json"
	"os"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/script"
)

const (
	// Scripted is the stage of an empty cluster that plays a script.
	Scripted = "script"
	// ScriptFile is where the explorer writes the script, once the cluster has formed. So all tries of a
	// shrinker continue from one snapshot.
	ScriptFile = "/script.json"
)

func scripted(s engine.Scenario) engine.Scenario {
	var given script.Script
	read := engine.Do("read the script", func(context.Context, *engine.Run) error {
		b, err := os.ReadFile(ScriptFile)
		return cmp.Or(err, json.Unmarshal(b, &given))
	})
	return plan.Scripted(s, &given, engine.Hold(FaultsPhase, stepPoll), read)
}
