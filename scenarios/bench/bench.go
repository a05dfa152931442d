// Package bench compares the throughput of membershipd with that of plain nats-server, of the same
// version and with the same settings.
//
// Absolute rates depend on the machine. So both are measured in turn, each on a new cluster, and
// the result is the ratio with its confidence interval. [AtSize] compares starts, backups and other
// operations on large clusters, and [Failover] the outage after the loss of a leader.
package bench

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	startTimeout = testbed.StartTimeout
	warmUp       = 300 * time.Millisecond // of each load, before it is measured
)

// Options of [Run].
type Options struct {
	Backend     cluster.Backend
	RunID       string
	Membershipd cluster.Build
	NATSServer  cluster.Build // of the version that membershipd embeds
	Only        []string      // names of loads; empty means all
	Rounds      int           // pairs of measurements; six are needed for an interval of 95 %
	Window      time.Duration // of one measurement
	Note        func(format string, a ...any)
}

// Row compares the rates of one load, in operations a second.
type Row struct {
	Load        string       `json:"load"`
	Doc         string       `json:"doc"`
	Membershipd stats.Spread `json:"membershipd"`
	NATSServer  stats.Spread `json:"nats_server"`
	Ratio       stats.Ratio  `json:"ratio"`
}

// Names lists the loads with a description of each.
func Names() (names [][2]string) {
	for _, l := range loads {
		names = append(names, [2]string{l.name, l.doc})
	}
	return names
}

// Run measures every load in every round.
func Run(ctx context.Context, o Options) ([]Row, error) {
	chosen := slices.DeleteFunc(slices.Clone(loads), func(l load) bool {
		return len(o.Only) > 0 && !slices.Contains(o.Only, l.name)
	})
	if len(chosen) == 0 || len(o.Only) > len(chosen) {
		return nil, fmt.Errorf("no such load among %q: see --list", o.Only)
	}
	rates := map[string]map[cluster.Kind][]float64{}
	for _, l := range chosen {
		rates[l.name] = map[cluster.Kind][]float64{}
	}
	for round := range o.Rounds {
		// A B B A A B B A: a drift of the machine affects both
		builds := []cluster.Build{o.Membershipd, o.NATSServer}
		if round%2 == 1 {
			slices.Reverse(builds)
		}
		for _, b := range builds {
			err := o.withCluster(ctx, cluster.Spec{Build: b}, func(s *session) error {
				for _, l := range chosen {
					if _, err := l.run(ctx, s, warmUp); err != nil {
						return fmt.Errorf("%s: %w", l.name, err)
					}
					rate, err := l.run(ctx, s, o.Window)
					if err != nil {
						return fmt.Errorf("%s: %w", l.name, err)
					}
					rates[l.name][b.Kind] = append(rates[l.name][b.Kind], rate)
					o.Note("round %d of %d, %-11s  %-16s %.0f/s", round+1, o.Rounds, b.Kind, l.name, rate)
				}
				return nil
			})
			if err != nil {
				return nil, fmt.Errorf("round %d with %s: %w", round+1, b, err)
			}
		}
	}
	var rows []Row
	for _, l := range chosen {
		ours, plain := rates[l.name][cluster.Membershipd], rates[l.name][cluster.NATSServer]
		rows = append(rows, Row{Load: l.name, Doc: l.doc, Membershipd: stats.SpreadOf(ours),
			NATSServer: stats.SpreadOf(plain),
			Ratio:      stats.Paired(ours, plain, stats.Confidence)})
	}
	return rows, nil
}

// withCluster calls f with clients of a new cluster.
func (o Options) withCluster(ctx context.Context, spec cluster.Spec, f func(s *session) error) error {
	spec.RunID, spec.Name = o.RunID, "bench"
	return testbed.WithCluster(ctx, o.Backend, spec, func(c cluster.Cluster, key nkeys.KeyPair) error {
		s, err := connect(ctx, c, key, directly)
		if err != nil {
			return err
		}
		defer s.close()
		return f(s)
	})
}
