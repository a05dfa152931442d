package engine

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Preparation is how a cluster is made that converges before anything else happens. Scenarios with
// equal values can use the same one, see [Prepare].
type Preparation struct {
	Control, Upgrade bool
	TLS              bool
	Replicas         int
	Sync             string

	FileSystem cluster.FileSystem
}

// Preparation returns how the scenario's cluster is made. ok is false if the scenario is about the
// first start, or needs nodes of its own.
func (s Scenario) Preparation(set Settings) (p Preparation, ok bool) {
	kind := set.Build.Kind
	if s.Mode.NegativeControl {
		kind = cluster.NATSServer
	}
	steps := s.Steps(NewPlan(s, kind, set.Seed, set.Full, set.Random))
	ok = len(steps) > 2 && steps[0].Spec.Verb == verb.Start && len(steps[0].Spec.Target.Nodes) == 0 &&
		(steps[1].Kind == KindConverge || steps[2].Kind == KindConverge)
	p = Preparation{
		Control: s.Mode.NegativeControl, Upgrade: s.Mode.FromPreviousBuild,
		TLS:        s.Cluster.TLS,
		Replicas:   cmp.Or(s.Cluster.Replicas, defaultReplicas),
		Sync:       cmp.Or(s.Cluster.Sync, set.Sync, "always"),
		FileSystem: s.fileSystem(set),
	}
	return p, ok && s.hasUsualNodes() && len(s.accounts(steps)) == 0
}

// hasUsualNodes reports whether a [Preparation] can describe the scenario's nodes completely.
func (s Scenario) hasUsualNodes() bool {
	c := s.Cluster
	usualShape := len(s.Topology.Clusters) == 0 && !s.Mode.SystemdHosts
	usualServer := c.Config == nil && c.ServerSettings == nil && len(c.Builds) == 0
	usualDaemon := len(c.FirstAdmins) == 0 && len(c.Flags) == 0 && !c.Websocket && c.FailoverAfter == 0
	return usualShape && usualServer && usualDaemon
}

// fileSystem is "" if the default applies, or the scenario has no disk that can fail.
func (s Scenario) fileSystem(set Settings) cluster.FileSystem {
	if !s.Cluster.PowerFS {
		return ""
	}
	return cmp.Or(s.Cluster.FileSystem, set.FileSystem)
}

// Prepared is a cluster that has converged, before the scenario is known that uses it.
type Prepared struct {
	cluster  cluster.Cluster
	identity workload.Identity
}

// Prepare starts a cluster. Only one scenario can use it, unless the backend can copy clusters.
func Prepare(ctx context.Context, p Preparation, set Settings) (*Prepared, error) {
	rec, err := history.NewRecorder(io.Discard)
	if err != nil {
		return nil, fmt.Errorf("prepare a cluster: %w", err)
	}
	r := newRun(Scenario{
		Name:    "prepared",
		Cluster: Cluster{TLS: p.TLS, Replicas: p.Replicas, Sync: p.Sync, PowerFS: true, FileSystem: p.FileSystem},
		Mode:    Mode{NegativeControl: p.Control, FromPreviousBuild: p.Upgrade},
	}, set, rec)
	first, missing := r.firstBuild()
	if missing != "" {
		return nil, fmt.Errorf("prepare a cluster: %s", missing)
	}
	if err := r.createCluster(ctx, first); err != nil {
		return nil, fmt.Errorf("prepare a cluster: %w", err)
	}
	for _, s := range []Step{StartAll(), Converge("first start")} {
		if err := s.Do(ctx, r); err != nil {
			return nil, fmt.Errorf("prepare a cluster: %s: %w", s.Name, err)
		}
	}
	return &Prepared{r.Cluster, r.Env.Identity}, nil
}

// takeOver uses a prepared cluster. Its nodes run already, so the first step only records them.
func (r *Run) takeOver(p *Prepared) {
	r.useCluster(p.cluster, p.identity)
	r.Steps[0].Do = func(context.Context, *Run) error {
		for _, n := range p.cluster.Nodes() {
			r.RecordStart(n.ID())
		}
		return nil
	}
}
