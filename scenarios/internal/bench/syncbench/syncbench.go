// Package syncbench measures what it costs to sync every write: 'chaos bench --sync'.
//
// A user who moves in goes from nats-server's default, a sync every two minutes, to membershipd's, a sync before each
// ack. nats-server with the same sync tells the disk's share of the difference from the daemon's.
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
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

const maxDelay = 20 * time.Millisecond // beyond that, clients time out on a server that syncs for one at a time

// The servers that are compared.
const (
	membershipd = iota
	natsAlways
	natsDefault
	servers
)

// Options are those of package bench.
type Options struct {
	Backend                 cluster.Backend
	RunID                   string
	Membershipd, NATSServer cluster.Build
	Rounds                  int
	Window                  time.Duration
	Note                    func(format string, args ...any)
}

func specs(o Options) []cluster.Spec {
	return []cluster.Spec{
		membershipd: {RunID: o.RunID, Name: "membershipd", Build: o.Membershipd, Sync: "always"},
		natsAlways:  {RunID: o.RunID, Name: "nats-always", Build: o.NATSServer, Sync: "always"},
		natsDefault: {RunID: o.RunID, Name: "nats-2m", Build: o.NATSServer, Sync: "2m"},
	}
}

// Choice says what [Run] measures.
type Choice struct {
	Rows   []string        // names of loads; empty means all
	Delays []time.Duration // added to each sync; each makes one disk
}

// Check returns why the choice cannot be measured.
func (c Choice) Check() error {
	var names []string
	for _, l := range loads {
		names = append(names, l.name)
	}
	for _, row := range c.Rows {
		if !slices.Contains(names, row) {
			return fmt.Errorf("--rows %q: want some of %s", row, strings.Join(names, ", "))
		}
	}
	for _, delay := range c.Delays {
		if delay < 0 || delay > maxDelay {
			return fmt.Errorf("--sync-delay %v: want 0 to %v", delay, maxDelay)
		}
	}
	if runtime.GOOS != "linux" {
		return errors.New("--sync needs Linux: it reads the processor time of other processes")
	}
	return nil
}

func (c Choice) loads() []load {
	return slices.DeleteFunc(slices.Clone(loads), func(l load) bool {
		return len(c.Rows) > 0 && !slices.Contains(c.Rows, l.name)
	})
}

// Run measures each load on each disk. The backend must run child processes in TMPDIR. After an error Run also
// returns what it has measured until then.
func Run(ctx context.Context, o Options, c Choice) (results []Result, err error) {
	dir, err := os.MkdirTemp("", "bench-")
	if err != nil {
		return nil, fmt.Errorf("create a temporary folder: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	for _, delay := range c.Delays {
		t := trial{Options: o, disk: disk{dir, delay}, loads: c.loads(), samples: map[string][]sample{}}
		if why := t.disk.check(ctx); why != nil && ctx.Err() == nil {
			results = append(results, Result{DelayMS: milliseconds(delay), NotMeasured: why.Error(), Rows: []Row{}})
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

// A trial is all rounds on one disk.
type trial struct {
	Options

	disk    disk
	loads   []load
	syncMS  []float64           // by round
	samples map[string][]sample // by load and round
}

// A sample is one round of one load.
type sample [servers]Cost

// round starts a cluster of each server. They take turns at each load, so that a drift of the machine affects all.
func (t *trial) round(ctx context.Context, round int) error {
	took, err := t.disk.syncTime(ctx)
	if err != nil {
		return fmt.Errorf("measure the disk: %w", err)
	}
	t.syncMS = append(t.syncMS, milliseconds(took))
	all := specs(t.Options)
	for i, spec := range all {
		if all[i].Build.Path, err = t.disk.program(spec.Name, spec.Build.Path); err != nil {
			return err
		}
	}
	t.Note("round %d of %d with %v added to each sync", round+1, t.Rounds, t.disk.delay)
	return withTargets(ctx, t.Backend, all, func(targets []*target) error {
		for _, l := range t.loads {
			if err := t.measure(ctx, l, targets, round); err != nil {
				return fmt.Errorf("%s: %w", l.name, err)
			}
		}
		return nil
	})
}

func (t *trial) measure(ctx context.Context, l load, targets []*target, round int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var ops [servers]operation
	err := await.Each(servers, func(i int) (err error) {
		ops[i], err = l.prepare(ctx, targets[i])
		return targets[i].blame(err)
	})
	if err != nil {
		return err
	}
	var s sample
	for turn := range servers {
		i := (round + turn) % servers
		if s[i], err = targets[i].measure(ctx, l.clients, t.Window, ops[i]); err != nil {
			return targets[i].blame(err)
		}
		t.Note("  %-13s %-11s %6.0f/s %5.0f µs", l.name, targets[i].Spec().Name, s[i].Rate, s[i].ProcessorUS)
	}
	t.samples[l.name] = append(t.samples[l.name], s)
	return await.Each(servers, func(i int) error { return targets[i].blame(l.remove(ctx, targets[i])) })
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
