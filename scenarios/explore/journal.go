package explore

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// A journal lists what an injector has done, in order.
type journal []entry

// An entry is the beginning or the end of a fault. A crash begins when its trap closes.
type entry struct {
	at    time.Duration // as World.Now
	fault *fault
	end   bool
}

// events returns the journal as records of faults. The simulator puts a fault in force at once, and no
// probe measures it.
func (j journal) events() (events []history.Event) {
	begun, open := 0, map[*fault][]string{} // the names of faults in force
	for _, x := range j {
		f := x.fault
		e := history.Event{At: simulation.Epoch.Add(x.at).UnixNano(), Nodes: cluster.Names(f.Target.Nodes),
			Data: map[string]any{history.DataUnprobed: describeStep(f.StepSpec)}}.OfFault(f.Verb, f.traits)
		if f.args.Offset != 0 {
			e.Data[history.DataSkew] = time.Duration(f.args.Offset).Abs().Seconds()
		}
		stages := []history.Stage{history.StageDecided, history.StageInForce}
		switch {
		case !x.end:
			begun++
			e.Name = fmt.Sprintf("%s[%s]#%d", f.Verb, strings.Join(e.Nodes, ","), begun)
			open[f] = append(open[f], e.Name)
		case len(open[f]) == 0:
			events = append(events, history.Event{At: e.At, Kind: "note", Name: "a planned crash did not happen",
				Nodes: e.Nodes, Detail: "the node made too few changes for a " + describeStep(f.StepSpec)})
			continue
		default:
			e.Name, open[f] = open[f][0], open[f][1:]
			stages = []history.Stage{history.StageHealing, history.StageHealed}
		}
		for _, e.Stage = range stages {
			events = append(events, e)
		}
	}
	return events
}

// tell writes the journal of a run where the harness reads it.
func (j journal) tell(harness *simulation.Machine, run Run, t cluster.Topology) error {
	b, err := json.Marshal(guest.Told{Events: j.events(), Reactions: run.reactions(t)})
	if err := cmp.Or(err, harness.Root.Write(guest.FaultsFile, b)); err != nil {
		return fmt.Errorf("tell the harness about the faults: %w", err)
	}
	return nil
}
