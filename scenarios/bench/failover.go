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

const (
	groupsRow = "groups"
	maxGroups = 10_000
)

// Failovers choose what [Failover] measures.
type Failovers struct {
	Rows   []string // of killed, frozen, quorum and groups; empty means all
	Groups int      // streams in the row "groups"
}

// FailoverRow is what one system needs to recover from one kind of outage.
type FailoverRow struct {
	Name        string       `json:"name"`
	System      string       `json:"system"`
	Unit        string       `json:"unit"`
	Spread      stats.Spread `json:"spread,omitzero"`
	Rounds      []float64    `json:"rounds,omitempty"`
	NotMeasured string       `json:"not_measured,omitempty"` // the reason
}

func (r *FailoverRow) add(value float64) {
	r.Rounds = append(r.Rounds, value)
	r.Spread = stats.SpreadOf(r.Rounds)
}

func (f Failovers) wants(row string) bool { return len(f.Rows) == 0 || slices.Contains(f.Rows, row) }

// Check refuses unknown rows and a number of groups that is out of range.
func (f Failovers) Check() error {
	var known []string
	for _, o := range outages {
		known = append(known, o.name)
	}
	known = append(known, groupsRow)
	for _, row := range f.Rows {
		if !slices.Contains(known, row) {
			return fmt.Errorf("--rows %q: want some of %s", row, strings.Join(known, ", "))
		}
	}
	if f.Groups < 1 || f.Groups > maxGroups {
		return fmt.Errorf("--groups %d: want 1 to %d", f.Groups, maxGroups)
	}
	return nil
}

// Failover measures how long clusters of three take no writes after they lose their leader. The
// backend must run child processes. After an error it also returns the rounds that are complete.
func Failover(ctx context.Context, o Options, f Failovers) ([]FailoverRow, error) {
	if err := f.Check(); err != nil {
		return nil, err
	}
	rows, err := o.sideBySide(ctx, f, o.natsSystem(o.Membershipd), o.natsSystem(o.NATSServer), etcdSystem(ctx),
		o.shortFailover())
	if err == nil && f.wants(groupsRow) {
		var more []FailoverRow
		more, err = o.manyGroups(ctx, f.Groups)
		rows = append(rows, more...)
	}
	rows = slices.DeleteFunc(rows, func(r FailoverRow) bool { return len(r.Rounds) == 0 && r.NotMeasured == "" })
	return rows, cmp.Or(ctx.Err(), err)
}

// system is a program whose failover is measured.
type system struct {
	name    string
	missing string // why it cannot run here
	with    func(ctx context.Context, f func(replicated) error) error
}

func (o Options) natsSystem(b cluster.Build) system {
	return system{name: b.String(), with: func(ctx context.Context, f func(replicated) error) error {
		return o.withCluster(ctx, cluster.Spec{Build: b}, func(s *session) error { return f(benchStream{s}) })
	}}
}

// shortFailover has a name of its own, so that a row's name and system still identify it.
func (o Options) shortFailover() system {
	b := o.Membershipd
	b.FailoverAfter = failover.ShortTimeout
	s := o.natsSystem(b)
	s.name += " --failover-after " + b.FailoverAfter.String()
	if !b.TakesFailoverAfter {
		s.missing = "this build has no such flag"
	}
	return s
}

// sideBySide gives each outage of each system its own cluster. All run at once, since they mostly wait.
func (o Options) sideBySide(ctx context.Context, f Failovers, systems ...system) ([]FailoverRow, error) {
	chosen := slices.DeleteFunc(slices.Clone(outages), func(x outage) bool { return !f.wants(x.name) })
	rows := make([]FailoverRow, len(chosen)*len(systems))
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
		rows[i] = FailoverRow{Name: x.name, System: s.name, Unit: "s", NotMeasured: s.missing}
		if s.missing != "" {
			continue
		}
		g.Go(func() error {
			if err := s.with(ctx, func(c replicated) error { return o.repeat(ctx, x, c, &rows[i]) }); err != nil {
				return fmt.Errorf("row %s of %s: %w", x.name, s.name, err)
			}
			return nil
		})
	}
	return rows, g.Wait()
}

func (o Options) repeat(ctx context.Context, x outage, c replicated, row *FailoverRow) error {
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
