package bench

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/sut/cluster"
)

// This file runs the failover benchmark ('chaos bench --failover'). Each row is a kind of outage, measured on
// membershipd, on plain nats-server and on etcd. failover_outage.go implements the outages of a single Raft group,
// and failover_groups.go the row with many groups.

const (
	groupsRow = "groups"
	maxGroups = 10_000
)

// Failovers selects what [Failover] measures.
type Failovers struct {
	Rows   []string // any of killed, frozen, quorum and groups; empty means all
	Groups int      // number of streams in the "groups" row
}

// FailoverRow reports how one system recovered from one kind of outage.
type FailoverRow struct {
	Name        string       `json:"name"`
	System      string       `json:"system"`
	Unit        string       `json:"unit"`
	Spread      stats.Spread `json:"spread,omitzero"`
	Rounds      []float64    `json:"rounds,omitempty"`
	NotMeasured string       `json:"not_measured,omitempty"` // why the system could not be measured
}

func (r *FailoverRow) add(value float64) {
	r.Rounds = append(r.Rounds, value)
	r.Spread = stats.SpreadOf(r.Rounds)
}

func (f Failovers) wants(row string) bool { return len(f.Rows) == 0 || slices.Contains(f.Rows, row) }

// Check returns an error if a row is unknown or the number of groups is out of range.
func (f Failovers) Check() error {
	var known []string
	for _, o := range outages {
		known = append(known, o.name)
	}
	known = append(known, groupsRow)
	for _, row := range f.Rows {
		if !slices.Contains(known, row) {
			return fmt.Errorf("--rows %q: want any of %s", row, strings.Join(known, ", "))
		}
	}
	if f.Groups < 1 || f.Groups > maxGroups {
		return fmt.Errorf("--groups %d: want 1 to %d", f.Groups, maxGroups)
	}
	return nil
}

// Failover measures how long three-node clusters accept no writes after losing their leader. o.Backend must run
// the nodes as child processes. On error, Failover also returns the rounds that it completed.
func Failover(ctx context.Context, o Options, f Failovers) ([]FailoverRow, error) {
	if err := f.Check(); err != nil {
		return nil, err
	}
	rows, err := o.measureOutages(ctx, f, o.natsSystem(o.Membershipd), o.natsSystem(o.NATSServer), etcdSystem(ctx),
		o.shortFailover())
	if err == nil && f.wants(groupsRow) {
		var more []FailoverRow
		more, err = o.manyGroups(ctx, f.Groups)
		rows = append(rows, more...)
	}
	rows = slices.DeleteFunc(rows, func(r FailoverRow) bool { return len(r.Rounds) == 0 && r.NotMeasured == "" })
	// After a cancellation, report that instead of the errors that it caused.
	return rows, cmp.Or(ctx.Err(), err)
}

// system is a program whose failover is measured.
type system struct {
	name        string
	unavailable string // why the system cannot run here; "" if it can
	// withCluster starts a temporary cluster, calls f with it, and removes the cluster.
	withCluster func(ctx context.Context, f func(raftCluster) error) error
}

func (o Options) natsSystem(b cluster.Build) system {
	return system{name: b.String(), withCluster: func(ctx context.Context, f func(raftCluster) error) error {
		return o.withCluster(ctx, cluster.Spec{Build: b}, func(s *session) error { return f(benchStream{s}) })
	}}
}

// shortFailover returns membershipd with a short --failover-after. The flag is part of the system's name, so that
// a row is still identified by its name and system.
func (o Options) shortFailover() system {
	b := o.Membershipd
	b.FailoverAfter = failover.ShortTimeout
	s := o.natsSystem(b)
	s.name += " --failover-after " + b.FailoverAfter.String()
	if !b.TakesFailoverAfter {
		s.unavailable = "this build has no such flag"
	}
	return s
}

// measureOutages measures each selected outage on each system, with a separate cluster for each pair. The clusters
// run in parallel, because they spend most of their time waiting.
func (o Options) measureOutages(ctx context.Context, f Failovers, systems ...system) ([]FailoverRow, error) {
	chosen := slices.DeleteFunc(slices.Clone(outages), func(x outage) bool { return !f.wants(x.name) })
	rows := make([]FailoverRow, len(chosen)*len(systems))
	// Serialize the progress notes of the parallel measurements.
	var mu sync.Mutex
	note := o.Note
	o.Note = func(format string, a ...any) {
		mu.Lock()
		defer mu.Unlock()
		note(format, a...)
	}
	g, ctx := errgroup.WithContext(ctx)
	for i := range rows {
		x, s := chosen[i/len(systems)], systems[i%len(systems)]
		rows[i] = FailoverRow{Name: x.name, System: s.name, Unit: "s", NotMeasured: s.unavailable}
		if s.unavailable != "" {
			continue
		}
		g.Go(func() error {
			if err := s.withCluster(ctx, func(c raftCluster) error { return o.measureRounds(ctx, x, c, &rows[i]) }); err != nil {
				return fmt.Errorf("row %s of %s: %w", x.name, s.name, err)
			}
			return nil
		})
	}
	return rows, g.Wait()
}

// measureRounds measures outage x on c once per round, and adds the results to row.
func (o Options) measureRounds(ctx context.Context, x outage, c raftCluster, row *FailoverRow) error {
	for round := range o.Rounds {
		leader, err := steadyLeader(ctx, c)
		if err != nil {
			return err
		}
		took, err := x.measure(ctx, c, leader)
		if err != nil {
			return err
		}
		row.add(took.Seconds())
		o.Note("round %d of %d, %s, %s: %.3f s", round+1, o.Rounds, row.Name, row.System, took.Seconds())
	}
	return nil
}
