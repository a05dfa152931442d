package upgrade

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/store"
)

// RoundTrip is a rolling upgrade from one release of nats-server to another, and a rolling
// downgrade. The scenario's previous build is the first release, and the build under test the
// second.
type RoundTrip struct {
	From, To string // as texts name the releases
	Config   *cluster.ServerConfig
	Size     int
	Names    []cluster.NodeID // of the nodes; nil means n1, n2, ...
	Stores   []string         // copies of a user's store, one for each node; nil for none
	Scratch  string           // a folder for copies of the nodes' files
	Command  string           // that repeats the run
	// Downgradable tells that nats-server supports the downgrade. Otherwise it is reported and does
	// not count.
	Downgradable bool
}

// Streams and buckets of the test clients. The ones of the upgrade are not written to during the
// downgrade.
const (
	upgradeStream   = "CHAOS_UPGRADE"
	upgradeBucket   = "chaos-upgrade"
	downgradeStream = "CHAOS_DOWNGRADE"
	downgradeBucket = "chaos-downgrade"

	downgradedPrefix = "downgraded-"
	keptByUpgrade    = "kept by the upgrade"
	keptByDowngrade  = "kept by the downgrade"

	backTimeout = time.Minute // for a downgraded node to return

	opsBefore  = 200 // successful operations before the first node is replaced
	opsBetween = 60  // and between two nodes
)

// Scenario returns the plan and the claims.
func (o RoundTrip) Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "upgrade", Family: "upgrade", Only: cluster.NATSServer, Seconds: 60 + 40*o.Size,
		Doc: fmt.Sprintf("every node is upgraded from %s to %s under load, then downgraded: no acknowledged write is lost, "+
			"and writes continue", o.From, o.To),
		Needs:    []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Topology: o.topology(),
		Cluster:  engine.Cluster{Config: o.Config},
		Mode:     engine.Mode{FromPreviousBuild: true},
		Steps:    o.steps,
		Claims:   o.claims,
		Command:  func(engine.Settings) string { return o.Command },
	}
}

// topology returns one cluster whose nodes have the names by which the stores' Raft groups know them.
func (o RoundTrip) topology() cluster.Topology {
	t := cluster.Single(o.Size, 0)
	nodes := t.Clusters[0].Nodes
	for i := range min(len(o.Names), len(nodes)) {
		nodes[i].ID = o.Names[i]
	}
	return t
}

func (o RoundTrip) steps(*engine.Plan) []engine.Step {
	up, down := &Rolling{}, &downgrade{RoundTrip: o}
	steps := []engine.Step{
		engine.Do("copy the store to the nodes", o.fill), engine.StartUntilFormed(), engine.Converge("first start"),
		engine.StartLoad(append(o.clients(upgradeStream, upgradeBucket),
			&workload.OrderedConsumer{Target: upgradeStream, Clients: traffic.Followers})...),
		engine.MoreOps(opsBefore), engine.Mark("upgrade"),
	}
	for i := range o.Size {
		steps = append(steps, up.Restart(fmt.Sprintf("%s%d", Upgraded, i+1), true)...)
		steps = append(steps, engine.MoreOps(opsBetween))
	}
	steps = append(steps, waitfor.Evidence("upgraded"), engine.Mark("upgraded"), engine.StopLoad(),
		engine.Converge("after the upgrade"),
		engine.StartLoad(o.clients(downgradeStream, downgradeBucket)...), engine.MoreOps(opsBefore), engine.Mark("downgrade"))
	for i := range o.Size {
		steps = append(steps, engine.Do(fmt.Sprintf("downgrade the next node: %d", i+1), down.next))
	}
	return append(steps, engine.Hold("every node downgraded", MixedFor), waitfor.Evidence("downgraded"),
		engine.Mark("downgraded"), engine.StopLoad(),
		engine.StopAll(syscall.SIGTERM), engine.Do("compare the nodes' files with earlier ones", down.compare))
}

// fill gives each node its copy of the user's store.
func (o RoundTrip) fill(ctx context.Context, r *engine.Run) error {
	for i, dir := range o.Stores {
		n, ok := r.Cluster.Nodes()[i].(cluster.Fillable)
		if !ok {
			return fmt.Errorf("the backend %s cannot start with a store", r.Settings.Backend.Name())
		}
		if err := n.FillStore(ctx, dir); err != nil {
			return err
		}
	}
	return nil
}

func (o RoundTrip) clients(stream, bucket string) []workload.Workload {
	orders, kv := traffic.Orders(), traffic.KV()
	orders.Target, orders.Subjects, kv.Target = stream, []string{strings.ToLower(stream) + ".>"}, bucket
	return []workload.Workload{orders, kv}
}

// downgrade replaces node after node. It ends with the first one that does not return.
type downgrade struct {
	RoundTrip
	Rolling
	stuck bool
}

// next downgrades a node. While it is stopped, its files show what the upgrade has kept.
func (d *downgrade) next(ctx context.Context, r *engine.Run) error {
	if d.stuck {
		return nil
	}
	id, err := d.Rolling.next(ctx, r)
	if err != nil {
		return err
	}
	d.done = append(d.done, id)
	if err := r.StopNode(ctx, id, syscall.SIGTERM); err != nil {
		return err
	}
	if err := r.Node(id).(cluster.Storage).CopyStore(ctx, d.files("upgraded", id)); err != nil {
		return err
	}
	from := r.Settings.Previous[cluster.NATSServer]
	if err := r.Node(id).(cluster.Replaceable).Replace(ctx, from); err != nil {
		return err
	}
	if err := r.StartNode(ctx, id); err != nil {
		return err
	}
	return d.wait(ctx, r, id)
}

