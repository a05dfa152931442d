// Package syncbench measures the cost of syncing every write. It implements 'chaos bench --sync'.
//
// A user who migrates to membershipd goes from nats-server's default, a sync every two minutes, to a sync before
// each ack. The benchmark also measures nats-server with sync_interval "always", which separates the cost of the
// disk from the cost of the daemon.
package syncbench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// maxDelay is the largest delay that can be added. Beyond it, clients time out on a server that syncs their writes
// one at a time.
const maxDelay = 20 * time.Millisecond

// Indexes of the servers that are compared.
const (
	membershipd = iota
	natsAlways
	natsDefault
	numServers
)

// Options configures [Run]. The fields correspond to those of bench.Options.
type Options struct {
	Backend                 cluster.Backend
	RunID                   string
	Membershipd, NATSServer cluster.Build
	Rounds                  int                              // how often each load is measured
	Window                  time.Duration                    // the length of one measurement
	Note                    func(format string, args ...any) // reports progress
}

func specs(o Options) []cluster.Spec {
	return []cluster.Spec{
		membershipd: {RunID: o.RunID, Name: "membershipd", Build: o.Membershipd, Sync: "always"},
		natsAlways:  {RunID: o.RunID, Name: "nats-always", Build: o.NATSServer, Sync: "always"},
		natsDefault: {RunID: o.RunID, Name: "nats-2m", Build: o.NATSServer, Sync: "2m"},
	}
}

// Selection selects what [Run] measures.
type Selection struct {
	Rows   []string        // names of loads; empty means all
	Delays []time.Duration // latencies to add to each fsync; each delay yields one Result
}

// Check returns an error if c is invalid or cannot be measured on this machine.
func (c Selection) Check() error {
	var names []string
	for _, l := range loads {
		names = append(names, l.name)
	}
	for _, row := range c.Rows {
		if !slices.Contains(names, row) {
			return fmt.Errorf("--rows %q: want any of %s", row, strings.Join(names, ", "))
		}
	}
	for _, delay := range c.Delays {
		if delay < 0 || delay > maxDelay {
			return fmt.Errorf("--sync-delay %v: want 0 to %v", delay, maxDelay)
		}
	}
	if runtime.GOOS != "linux" {
		return errors.New("--sync needs Linux: it reads the CPU time of other processes")
	}
	return nil
}

func (c Selection) loads() []load {
	return slices.DeleteFunc(slices.Clone(loads), func(l load) bool {
		return len(c.Rows) > 0 && !slices.Contains(c.Rows, l.name)
	})
}

// Run measures each selected load with each delay. o.Backend must run the nodes as child processes with their data
// in TMPDIR, which is where Run measures the disk. On error, Run also returns the results so far.
func Run(ctx context.Context, o Options, c Selection) (results []Result, err error) {
	dir, err := os.MkdirTemp("", "bench-")
	if err != nil {
		return nil, fmt.Errorf("create a temporary folder: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	for _, delay := range c.Delays {
		t := trial{Options: o, disk: disk{dir, delay}, loads: c.loads(), samples: map[string][]sample{}}
		// If this delay cannot be set up, say so in its result, and go on with the others.
		if checkErr := t.disk.check(ctx); checkErr != nil && ctx.Err() == nil {
			results = append(results, Result{DelayMS: milliseconds(delay), NotMeasured: checkErr.Error(), Rows: []Row{}})
			continue
		}
		for round := 0; round < o.Rounds && err == nil; round++ {
			err = t.round(ctx, round)
		}
		if len(t.samples) > 0 {
			results = append(results, t.result())
		}
		if err != nil {
			return results, fmt.Errorf("with %v added to each sync: %w", delay, cmp.Or(ctx.Err(), err))
		}
	}
	return results, nil
}

// trial collects the measurements of all rounds with one delay.
type trial struct {
	Options

	disk    disk
	loads   []load
	syncMS  []float64           // by round
	samples map[string][]sample // by load and round
}

// sample holds each server's cost for one load in one round.
type sample [numServers]Cost

// round starts a new cluster for each server and measures every load. The servers take turns at each load, so that
// a drift in the machine's speed affects all of them.
func (t *trial) round(ctx context.Context, round int) error {
	took, err := t.disk.syncTime(ctx)
	if err != nil {
		return fmt.Errorf("measure the disk: %w", err)
	}
	t.syncMS = append(t.syncMS, milliseconds(took))
	clusterSpecs := specs(t.Options)
	for i, spec := range clusterSpecs {
		// Run each server through a program that adds the delay to its syncs.
		if clusterSpecs[i].Build.Path, err = t.disk.program(spec.Name, spec.Build.Path); err != nil {
			return err
		}
	}
	t.Note("round %d of %d with %v added to each sync", round+1, t.Rounds, t.disk.delay)
	return withTargets(ctx, t.Backend, clusterSpecs, func(targets []*target) error {
		for _, l := range t.loads {
			if err := t.measure(ctx, l, targets, round); err != nil {
				return fmt.Errorf("%s: %w", l.name, err)
			}
		}
		return nil
	})
}

// measure measures one load on each target, one target at a time. The order rotates with the round.
func (t *trial) measure(ctx context.Context, l load, targets []*target, round int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var ops [numServers]operation
	err := await.Each(numServers, func(i int) (err error) {
		ops[i], err = l.prepare(ctx, targets[i])
		return targets[i].wrapErr(err)
	})
	if err != nil {
		return err
	}
	var s sample
	for turn := range numServers {
		i := (round + turn) % numServers
		if s[i], err = targets[i].measure(ctx, l.clients, t.Window, ops[i]); err != nil {
			return targets[i].wrapErr(err)
		}
		t.Note("  %-13s %-11s %6.0f/s %5.0f µs", l.name, targets[i].Spec().Name, s[i].Rate, s[i].ProcessorUS)
	}
	t.samples[l.name] = append(t.samples[l.name], s)
	return await.Each(numServers, func(i int) error { return targets[i].wrapErr(l.remove(ctx, targets[i])) })
}

func (t *trial) result() Result {
	r := Result{DelayMS: milliseconds(t.disk.delay), SyncMS: stats.SpreadOf(t.syncMS).Median}
	for _, l := range t.loads {
		if samples := t.samples[l.name]; len(samples) > 0 {
			r.Rows = append(r.Rows, rowOf(l, samples, r.SyncMS))
		}
	}
	return r
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }
