package guest

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/promise"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Steady lists the workloads that keep one stream with three replicas, which must accept writes with one node
// down.
var Steady = []string{load.Publish, load.KeyValue, load.Append}

// light returns the low-traffic specs of workload d. The jetstream workload takes its options from v.
func light(d load.Definition, v simulated.Variant) []load.Spec {
	specs := d.ExplorationSpecs()
	if d.Name == load.JetStream {
		options := load.JetStreamOptions{Features: v.Features, Clients: v.Clients, Streams: v.Streams, Rate: v.Rate}
		if args, err := json.Marshal(options); err == nil && string(args) != "{}" { // these types cannot fail
			specs[0].Args = args
		}
	}
	return specs
}

// LightSpecs returns the low-traffic specs of the named workloads, except those that do not run on this kind of
// build.
func LightSpecs(names []string, v simulated.Variant, kind cluster.Kind) (specs []load.Spec) {
	for _, name := range names {
		if d, ok := load.Lookup(name); ok && d.RunsOn(kind) {
			specs = append(specs, light(d, v)...)
		}
	}
	return specs
}

// A part is one workload's clients, which must recover together. Their claims must hold under any faults. A run
// scales their rates by [simulated.Density].
type part struct {
	name     string
	loads    load.Set
	clients  []workload.Workload
	promises promise.Promises // about the stream of plain publishers; empty for other parts
}

// makeParts creates a part for each workload of x that runs on this kind of build. A part keeps the name that x
// uses, even if it is a former name, so that the claim IDs in old findings still match.
func makeParts(x simulated.Exploration, kind cluster.Kind, t cluster.Topology) (parts []part, err error) {
	names := x.Workloads
	for _, d := range load.All() {
		i := slices.IndexFunc(names, func(name string) bool { return name == d.Name || name == d.Former })
		if i < 0 || !d.RunsOn(kind) {
			continue
		}
		loads, err := load.Make(light(d, x.Variant), load.Context{Kind: kind, Topology: t, Exploring: true})
		if err != nil {
			return nil, err
		}
		p := part{name: names[i], loads: loads, clients: loads.Clients()}
		if d.Name == load.Publish || d.Name == load.Fill {
			specs := slices.DeleteFunc(LightSpecs(names, x.Variant, kind), func(s load.Spec) bool {
				return s.Stream() != loads[0].Stream()
			})
			p.promises = promise.Promises{Workloads: specs, Topology: t, Account: cluster.DefaultAccount}
		}
		parts = append(parts, p)
	}
	return parts, nil
}

// steps returns the part's clients, the recovery steps that precede the read-back, and the steps that follow
// it.
func (p part) steps() (clients []workload.Workload, before, after []engine.Step) {
	var unread error
	for _, c := range p.clients {
		clients = append(clients, readBack{c, &unread})
	}
	var written []string
	for _, l := range p.loads {
		if l.WriteTarget != "" && !slices.Contains(written, l.WriteTarget) {
			written, before = append(written, l.WriteTarget), append(before, p.measured(engine.MoreWrites(l.WriteTarget, 1)))
		}
	}
	for _, s := range p.loads.Before() {
		before = append(before, p.measured(s))
	}
	read := engine.Do("read back", func(context.Context, *engine.Run) error { return engine.ClusterFailed(unread) })
	return clients, before, append([]engine.Step{p.measured(read)}, p.loads.After()...)
}

// readBack wraps a workload to record the error of its read-back.
type readBack struct {
	workload.Workload
	err *error
}

func (w readBack) Drain(ctx context.Context, e *workload.Env) error {
	err := w.Workload.Drain(ctx, e)
	*w.err = errors.Join(*w.err, err)
	return err
}

// measured wraps s so that a cluster failure is recorded for the claim of [part.recovers] and does not end the
// run.
func (p part) measured(s engine.Step) engine.Step {
	return engine.Do(s.Name, func(ctx context.Context, r *engine.Run) error {
		err, why := s.Do(ctx, r), ""
		if errors.Is(err, engine.ErrClusterFailed) {
			why = strings.TrimPrefix(err.Error(), engine.ErrClusterFailed.Error()+": ")
		} else if err != nil {
			return err
		}
		r.Measure(p.name+": "+s.Name, why, map[string]any{check.FigureFailed: err != nil})
		return nil
	})
}

// changes returns the changes that operator actions have made to the part's streams and their consumers.
func (p part) changes(r *engine.Run) (all []history.Change) {
	r.Rec.Last(func(h *history.History) { all = history.Changes(h) })
	return slices.DeleteFunc(all, func(c history.Change) bool {
		return !slices.ContainsFunc(p.loads, func(l load.Load) bool {
			return l.Stream() == c.Stream || slices.Contains(l.Creates, c.Stream)
		})
	})
}

// claims returns the workload's claims, adapted by package promise if operator actions have changed its
// streams.
func (p part) claims(r *engine.Run) []reports.Claim {
	if len(p.changes(r)) == 0 {
		return p.loads.Claims(r)
	}
	return slices.DeleteFunc(p.promises.Claims(r, p.loads.Claims(r)), func(c reports.Claim) bool {
		return c.Spec.Checker == check.ReplicaAgreement{}.Name() // see replicasAgree
	})
}

// recovers returns the part's liveness claim. Without it, a cluster that serves no client would pass.
func (p part) recovers(r *engine.Run) []reports.Claim {
	if p.deleted(r) {
		r.NotExamined("Whether the clients of " + p.name + " recover: a step has deleted their stream or consumer.")
		return nil
	}
	return []reports.Claim{engine.Claim(p.name+"-recovers",
		"After the faults the clients are served again, and read everything back.",
		check.Measured{Names: []string{p.name + ": "}, Bounds: []check.Bound{check.AtMost(check.FigureFailed, 0)}})}
}

// deleted reports whether an operator action may have permanently deleted one of the part's streams or
// consumers.
func (p part) deleted(r *engine.Run) bool {
	gone := map[[4]string]bool{}
	for _, c := range p.changes(r) {
		switch key := [4]string{c.Account, c.Domain, c.Stream, c.Consumer}; {
		case c.Kind == history.ChangeDeleted:
			gone[key] = true
		case c.Seen && (c.Kind == history.ChangeCreated || c.Kind == history.ChangeRestored):
			delete(gone, key)
		}
	}
	return len(gone) > 0
}
