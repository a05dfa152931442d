package guest

import (
	"context"
	"encoding/json"
	"os"
	"runtime/debug"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/base/await"
)

// A script is a fixed list of requests and faults that replaces the random workloads. The explorer shrinks a
// failure by running many smaller variants of a script, each from the same snapshot of the simulation. This file
// is the scenario that runs one variant.

const (
	// StageScript is the stage in which an empty cluster runs a script.
	StageScript = "script"
	// ScriptFile is where the explorer writes the script after the cluster has formed, so that all attempts of
	// a shrinker can branch from one snapshot.
	ScriptFile = "/script.json"
	// ScriptStartDelay is the time from the start of reading the script until its first step. It is fixed, so that the
	// script's size does not shift the schedule. The explorer reseeds the simulation's randomness then, so that two
	// scripts take the same course until their steps differ.
	ScriptStartDelay = 250 * time.Millisecond
	// scriptMemory is the heap size at which the harness first collects garbage. With the usual pacing, the
	// time of a collection would depend on the script's size.
	scriptMemory = 256 << 20
)

// scripted returns s with steps that read a script from [ScriptFile] and run it.
func scripted(s engine.Scenario) engine.Scenario {
	var given script.Script
	read := engine.Do("read the script", func(ctx context.Context, _ *engine.Run) error {
		debug.SetGCPercent(-1) // collect only at the memory limit; see scriptMemory
		debug.SetMemoryLimit(scriptMemory)
		begin := time.Now().Add(ScriptStartDelay)
		b, err := os.ReadFile(ScriptFile)
		if err == nil {
			err = json.Unmarshal(b, &given)
		}
		await.Sleep(ctx, time.Until(begin))
		return err
	})
	// The explorer acts during the step labelled FaultsPhase, so pause there briefly to let it write ScriptFile. read
	// fills in given before the script runs.
	return plan.ScriptScenario(s, &given, engine.Mark(faultsMark), engine.Hold(FaultsPhase, stepPoll), read)
}
