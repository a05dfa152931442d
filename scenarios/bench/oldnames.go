package bench

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/sut/cluster"
)

// This file keeps the fault latency benchmark of release 5da7d72 working, for users who still ask for its rows.

// timedFaults lists the faults that have a row in that benchmark.
const timedFaults = `clock-back clock-drift clock-forward clock-strobe corrupt cut-clients cut-routes deafen
	dns-failure duplicate half-open isolate kill lossy mute oom-kill out-of-descriptors out-of-threads
	pause reorder reset restart ring sever slow split starve stop throttle`

// maxTimePerFault is how long FaultTimes keeps repeating one fault.
const maxTimePerFault = 20 * time.Second

// FaultTime reports how long a fault takes from the decision to inject it until it is active, in the format of
// release 5da7d72.
type FaultTime struct {
	Name    string       `json:"name"`
	What    string       `json:"what"`
	Figure  string       `json:"figure"` // the result as text, or why the fault was not run
	Spread  stats.Spread `json:"spread,omitzero"`
	Value   float64      `json:"value"` // the 99th percentile
	Unit    string       `json:"unit"`
	Wanted  string       `json:"wanted,omitempty"` // the target as text; "" if there is none
	Met     bool         `json:"met"`              // the result meets the target
	Certain bool         `json:"certain"`          // true for every measured row
}

// TimedFaults returns the names of the faults that rows select. The row "fault-kill" selects the fault "kill", and
// "faults" selects all faults.
func TimedFaults(rows ...string) []string {
	return slices.DeleteFunc(strings.Fields(timedFaults), func(name string) bool {
		return !slices.Contains(rows, "faults") && !slices.Contains(rows, "fault-"+name)
	})
}

// FaultTimes measures each fault that o.Only selects. It injects a fault repeats times, or for 20 s if that is
// shorter.
func FaultTimes(ctx context.Context, o Options, repeats int) (rows []FaultTime, err error) {
	err = o.withCluster(ctx, cluster.Spec{Build: o.NATSServer, Partition: true}, func(s *session) error {
		for _, name := range TimedFaults(o.Only...) {
			d, _ := faults.Lookup(name)
			row := FaultTime{Name: "fault-" + name, What: name + ", decided to in force", Unit: "ms"}
			if why := o.Backend.Capabilities().Missing(d.Needs()...); why != "" {
				row.Figure = "NOT RUN: " + why
			} else if err := row.measure(ctx, s.cluster, d, repeats); err != nil {
				return fmt.Errorf("fault %s: %w", name, err)
			}
			rows = append(rows, row)
		}
		return nil
	})
	return rows, err
}

// measure injects and heals the fault d repeatedly, and fills in r with the times until it was confirmed to be active.
func (r *FaultTime) measure(ctx context.Context, c cluster.Cluster, d faults.Definition, repeats int) error {
	var ms []float64
	injector := &faults.Injector{Cluster: c}
	injector.Report = func(stage history.Stage, _ faults.Fault, _ faults.Observation, took time.Duration) {
		if stage == history.StageInForce {
			ms = append(ms, took.Seconds()*1000)
		}
	}
	for i, began := 0, time.Now(); i < repeats && time.Since(began) < maxTimePerFault; i++ {
		// Rotate through the nodes. The list is doubled so that several victims can wrap around its end.
		victims := slices.Repeat(cluster.IDs(c), 2)[i%len(c.Nodes()):][:max(1, d.MinVictims)]
		if err := injector.Run(ctx, d.New(victims...), func(context.Context) error { return nil }); err != nil {
			return err
		}
	}
	spread := stats.SpreadOf(ms)
	maxP99 := 100.0
	if d.Group == "clock" {
		maxP99 = 300
	}
	r.Spread = spread
	r.Value = spread.P99
	r.Certain = true
	r.Figure = fmt.Sprintf("median %.1f ms, p99 %.1f ms, max %.1f ms (n=%d)",
		spread.Median, spread.P99, spread.Max, spread.N)
	if !slices.Contains([]string{"stop", "restart", "oom-kill"}, d.Name) { // no limit: these wait for the node
		r.Wanted = fmt.Sprintf("median < 20 ms, p99 < %.0f ms", maxP99)
		r.Met = spread.Median < 20 && spread.P99 < maxP99
	}
	return nil
}
