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
	// Scripted is the stage of an empty cluster that plays a script.
	Scripted = "script"
	// ScriptFile is where the explorer writes the script, once the cluster has formed. So all tries of a
	// shrinker continue from one snapshot.
	ScriptFile = "/script.json"
	// ScriptRead is when the explorer may draw new random numbers. The script is read by then, and begins later.
	// Two scripts then run alike until their steps differ.
	ScriptRead = 250 * time.Millisecond
	// scriptMemory is used up before garbage is collected: the moment would depend on the script's size.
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
	return plan.Scripted(s, &given, engine.Hold(FaultsPhase, stepPoll), read)
}
