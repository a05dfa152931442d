package history

// FaultRun is one fault of a run with the measurements of its probes. Times are ns in the record, 0
// for a stage that was not reached.
type FaultRun struct {
	Name     string   `json:"name"` // "kill[n2]#3"
	Nodes    []string `json:"nodes,omitempty"`
	Noop     bool     `json:"noop,omitempty"` // deliberately not injected
	Decided  int64    `json:"decided"`
	InForce  int64    `json:"in_force,omitempty"`
	Healing  int64    `json:"healing,omitempty"`
	Healed   int64    `json:"healed,omitempty"`
	Measured string   `json:"measured,omitempty"` // by the probe, in force
	Gone     string   `json:"gone,omitempty"`     // by the probe, after healing
	Others   string   `json:"others,omitempty"`   // by the probe, on an unaffected node
	NotSeen  string   `json:"not_seen,omitempty"` // which probe never saw the expected state
	// Unprobed says what was done, for a fault that no probe measured. Its times are those at which it
	// was made and ended.
	Unprobed string `json:"unprobed,omitempty"`
	// Action is set for an operator action. It lasts from Decided until InForce, and nothing heals it.
	Action bool `json:"action,omitempty"`

	Kind   string      `json:"-"` // as in the catalogue: "kill"
	Traits FaultTraits `json:"-"`
}

// DataUnprobed is the key of [FaultRun.Unprobed] in the Data of a fault's events.
const DataUnprobed = "unprobed"

// Keys that the Data of an operator action's events may have.
const (
	DataAction = "action" // on all of them
	// DataNotDone is on the stage not-seen, if the server refused the action or the harness failed.
	DataNotDone = "not_done"
)

// Until is the time of the fault's last known stage.
func (f FaultRun) Until() int64 { return max(f.Decided, f.InForce, f.Healing, f.Healed) }

// Faults lists the faults of a record in the order in which they were injected.
func Faults(h *History) []FaultRun {
	runs := []FaultRun{}
	index := map[string]int{}
	for i := range h.Events {
		e := &h.Events[i]
		if e.Kind != "fault" {
			continue
		}
		k, ok := index[e.Name]
		if !ok {
			k = len(runs)
			index[e.Name] = k
			kind, traits := e.Fault()
			runs = append(runs, FaultRun{Name: e.Name, Decided: e.At, Kind: kind, Traits: traits})
		}
		runs[k].add(e)
	}
	return runs
}

func (f *FaultRun) add(e *Event) {
	f.Noop = f.Noop || e.Noop
	f.Action = f.Action || e.Data[DataAction] != nil
	if len(f.Nodes) == 0 && e.Stage != StageOthers {
		f.Nodes = e.Nodes
	}
	if what, ok := e.Data[DataUnprobed].(string); ok {
		f.Unprobed = what
	}
	// The stage is what the harness reached. The probe's measurement, where there is one, overrules
	// it.
	inForce, measured := e.Data["in_force"].(bool)
	switch e.Stage {
	case StageDecided:
		f.Decided = e.At
	case StageInForce:
		if measured && !inForce {
			f.NotSeen = "active: " + e.Detail
			return
		}
		f.InForce, f.Measured = e.At, e.Detail
	case StageHealing:
		f.Healing = e.At
	case StageHealed:
		if inForce {
			f.NotSeen = "gone: " + e.Detail
			return
		}
		f.Healed, f.Gone = e.At, e.Detail
	case StageNotSeen:
		f.NotSeen = e.Detail
	case StageOthers:
		f.Others = e.Detail
	}
}
