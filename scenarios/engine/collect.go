package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/replicas"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/store"
)

// Time limits that also hold after an interrupt.
const (
	collectTimeout = 60 * time.Second // healing, logs, snapshots and stores
	removeTimeout  = 60 * time.Second
	// consumersTimeout is how long followers may take to hear of the last acks.
	consumersTimeout = 10 * time.Second
)

// finish heals all faults, stops the clients and collects the evidence. It has its own time limit,
// so that an interrupted run keeps its evidence.
func (r *Run) finish(ctx context.Context, teardown ...Step) {
	r.collect(ctx)
	r.tearDown(ctx, teardown)
	r.endDaemons(ctx, ctx.Err() != nil)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), collectTimeout)
	defer cancel()
	r.readRaces(ctx)
	if err := r.Cluster.Collect(ctx, r.bundle.LogDir()); err != nil {
		r.fail("collect logs", err)
	}
}

// tearDown lets the frozen daemons go on, and takes steps.
func (r *Run) tearDown(ctx context.Context, steps []Step) {
	if len(steps) == 0 || r.eachNode(func(n cluster.Node) error { return n.Signal(ctx, cluster.SIGCONT) }) != nil {
		return // the claim about exits judges a daemon that has ended
	}
	r.takeSteps(ctx, steps)
}

func (r *Run) takeSteps(ctx context.Context, steps []Step) {
	for _, s := range steps {
		if !r.step(ctx, s) {
			return
		}
	}
}

// collect leaves the daemons frozen.
func (r *Run) collect(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), collectTimeout)
	defer cancel()
	if r.stopSupervisors != nil {
		r.stopSupervisors()
		r.supervisors.Wait()
	}
	r.healAll(ctx)
	left := slices.Concat(r.running, r.paused) // after an early end no step has closed them
	r.stopRunning()
	for _, w := range left {
		w.Close()
	}
	if r.sampler != nil {
		r.stop(r.sampler)
		r.sampler.Close()
	}
	r.takeSteps(ctx, r.Scenario.Finally)
	r.setPhase("collecting the evidence")
	r.recordConsumers(ctx)
	r.snapshotMonitoring(ctx) // last, so that the files have what it reports
	r.freeze(ctx)
	r.readStores(ctx)
	r.readAssertions(ctx)
	r.readResets(ctx)
}

// Cleanup has remove called when the cluster is removed, however the run ends. Only steps may call it.
func (r *Run) Cleanup(remove func(context.Context) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cleanups = append(r.cleanups, remove)
}

// removeCluster removes the cluster, also after ctx was cancelled.
func (r *Run) removeCluster(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer cancel()
	r.setPhase("removing the cluster")
	for _, remove := range append(r.cleanups, r.Cluster.Close) {
		if err := remove(ctx); err != nil {
			r.fail("remove the cluster", err)
		}
	}
}

// snapshotMonitoring keeps what each node reports about itself at the end.
func (r *Run) snapshotMonitoring(ctx context.Context) {
	snap := map[string]any{}
	for _, v := range observe.All(ctx, r.Cluster) {
		if v.Err != nil {
			snap[string(v.Node)] = v.Err.Error()
			continue
		}
		snap[string(v.Node)] = v
		for _, s := range v.Streams {
			r.recordReplica(history.Replica{
				Node: string(v.Node), Target: s.Target, Source: "jsz", First: s.First, Last: s.Last, Msgs: s.Msgs, Bytes: s.Bytes,
				Deleted: s.Deleted, Replicas: s.Replicas, Leader: s.Leader,
			})
		}
	}
	for _, n := range r.Cluster.Nodes() {
		if u := n.Endpoints().Status; u != "" {
			if _, body, err := observe.Get(ctx, u); err == nil {
				snap["status-"+string(n.ID())] = jsonOrText(body)
			}
		}
	}
	if err := r.bundle.SaveSnapshot("monitoring", snap); err != nil {
		r.fail("save snapshot", err)
	}
}

// recordReplica adds the size of the node's cluster, which may be too small for all replicas by
// now.
func (r *Run) recordReplica(replica history.Replica) {
	site, _ := r.Scenario.Topology.SiteOf(cluster.NodeID(replica.Node))
	replica.Members = len(site.Nodes) - len(except(site.IDs(), cluster.IDs(r.Cluster)))
	r.Rec.Replica(replica)
}

func (r *Run) recordConsumers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, consumersTimeout)
	defer cancel()
	for node, cs := range observe.SettledConsumers(ctx, r.Cluster) {
		for _, c := range cs {
			r.Rec.Replica(history.Replica{Node: string(node), Target: c.Target, Source: history.SourceConsumers,
				Digest: c.State, Replicas: c.Replicas})
		}
	}
}

func jsonOrText(b []byte) any {
	if json.Valid(b) {
		return json.RawMessage(b)
	}
	return string(b)
}

// readStores reads each node's files. They show what is on disk, not what a leader reports.
func (r *Run) readStores(ctx context.Context) {
	tmp, err := os.MkdirTemp("", "unibus-stores-")
	if err != nil {
		r.fail("read stores", err)
		return
	}
	defer func() {
		if err := os.RemoveAll(tmp); err != nil {
			r.fail("read stores", err)
		}
	}()
	now := time.Now() // one moment for all nodes: the age of messages is judged at it
	for _, n := range r.Cluster.Nodes() {
		if err := r.readStore(ctx, n, filepath.Join(tmp, string(n.ID())), now); err != nil {
			r.fail("read stores", err)
		}
	}
}

func (r *Run) readStore(ctx context.Context, n cluster.Node, dir string, now time.Time) error {
	storage, ok := n.(cluster.Storage)
	if site, _ := r.Scenario.Topology.SiteOf(n.ID()); !ok || !site.HasJetStream() {
		return nil
	}
	if err := storage.CopyStore(ctx, dir); err != nil {
		return fmt.Errorf("copy the store of %s: %w", n.ID(), err)
	}
	found, err := replicas.ReadAt(ctx, dir, string(n.ID()), now)
	for _, replica := range found {
		replica.Target = observe.InDomain(replica.Target, observe.Domain(r.Scenario.Topology, n.ID()))
		r.recordReplica(replica)
	}
	if errors.Is(err, store.ErrNoStore) { // a power failure can take all of it; the claims judge that
		r.Note("the node has no store", err.Error(), n.ID())
	} else if err != nil {
		return fmt.Errorf("read the store of %s: %w", n.ID(), err)
	}
	return nil
}
