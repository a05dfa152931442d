package experiment

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

const (
	defaultFor  = 5 * time.Second
	baseSeconds = 60 // start, steady state before and after the faults, evidence
	faultCost   = 10 // seconds until the cluster has converged
)

// Scenario returns the experiment for package engine.
func (f *File) Scenario() engine.Scenario {
	needs := f.needs()
	disk := slices.Contains(needs, cluster.CapPowerFail) || slices.Contains(needs, cluster.CapDiskFaults)
	return engine.Scenario{
		Name: f.Name, Family: "experiment", Only: cluster.NATSServer, Seconds: f.seconds(), Needs: needs,
		Doc:  f.doc(),
		Size: f.Cluster.Size, Config: f.Settings, PowerFS: disk,
		Recovery: cmp.Or(f.Checks.Recovery, defaultRecovery),
		Steps:    f.steps, Claims: f.claims,
		Command: func(set engine.Settings) string {
			c := fmt.Sprintf("chaos run -f %s --seed %d", f.Source, set.Seed)
			if set.Env.Backend == inside.Name { // only there does the seed repeat the run, and not just the plan
				c += " --backend " + inside.Name
			}
			return c
		},
	}
}

// doc is such as "3 nodes with nats.conf: kill on leader of ORDERS, pause on random".
func (f *File) doc() string {
	s := fmt.Sprintf("%d nodes", f.Cluster.Size)
	if f.Cluster.Size == 1 {
		s = "1 node"
	}
	if f.Cluster.Config != "" {
		s += " with " + f.Cluster.Config
	}
	var what []string
	for _, x := range f.Faults {
		what = append(what, x.Fault+" on "+cmp.Or(x.Target, "random"))
	}
	if f.Random != nil {
		what = append(what, fmt.Sprintf("random faults for %v", f.Random.For))
	}
	return s + ": " + strings.Join(what, ", ")
}

func (f *File) seconds() int {
	s := baseSeconds
	for _, x := range f.Faults {
		s += (int(cmp.Or(x.For, defaultFor).Seconds()) + faultCost) * max(1, x.Repeat)
	}
	if f.Random != nil {
		s += int(f.Random.For.Seconds())
	}
	return s
}

// needs are the capabilities of all faults.
func (f *File) needs() []cluster.Capability {
	needs := []cluster.Capability{cluster.CapLifecycle}
	names := f.randomFaults()
	for _, x := range f.Faults {
		names = append(names, x.Fault)
	}
	for _, name := range names {
		d, _ := faults.Lookup(name)
		for _, c := range d.Needs() {
			if !slices.Contains(needs, c) {
				needs = append(needs, c)
			}
		}
	}
	return needs
}

func (f *File) steps(p *engine.Plan) []engine.Step {
	var all []engine.Step
	if len(f.Faults) > 0 && f.Faults[0].At != nil {
		all = f.timeline()
	} else {
		all = f.sequence().Steps("fault")
	}
	clients := f.Clients()
	all = scenarios.UnderFaults(clients, append(all, f.randomPlan(p).Steps("random")...)...)
	if app, ok := clients[0].(*application); ok {
		return app.around(all, f.Checks)
	}
	return all
}

// sequence is faults that follow one another.
func (f *File) sequence() engine.FaultSequence {
	var s engine.FaultSequence
	for _, x := range f.Faults {
		d, _ := faults.Lookup(x.Fault)
		gap, _ := time.ParseDuration(x.Then) // "converged" is none
		phase := engine.Single(x.Fault, d.New, f.target(x.Target), cmp.Or(x.For, defaultFor), gap)
		if x.Then == "" || x.Then == "converged" {
			phase = engine.ThenConverge(phase)
		}
		s = append(s, engine.Repeat(max(1, x.Repeat), phase)...)
	}
	return s
}

// timeline injects and heals each fault at its time, so that faults may overlap.
func (f *File) timeline() []engine.Step {
	type moment struct {
		at   time.Duration
		step engine.Step
	}
	var moments []moment
	for i, x := range f.Faults {
		d, _ := faults.Lookup(x.Fault)
		name := fmt.Sprintf("fault-%d-%s", i+1, x.Fault)
		moments = append(moments, moment{*x.At, engine.Inject(name, d.New, f.target(x.Target))},
			moment{*x.At + cmp.Or(x.For, defaultFor), engine.Heal(name)})
	}
	slices.SortStableFunc(moments, func(a, b moment) int { return cmp.Compare(a.at, b.at) })
	var began time.Time
	steps := []engine.Step{engine.Do("start the clock of the faults", func(context.Context, *engine.Run) error {
		began = time.Now()
		return nil
	})}
	for _, m := range moments {
		steps = append(steps, engine.Do(fmt.Sprintf("wait until %v", m.at), func(ctx context.Context, _ *engine.Run) error {
			await.Sleep(ctx, time.Until(began.Add(m.at)))
			return ctx.Err()
		}), m.step)
	}
	return steps
}

// Times of random faults: some are shorter than an election, some longer.
const (
	shortHold = 500 * time.Millisecond
	longHold  = 12 * time.Second
	longGap   = 4 * time.Second
)

