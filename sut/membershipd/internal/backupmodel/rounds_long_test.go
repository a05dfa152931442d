//go:build long

package backupmodel

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	sutcluster "github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file has the tests, and sets up their rounds.

var (
	seedFlag    = flag.Uint64("seed", 0, "seed of all random choices; 0 for the test's default")
	roundsFlag  = flag.Int("rounds", len(operations)*len(faults), "number of rounds of TestCommandsUnderLoad")
	daemonFlag  = flag.String("daemon", "", "absolute path of the membershipd to test; empty to build it")
	withoutFlag = flag.String("without", "", "client behaviors to turn off, comma separated")
)

// A plan says what happens in a round.
type plan struct {
	operation operation
	fault     fault
}

// TestCommandsUnderLoad combines every operation with every fault.
func TestCommandsUnderLoad(t *testing.T) {
	var plans []plan
	for i := range *roundsFlag {
		plans = append(plans, plan{operations[i%len(operations)], faults[i/len(operations)%len(faults)]})
	}
	runRounds(t, rand.Uint64(), plans)
}

// TestCommandsUnderLoadBriefly is the version for the gate. It runs every operation, and each fault once.
func TestCommandsUnderLoadBriefly(t *testing.T) {
	backup, replace := operations[0], operations[2]
	var plans []plan
	for _, o := range operations {
		plans = append(plans, plan{o, noFault})
	}
	runRounds(t, 1, append(plans, plan{replace, killCommand}, plan{backup, killNode}))
}

// A testbed is what the rounds of a test share.
type testbed struct {
	dev                  *devCluster
	plain                cluster
	devAdmin, plainAdmin jetstream.JetStream
	runTimes             map[string]time.Duration // of each operation's latest command without a fault
}

// admin returns the test's own connection to c.
func (b *testbed) admin(c cluster) jetstream.JetStream {
	if c.isPlain() {
		return b.plainAdmin
	}
	return b.devAdmin
}

func runRounds(t *testing.T, defaultSeed uint64, plans []plan) {
	seed := cmp.Or(*seedFlag, defaultSeed)
	for name := range strings.SplitSeq(*withoutFlag, ",") {
		if name != "" && !slices.ContainsFunc(behaviors, func(b behavior) bool { return b.name == name }) {
			t.Fatalf("-without: there is no behavior %q; see the variable behaviors", name)
		}
	}
	daemon := *daemonFlag
	if daemon == "" {
		build, err := program.Resolve(t.Context(), string(sutcluster.Membershipd), program.Options{})
		must(t, err)
		daemon = build.Path
	}
	b := &testbed{plain: startPlainCluster(t), dev: startDevCluster(t, daemon), runTimes: map[string]time.Duration{}}
	b.devAdmin, b.plainAdmin = b.dev.connect(t), b.plain.connect(t)
	t.Logf("seed %d", seed)
	for i, p := range plans {
		passed := t.Run(fmt.Sprint(i+1, "-", p.operation.name, "-", p.fault), func(t *testing.T) {
			r := &round{testbed: b, plan: p, t: t, number: i + 1, dir: t.TempDir(),
				random: rand.New(rand.NewPCG(seed, uint64(i)))}
			r.earlier = slices.Concat(r.newStreams(b.dev.cluster), r.newStreams(b.plain))
			defer r.cleanUp()
			p.operation.run(r)
		})
		if !passed {
			t.Logf("to replay: go test -tags long ./sut/membershipd/internal/backupmodel -run '^%s$' -v "+
				"-seed %d -rounds %d -daemon=%s -without=%s", t.Name(), seed, i+1, *daemonFlag, *withoutFlag)
		}
		for node := range clusterSize {
			must(t, b.dev.signalNode(node, 0)) // no command may crash a node
		}
	}
}

// A round runs one operation on new streams.
type round struct {
	*testbed
	plan

	t       *testing.T
	number  int
	dir     string
	random  *rand.Rand
	earlier []string // the streams that either cluster had before the round
	streams []*stream
	stops   []func() // one for each running client
}

// createStreams creates and fills a stream of each kind. The streams have one and three replicas in turn.
func (r *round) createStreams(c cluster) {
	replicas := []int{1, 3}
	first := r.random.IntN(len(replicas))
	var filling sync.WaitGroup
	defer filling.Wait()
	for i, k := range kinds {
		s := createStream(r.t, c, k, fmt.Sprint(k, r.number), replicas[(first+i)%len(replicas)])
		r.streams = append(r.streams, s)
		filler := newClient(s, r.random.Uint64())
		filling.Go(func() { filler.fill(r.t.Context()) })
	}
}

// startClients starts a client for each stream and each behavior, apart from the named behaviors.
func (r *round) startClients(except ...string) {
	for _, s := range r.streams {
		for _, b := range behaviorsFor(s.kind) {
			if !slices.Contains(except, b.name) {
				r.stops = append(r.stops, newClient(s, r.random.Uint64()).start(r.t.Context(), b))
			}
		}
	}
	await.Sleep(r.t.Context(), warmUp)
}

// warmUp is how long the clients run before a command starts, and after it has ended.
const warmUp = 300 * time.Millisecond

func (r *round) stopClients() {
	await.Sleep(r.t.Context(), warmUp)
	var stopping sync.WaitGroup
	for _, stop := range r.stops {
		stopping.Go(stop)
	}
	stopping.Wait()
	r.stops = nil
}

// newStreams returns the names of the streams that c has gained in this round.
func (r *round) newStreams(c cluster) (names []string) {
	retry(r.t, "list the streams", func(ctx context.Context) error {
		list, err := callAPI(ctx, r.admin(c), "STREAM.NAMES", "")
		names = slices.DeleteFunc(list.Streams, func(name string) bool { return slices.Contains(r.earlier, name) })
		return err
	})
	return names
}

// cleanUp logs how much the clients have achieved, and deletes the round's streams to save resources.
func (r *round) cleanUp() {
	if r.stops != nil {
		r.stopClients()
	}
	count := map[outcome]int{}
	for _, s := range r.streams {
		for _, q := range s.history() {
			count[q.outcome]++
		}
	}
	r.t.Logf("requests: %d confirmed, %d refused, %d unknown", count[confirmed], count[refused], count[unknown])
	if count[confirmed] == 0 {
		r.t.Error("no request was confirmed, so the round has checked nothing")
	}
	for _, c := range []cluster{r.dev.cluster, r.plain} {
		for _, name := range r.newStreams(c) {
			_ = r.admin(c).DeleteStream(r.t.Context(), name) // later rounds ignore a stream that stays
		}
	}
}
