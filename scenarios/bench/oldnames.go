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

const timedFaults = `clock-back clock-drift clock-forward clock-strobe corrupt cut-clients cut-routes deafen
	dns-failure duplicate half-open isolate kill lossy mute oom-kill out-of-descriptors out-of-threads
	pause reorder reset restart ring sever slow split starve stop throttle`

// FaultTime is the time from the decision for a fault until it is in force, as release 5da7d72 printed it.
type FaultTime struct {
	Name    string       `json:"name"`
	What    string       `json:"what"`
	Figure  string       `json:"figure"`
	Spread  stats.Spread `json:"spread,omitzero"`
	Value   float64      `json:"value"`
	Unit    string       `json:"unit"`
	Wanted  string       `json:"wanted,omitempty"`
	Met     bool         `json:"met"`
	Certain bool         `json:"certain"`
}

// TimedFaults returns the faults that rows such as "fault-kill" stand for. "faults" is all of them.
func TimedFaults(rows ...string) []string {
	return slices.DeleteFunc(strings.Fields(timedFaults), func(name string) bool {
		return !slices.Contains(rows, "faults") && !slices.Contains(rows, "fault-"+name)
	})
}

// FaultTimes injects each fault of Options.Only so many times, or for 20 s.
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

func (r *FaultTime) measure(ctx context.Context, c cluster.Cluster, d faults.Definition, repeats int) error {
	var ms []float64
	injector := &faults.Injector{Cluster: c}
	injector.Report = func(stage history.Stage, _ faults.Fault, _ faults.Observation, took time.Duration) {
		if stage == history.StageInForce {
			ms = append(ms, took.Seconds()*1000)
		}
	}
	for i, began := 0, time.Now(); i < repeats && time.Since(began) < 20*time.Second; i++ {
		victims := slices.Repeat(cluster.IDs(c), 2)[i%len(c.Nodes()):][:max(1, d.MinVictims)] // in turn
		if err := injector.Run(ctx, d.New(victims...), func(context.Context) error { return nil }); err != nil {
			return err
		}
	}
	x, p99 := stats.SpreadOf(ms), 100.0
	if d.Group == "clock" {
		p99 = 300
	}
	r.Spread, r.Value, r.Certain = x, x.P99, true
	r.Figure = fmt.Sprintf("median %.1f ms, p99 %.1f ms, max %.1f ms (n=%d)", x.Median, x.P99, x.Max, x.N)
	if !slices.Contains([]string{"stop", "restart", "oom-kill"}, d.Name) { // these wait for the victim
		r.Wanted, r.Met = fmt.Sprintf("median < 20 ms, p99 < %.0f ms", p99), x.Median < 20 && x.P99 < p99
	}
	return nil
}
