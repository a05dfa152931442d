package streams

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

const (
	bootstrapMin     = 50 * time.Millisecond  // between two looks while a stream is missing
	bootstrapMax     = 2 * time.Second        // after many failures
	bootstrapSteady  = time.Second            // while nothing is missing
	bootstrapTimeout = 5 * time.Second        // of one creation or update
	bootstrapAsk     = 700 * time.Millisecond // of one question about a stream; during an election it gets no answer
	wantInterval     = 2 * time.Second        // between two reads of the cluster-wide setting
	formWithin       = 10 * time.Second       // until all nodes that start together are members

	// SubjectReplicaTarget announces a new number of replicas to the other nodes, in account
	// CONTROL. It is only a hint: they also read the setting.
	SubjectReplicaTarget = "unibus.internal.replicas"
)

// ReplicaTarget is the number of replicas that every bucket should have, if there are enough nodes:
// the larger of the flag and the cluster-wide setting. It never shrinks.
type ReplicaTarget struct {
	n atomic.Int64
}

// NewReplicaTarget returns a target that starts with that number.
func NewReplicaTarget(replicas int) *ReplicaTarget {
	w := &ReplicaTarget{}
	w.Raise(replicas)
	if mutant.Planted == mutant.BucketsAtR1 {
		w.n.Store(1)
	}
	return w
}

// Get returns the present target.
func (w *ReplicaTarget) Get() int { return int(w.n.Load()) }

// For returns what a cluster of that size can have of it: an odd number, because a replica more
// than that only adds one more that can fail.
func (w *ReplicaTarget) For(nodes int) int { return max(1, min(w.Get(), (nodes-1)|1)) }

// Raise returns whether n is larger than the target was.
func (w *ReplicaTarget) Raise(n int) bool {
	for {
		old := w.n.Load()
		if int64(n) <= old {
			return false
		}
		if w.n.CompareAndSwap(old, int64(n)) {
			return true
		}
	}
}

// Bootstrap creates the control plane's streams and adds replicas to them. It runs for ever and
// retries whatever fails:
//
//	local facts -> all streams exist with enough replicas -> look again later
//	            -> otherwise, on the meta leader only:
//	                 the stream's leader says "not found" -> create it
//	                 too few replicas                     -> update the number of replicas only
//	                 anything else                        -> unknown: retry
//
// It removes replicas only if there are fewer nodes. It never creates a stream that it merely cannot
// see. When a cluster forms, its leader at first counts only the members that have answered. So for a
// while Bootstrap waits for as many members as it was given, to create streams with all their replicas.
type Bootstrap struct {
	js     Client
	log    *slog.Logger
	facts  func() (health.Facts, bool) // the latest facts, or false
	want   *ReplicaTarget
	kicks  chan struct{}
	onWant func()

	members   int // to wait for
	begun     time.Time
	addMember func(peer string) error
}

// NewBootstrap returns a Bootstrap for a cluster that should have that many members. It calls onWant
// when the target grows, and addMember with the Raft ID of a node that the meta group lacks.
func NewBootstrap(js Client, log *slog.Logger, facts func() (health.Facts, bool), members int, want *ReplicaTarget,
	onWant func(), addMember func(peer string) error) *Bootstrap {
	return &Bootstrap{js: js, log: log, facts: facts, want: want, kicks: make(chan struct{}, 1), onWant: onWant,
		members: members, begun: time.Now(), addMember: addMember}
}

// Kick looks at the streams now.
func (b *Bootstrap) Kick() {
	select {
	case b.kicks <- struct{}{}:
	default:
	}
}

// Run creates streams and adds replicas until ctx ends.
func (b *Bootstrap) Run(ctx context.Context) {
	failures := 0
	for ctx.Err() == nil {
		var wait time.Duration
		todo, err := b.step(ctx)
		if mutant.Planted == mutant.BootstrapGivesUp && (todo || err != nil) {
			return
		}
		switch {
		case err != nil:
			failures++
			wait = backoff(failures)
			b.log.Debug("bootstrap: retry", "error", err, "in", wait)
		case todo:
			failures, wait = 0, bootstrapMin
		default:
			failures, wait = 0, tick.Next(bootstrapSteady)
		}
		b.pause(ctx, wait)
	}
}

// backoff doubles from bootstrapMin to bootstrapMax, with a quarter of jitter.
func backoff(failures int) time.Duration {
	d := min(bootstrapMin<<min(failures-1, 10), bootstrapMax)
	return d - d/8 + rand.N(d/4+1)
}

func (b *Bootstrap) pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-b.kicks:
	case <-t.C:
	}
}