func (f *File) randomFaults() []string {
	switch {
	case f.Random == nil:
		return nil
	case len(f.Random.Faults) > 0:
		return f.Random.Faults
	}
	return []string{"kill", "stop", "pause", "restart"}
}

// randomPlan draws faults on one node at a time. The cluster converges after each.
func (f *File) randomPlan(p *engine.Plan) engine.FaultSequence {
	var s engine.FaultSequence
	if f.Random == nil {
		return s
	}
	names := f.randomFaults()
	targets := []string{"random", "random", "meta leader"}
	for _, l := range f.Load {
		targets = append(targets, "leader of "+l.stream())
	}
	for spent := time.Duration(0); spent < f.Random.For; {
		d, _ := faults.Lookup(names[p.Rand.IntN(len(names))])
		hold := (shortHold + time.Duration(p.Rand.Int64N(int64(longHold-shortHold)))).Round(100 * time.Millisecond)
		gap := time.Duration(p.Rand.Int64N(int64(longGap))).Round(100 * time.Millisecond)
		target := f.target(targets[p.Rand.IntN(len(targets))])
		s = append(s, engine.ThenConverge(engine.Single(d.Name, d.New, target, hold, gap)))
		spent += hold + gap
	}
	return s
}

// target returns the selector for the words of the file.
func (f *File) target(words string) faults.Selector {
	if f.Cluster.Size == 1 {
		return faults.Nodes("n1")
	}
	for prefix, of := range map[string]func(string) faults.Selector{
		"leader of ": faults.Leader, "follower of ": faults.Follower, "replica of ": faults.ReplicaOf,
		"leader and a follower of ": faults.LeaderAndFollower,
	} {
		if stream, ok := strings.CutPrefix(words, prefix); ok {
			return of(f.Account + "/" + stream)
		}
	}
	switch words {
	case "", "random":
		return faults.Random(1)
	case "meta leader":
		return faults.MetaLeader()
	case "meta follower":
		return faults.MetaFollower()
	case "majority":
		return faults.Majority()
	case "minority":
		return faults.Minority()
	case "all":
		return faults.All()
	}
	var ids []cluster.NodeID
	for _, id := range strings.Fields(words) {
		ids = append(ids, cluster.NodeID(id))
	}
	return faults.Nodes(ids...)
}

// Kinds of test clients.
const (
	doPublish = "publish"
	doKV      = "key-value"
	doOrdered = "ordered-consumer"
	doWatch   = "watch"
	doQueue   = "work-queue"
	doAppend  = "append"
)

func loadKinds() []string { return []string{doPublish, doKV, doOrdered, doWatch, doQueue, doAppend} }

// stream is the stream behind the target.
func (l Load) stream() string {
	if l.Do == doKV || l.Do == doWatch {
		return "KV_" + l.To
	}
	return l.To
}

// Clients are the application, the user's streams and the test clients.
func (f *File) Clients() []workload.Workload {
	var ws []workload.Workload
	if f.App != nil { // it runs once all are set up
		ws = append(ws, &application{App: *f.App, dir: f.Dir})
	}
	if len(f.Objects) > 0 {
		ws = append(ws, &workload.Objects{List: f.Objects})
	}
	for _, l := range f.Load {
		ws = append(ws, f.client(l))
	}
	for _, o := range f.copies() {
		ws = append(ws, readerOf(o))
	}
	return append(ws, &workload.Described{Streams: f.streams()})
}

func (f *File) client(l Load) workload.Workload {
	switch l.Do {
	case doKV:
		return &workload.KV{Target: l.To, Clients: cmp.Or(l.Clients, traffic.KVClients), Keys: traffic.KVKeys, Rate: l.Rate}
	case doOrdered:
		return &workload.OrderedConsumer{Target: l.To, Clients: l.followers()}
	case doWatch:
		return &workload.Watcher{Target: l.To, Clients: l.followers()}
	case doQueue:
		return &workload.WorkQueue{Target: l.To, Clients: l.Clients, Rate: l.Rate}
	case doAppend:
		return &workload.Appends{Target: l.To, Clients: l.Clients, Rate: l.Rate}
	}
	subjects := []string{strings.ToLower(l.To) + ".>"}
	if o := f.object(l.To); o != nil {
		if subjects = o.Subjects; len(subjects) == 0 {
			subjects = []string{o.Stream} // nats-server's default
		}
	}
	return &workload.Streams{Target: l.To, Subjects: subjects, Publishers: l.publishers(), Repeat: l.Repeat,
		Rate: cmp.Or(l.Rate, traffic.PublishRate), PayloadBytes: cmp.Or(l.Size, traffic.PayloadBytes)}
}

func (l Load) followers() int  { return cmp.Or(l.Clients, traffic.Followers) }
func (l Load) publishers() int { return cmp.Or(l.Clients, traffic.Publishers) }

// written lists the streams that test clients write to.
func (f *File) written() []string {
	var all []string
	for _, l := range f.Load {
		if s := l.stream(); !slices.Contains(all, s) {
			all = append(all, s)
		}
	}
	return all
}

// streams lists the user's streams too.
func (f *File) streams() []string {
	all := f.written()
	for _, o := range f.Objects {
		if o.StreamConfig != nil && !slices.Contains(all, o.Stream) {
			all = append(all, o.Stream)
		}
	}
	return all
}