// wait measures whether the cluster converges with the downgraded node.
func (d *downgrade) wait(ctx context.Context, r *engine.Run, id cluster.NodeID) error {
	began := time.Now()
	limited, cancel := context.WithTimeout(ctx, backTimeout)
	defer cancel()
	p := observe.WaitConverged(limited, r.Cluster, observe.Want{})
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	why := p.Why
	if d.stuck = !p.OK; d.stuck {
		why = fmt.Sprintf("%s with %s: %s", id, d.From, p.Why)
	}
	r.Measure(fmt.Sprintf("%s%d", downgradedPrefix, len(d.done)), why,
		map[string]any{"returned": p.OK, "seconds": time.Since(began).Seconds()}, id)
	return nil
}

// compare looks for what the upgrade and the downgrade have lost.
func (d *downgrade) compare(ctx context.Context, r *engine.Run) error {
	if !d.readsFiles() {
		r.NotExamined("Whether the nodes' files kept their data: the configuration has encryption, or no file storage.")
		return nil
	}
	var upgraded, downgraded []string
	for _, id := range cluster.IDs(r.Cluster) {
		upgraded, downgraded = append(upgraded, d.files("upgraded", id)), append(downgraded, d.files("downgraded", id))
		storage := r.Node(id).(cluster.Storage)
		if err := storage.CopyStore(ctx, d.files("downgraded", id)); err != nil {
			return err
		}
		if !slices.Contains(d.done, id) { // the downgrade ended before it
			if err := storage.CopyStore(ctx, d.files("upgraded", id)); err != nil {
				return err
			}
		}
	}
	if d.Stores != nil {
		if err := measureLost(ctx, r, keptByUpgrade, d.Stores, upgraded); err != nil {
			return err
		}
	}
	return measureLost(ctx, r, keptByDowngrade, upgraded, downgraded, downgradeStream, "KV_"+downgradeBucket)
}

// readsFiles reports whether the nodes have files that can be compared.
func (o RoundTrip) readsFiles() bool {
	spec := cluster.Spec{Config: o.Config}
	return o.Config == nil || !spec.Encrypted() && (o.Stores != nil || !o.Config.Streams[spec.Account()].MemoryOnly)
}

func (o RoundTrip) files(when string, id cluster.NodeID) string {
	return filepath.Join(o.Scratch, when, string(id))
}

func measureLost(ctx context.Context, r *engine.Run, name string, earlier, nodes []string, except ...string) error {
	l, err := store.LostSince(ctx, earlier, nodes, except...)
	if err != nil {
		return err
	}
	r.Measure(name, l.First, map[string]any{"streams_compared": l.Compared, "streams_lost": l.Streams,
		"replicas_lost": l.Replicas, "messages_lost": l.Messages, "consumers_lost": l.Consumers})
	return nil
}

func (o RoundTrip) claims(r *engine.Run) []reports.Claim {
	cs := []reports.Claim{
		engine.Claim("upgraded", "Each node reports "+o.To+".", check.Measured{Names: []string{Upgraded}, Min: o.Size,
			Nodes: o.Size, Same: [][2]string{{"after", "wanted"}}}),
		engine.Claim("converged", "During the upgrade the cluster recovered every time: all nodes were ready, and all "+
			"replicas were current and identical.",
			check.Converged{Min: r.Count(engine.KindConverge), Buckets: -1, Nodes: o.Size}),
	}
	if o.Stores != nil && o.readsFiles() {
		cs = append(cs, kept("store-kept", "After the upgrade, the nodes' files still hold every stream, message and "+
			"consumer from your store.", keptByUpgrade))
	}
	cs = append(cs, o.served(r, "upgrade", "upgraded", upgradeStream, upgradeBucket)...)
	cs = append(cs, traffic.Followed(upgradeStream, traffic.Followers))
	back := []reports.Claim{
		engine.Claim("downgraded", fmt.Sprintf("Each node restarts with %s, and the cluster recovers.", o.From),
			check.Measured{Names: []string{downgradedPrefix}, Min: o.Size, Nodes: o.Size,
				Bounds: []check.Bound{check.Exactly("returned", 1)}}),
	}
	if o.readsFiles() {
		back = append(back, kept("downgrade-kept", "The downgrade loses no stream, message or consumer.", keptByDowngrade))
	}
	for _, c := range o.served(r, "downgrade", "downgraded", downgradeStream, downgradeBucket) {
		c.ID = "downgrade-" + c.ID
		back = append(back, c)
	}
	for _, c := range back {
		c.Information = !o.Downgradable
		cs = append(cs, c)
	}
	return append(cs, engine.EnoughTraffic(check.Preconditions{MinOps: 300, Marks: []string{"upgrade", "upgraded"},
		Drained: []string{upgradeStream, upgradeBucket}}))
}

func kept(id, text, name string) reports.Claim {
	var none []check.Bound
	for _, what := range []string{"streams", "replicas", "messages", "consumers"} {
		none = append(none, check.Exactly(what+"_lost", 0))
	}
	return engine.Claim(id, text, check.Measured{Names: []string{name}, Bounds: none})
}

// served are the claims about the test clients between two marks.
func (o RoundTrip) served(r *engine.Run, from, to, stream, bucket string) []reports.Claim {
	return []reports.Claim{
		engine.Claim("write-gap", fmt.Sprintf("Writes continue: the longest time without an acknowledged publish is below "+
			"%g s.", MaxGap.Seconds()),
			check.Availability{Window: engine.Window(from, to), Kinds: []string{string(history.Publish)},
				Targets: []string{stream}, MaxGapSeconds: MaxGap.Seconds(), MinOK: 20}),
		traffic.Intact(stream, 100), traffic.Linearizable(r, bucket, 50), traffic.Durable(bucket),
	}
}