// step looks once. todo is true while a stream is missing, whichever node has to create it.
func (b *Bootstrap) step(ctx context.Context) (todo bool, err error) {
	f, ok := b.facts()
	if !ok || f.ClusterSize < b.members && time.Since(b.begun) < formWithin {
		return true, nil
	}
	needy := b.missing(f)
	if len(needy) == 0 {
		return false, nil
	}
	if !LeadsMeta(f) {
		return true, nil
	}
	if node := leftOut(f); node != "" && workaround.FromContext(ctx).CountIfOn(workaround.MemberRefused) {
		b.log.Info("adding a node to the new cluster", "peer", node)
		return true, b.addMember(store.PeerID(node))
	}
	ctx, cancel := context.WithTimeout(ctx, bootstrapTimeout)
	defer cancel()
	errs := make([]error, len(needy))
	var wg sync.WaitGroup
	for i, a := range needy {
		wg.Go(func() { errs[i] = b.ensure(ctx, a, f) })
	}
	wg.Wait()
	return true, errors.Join(errs...)
}

// leftOut returns a running node that is no member of a cluster without buckets, or "". If the first
// meta leader crashes while it adds a node, nats-server 2.15 refuses that node for five minutes.
func leftOut(f health.Facts) string {
	if slices.ContainsFunc(f.Buckets, func(b health.BucketFacts) bool { return b.Replicas > 0 }) {
		return "" // an administrator may have removed the node
	}
	for _, p := range f.Peers {
		_, byName := f.Meta.MemberAge[p.Name]
		_, byID := f.Meta.MemberAge[store.PeerID(p.Name)]
		if p.Running() && !byName && !byID {
			return p.Name
		}
	}
	return ""
}

// LeadsMeta reports whether this node may create streams: it leads the meta group, has applied all
// of its log, and hears from a quorum.
func LeadsMeta(f health.Facts) bool {
	if !f.Started || !f.JetStream || !f.Meta.IsLeader || !f.Meta.Current || f.Meta.Size != f.ClusterSize {
		return false
	}
	return health.Judge(f).Quorum.Have >= f.ClusterSize/2+1
}

// missing returns the streams that do not exist, or have another number of replicas than they should,
// as far as this node sees.
func (b *Bootstrap) missing(f health.Facts) []Stream {
	replicas := map[string]int{}
	for _, s := range f.Buckets {
		replicas[s.Name] = s.Replicas
	}
	var out []Stream
	for _, a := range All() {
		have := replicas[a.Label]
		if have < f.WantReplicas || have > f.ClusterSize || mutant.Planted == mutant.BootstrapRecreates {
			out = append(out, a)
		}
	}
	return out
}

func (b *Bootstrap) ensure(ctx context.Context, a Stream, f health.Facts) error {
	want := f.WantReplicas
	info, err := b.info(ctx, a.Name)
	if mutant.Planted == mutant.BootstrapRecreates && err != nil && !HasCode(err, codeStreamNotFound) {
		err = errors.Join(b.js.Call(ctx, "$JS.API.STREAM.DELETE."+a.Name, struct{}{}, &struct{}{}),
			&APIError{ErrCode: codeStreamNotFound})
	}
	if HasCode(err, codeStreamNotFound) {
		if err := b.js.CreateStream(ctx, a.Config(want)); err != nil {
			return err
		}
		b.log.Info("created", "stream", a.Name, "replicas", want)
		return nil
	}
	if have := info.Config.Replicas; err != nil || have >= want && have <= f.ClusterSize {
		return err
	}
	cfg := info.Config // change nothing else
	cfg.Replicas = want
	if err := b.js.updateStream(ctx, cfg); err != nil {
		return err
	}
	b.log.Info("changed the number of replicas", "stream", a.Name, "from", info.Config.Replicas, "to", want)
	return nil
}

func (b *Bootstrap) info(ctx context.Context, stream string) (jetstream.StreamInfo, error) {
	patience := bootstrapAsk
	if mutant.Planted == mutant.BootstrapRecreates {
		patience = bootstrapMin
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return b.js.StreamInfo(ctx, stream)
}

// FollowSetting raises the target when the cluster-wide setting does.
func (b *Bootstrap) FollowSetting(ctx context.Context, nc *nats.Conn) error {
	sub, err := nc.Subscribe(SubjectReplicaTarget, func(m *nats.Msg) { b.Raise(string(m.Data)) })
	if err != nil {
		return err
	}
	defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	ticks := tick.Every(ctx, wantInterval)
	for {
		b.readSetting(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-ticks:
		}
	}
}

func (b *Bootstrap) readSetting(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, wantInterval)
	defer cancel()
	m, err := b.js.Last(ctx, BucketStream(BucketSettings), KeySubject(BucketSettings, control.SettingReplicas))
	if err != nil || m.Seq == 0 {
		return // unset or unreadable: keep the target, which only grows
	}
	b.Raise(string(m.Data))
}

// Raise raises the target to the number in text, as stored in the cluster-wide setting.
func (b *Bootstrap) Raise(text string) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		b.log.Warn("ignore the setting: not a possible number of replicas", "name", control.SettingReplicas,
			"value", text)
		return
	}
	if b.want.Raise(n) {
		b.log.Info("more replicas wanted", "replicas", n)
		b.onWant()
		b.Kick()
	}
}
