package guest

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"runtime/debug"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/await"
)

const (
	// Scripted is the stage in which an empty cluster runs a script.
	Scripted = "script"
	// ScriptFile is where the explorer writes the script after the cluster has formed, so that all attempts of
	// a shrinker can branch from one snapshot.
	ScriptFile = "/script.json"
	// ScriptRead is the time after which the script has been read but has not begun. The explorer reseeds then,
	// so that two scripts take the same course until their steps differ.
	ScriptRead = 250 * time.Millisecond
	// scriptMemory is the heap size at which the harness first collects garbage. With the usual pacing, the
	// time of a collection would depend on the script's size.
	scriptMemory = 256 << 20
)

func scripted(s engine.Scenario) engine.Scenario {
	var given script.Script
	read := engine.Do("read the script", func(ctx context.Context, _ *engine.Run) error {
		debug.SetGCPercent(-1)
		debug.SetMemoryLimit(scriptMemory)
		begin := time.Now().Add(ScriptRead)
		b, err := os.ReadFile(ScriptFile)
		err = cmp.Or(err, json.Unmarshal(b, &given))
		await.Sleep(ctx, time.Until(begin))
		return err
	})
	return plan.ScriptScenario(s, &given, engine.Hold(FaultsPhase, stepPoll), read)
}
