package guest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

const (
	// FaultsFile is on the machine of the harness. The explorer writes it when the time for faults is
	// over, and again if a fault of an edited finding lasts longer.
	FaultsFile = "/faults.json"
	toldWithin = 5 * time.Second
)

// Told is what the explorer tells the harness about the faults.
type Told struct {
	Events    []history.Event // in the order of their times, which are ns of Unix time
	Reactions []Reaction
}

func readTold() (t Told, err error) {
	b, err := os.ReadFile(FaultsFile)
	if err == nil {
		err = json.Unmarshal(b, &t)
	}
	if err != nil {
		return t, fmt.Errorf("read the explorer's faults: %w", err)
	}
	return t, nil
}

// recordFaults returns a step that adds the explorer's faults to the history. If it is done again, it
// adds what has happened since.
func recordFaults() engine.Step {
	recorded := 0
	return engine.Do("record the faults", func(ctx context.Context, r *engine.Run) error {
		var t Told
		var err error
		if r.Until(ctx, toldWithin, "faults", func(context.Context) bool { t, err = readTold(); return err == nil }) != nil {
			return err
		}
		for _, e := range t.Events[recorded:] {
			e.At -= r.Rec.Start().UnixNano()
			r.Rec.Event(e)
		}
		recorded = len(t.Events)
		return nil
	})
}
