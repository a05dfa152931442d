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
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// The explorer searches for bugs with many short simulated runs. This file turns its list of workload names into parts:
// one workload's clients with their recovery steps and claims. A claim is a property that is checked against the run's
// history. Package load defines the workloads. The read-back reads all stored data at the end of the run.

// SteadyWorkloads lists the workloads that keep one stream with three replicas, which must accept writes with one node
// down.
var SteadyWorkloads = []string{load.Publish, load.KeyValue, load.Append}

// lightSpecsOf returns the low-traffic specs of a workload. The jetstream workload takes its options from variant, the
// settings that the explorer has picked at random for this cluster.
func lightSpecsOf(definition load.Definition, variant simulated.Variant) []load.Spec {
	specs := definition.ExplorationSpecs()
	if definition.Name == load.JetStream {
		options := load.JetStreamOptions{Features: variant.Features, Clients: variant.Clients,
			Streams: variant.Streams, Rate: variant.Rate}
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
			specs = append(specs, lightSpecsOf(d, v)...)
		}
	}
	return specs
}

// A workloadPart is one workload's clients, which must recover together. Their claims must hold under any faults. A run
// scales their rates by [simulated.Density].
type workloadPart struct {
	name     string
	loads    load.Set
	clients  []workload.Workload
	promises promise.Promises // what the stream of the publish or fill workload must keep; otherwise empty
}

// makeParts creates a part for each workload of the exploration that runs on this kind of build. A part keeps the name
// that the exploration uses, even if it is a former name, so that the claim IDs in old findings still match.
func makeParts(explored simulated.Exploration, kind cluster.Kind,
	topology cluster.Topology) (parts []workloadPart, err error) {
	names := explored.Workloads
	for _, d := range load.All() {
		i := slices.IndexFunc(names, func(name string) bool { return name == d.Name || name == d.Former })
		if i < 0 || !d.RunsOn(kind) {
			continue
		}
		loads, err := load.Make(lightSpecsOf(d, explored.Variant),
			load.Context{Kind: kind, Topology: topology, Exploring: true})
		if err != nil {
			return nil, err
		}
		p := workloadPart{name: names[i], loads: loads, clients: loads.Clients()}
		// The promises must know every workload that uses the stream, not just this one.
		if d.Name == load.Publish || d.Name == load.Fill {
			specs := slices.DeleteFunc(LightSpecs(names, explored.Variant, kind), func(s load.Spec) bool {
				return s.Stream() != loads[0].Stream()
			})
			p.promises = promise.Promises{Workloads: specs, Topology: topology, Account: cluster.DefaultAccount}
		}
		parts = append(parts, p)
	}
	return parts, nil
}

// steps returns the part's clients, the recovery steps that precede the read-back, and the steps that follow
// it.
func (p workloadPart) steps() (clients []workload.Workload, recovery, afterReadBack []engine.Step) {
	var readBackErr error
	for _, c := range p.clients {
		clients = append(clients, readBack{Workload: c, err: &readBackErr})
	}
	var written []string
	for _, l := range p.loads {
		if l.WriteTarget != "" && !slices.Contains(written, l.WriteTarget) {
			written = append(written, l.WriteTarget)
			recovery = append(recovery, p.recordingFailure(engine.MoreWrites(l.WriteTarget, 1))) // wait for one more write
		}
	}
	for _, s := range p.loads.Before() {
		recovery = append(recovery, p.recordingFailure(s))
	}
	// The read-back of all parts is one shared step. This step runs after it, and only reports this part's errors.
	reportErr := engine.Do("read back", func(context.Context, *engine.Run) error {
		return engine.ClusterFailed(readBackErr)
	})
	return clients, recovery, append([]engine.Step{p.recordingFailure(reportErr)}, p.loads.After()...)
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

// recordingFailure wraps s so that a cluster failure is recorded for the claim of [workloadPart.recoveryClaims] and
// does not end the run.
func (p workloadPart) recordingFailure(s engine.Step) engine.Step {
	return engine.Do(s.Name, func(ctx context.Context, r *engine.Run) error {
		err := s.Do(ctx, r)
		why := ""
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
func (p workloadPart) changes(r *engine.Run) (all []history.Change) {
	r.Rec.Last(func(h *history.History) { all = history.Changes(h) })
	return slices.DeleteFunc(all, func(c history.Change) bool {
		return !slices.ContainsFunc(p.loads, func(l load.Load) bool {
			return l.Stream() == c.Stream || slices.Contains(l.Creates, c.Stream)
		})
	})
}

// claims returns the workload's claims, adapted by package promise if operator actions have changed its
// streams.
func (p workloadPart) claims(r *engine.Run) []reports.Claim {
	if len(p.changes(r)) == 0 {
		return p.loads.Claims(r)
	}
	return slices.DeleteFunc(p.promises.Claims(r, p.loads.Claims(r)), func(c reports.Claim) bool {
		return c.Spec.Checker == check.ReplicaAgreement{}.Name() // replicasAgree (replicas.go) compares the replicas
	})
}

// recoveryClaims returns the part's liveness claim. Without it, a cluster that serves no client would pass.
func (p workloadPart) recoveryClaims(r *engine.Run) []reports.Claim {
	if p.mayBeDeleted(r) {
		r.NotExamined("Whether the clients of " + p.name + " recover: a step has deleted their stream or consumer.")
		return nil
	}
	return []reports.Claim{engine.Claim(p.name+"-recovers",
		"After the faults the clients are served again, and read everything back.",
		check.Measured{Names: []string{p.name + ": "}, Bounds: []check.Bound{check.AtMost(check.FigureFailed, 0)}})}
}

// mayBeDeleted reports whether an operator action may have permanently deleted one of the part's streams or
// consumers.
func (p workloadPart) mayBeDeleted(r *engine.Run) bool {
	type asset struct{ account, domain, stream, consumer string }
	gone := map[asset]bool{}
	for _, c := range p.changes(r) {
		key := asset{account: c.Account, domain: c.Domain, stream: c.Stream, consumer: c.Consumer}
		confirmed := c.Seen
		switch {
		case c.Kind == history.ChangeDeleted: // even an unconfirmed deletion may have happened
			gone[key] = true
		case confirmed && (c.Kind == history.ChangeCreated || c.Kind == history.ChangeRestored):
			delete(gone, key)
		}
	}
	return len(gone) > 0
}
