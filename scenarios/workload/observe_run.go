package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/inventory"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/sut/await"
)

const (
	observeEvery = 500 * time.Millisecond
	// watchedLife is the longest max_age or TTL whose end the observers wait for.
	watchedLife = time.Minute
	// probeToken fills the wildcards of a subject, and names the stream that a probe expects.
	probeToken = "chaos-probe"
)

// expiry is a message with a TTL.
type expiry struct {
	seq uint64
	at  int64 // in the record
}

// watch takes inventories, looks up the messages that are next to go, and probes the subjects after each change of
// the stream. It sends no probe while other clients may subscribe to them.
func (o *observer) watch(ctx context.Context) {
	var deaf []string
	rng := o.c.RandFor("lookups of " + o.Target)
	for known := 0; !o.DescribeOnly && await.Sleep(ctx, observeEvery); {
		changes := o.follow()
		trims := len(o.expiring) > 0 || o.expiresSoon() ||
			max(o.config.MaxMsgs, o.config.MaxBytes, o.config.MaxMsgsPerSubject) > 0 && !o.Use.Shared
		copies := len(o.Use.Origins) > 0
		if changes == known && !o.mayHideLoss() && !copies && len(deaf) == 0 {
			continue
		}
		if err := o.connect(ctx); err != nil {
			continue
		}
		o.takeInventory(ctx)
		if changes != known {
			info, err := o.info(ctx)
			if err != nil {
				continue
			}
			if o.config, known = info.Config, changes; !o.Use.Shared {
				deaf = probed(o.config)
			}
		}
		deaf = o.probe(ctx, deaf)
		if n := len(o.expiring); n > 0 {
			o.lookup(ctx, o.expiring[rng.IntN(n)].seq)
		}
		if trims {
			o.lookup(ctx, 1)
		}
		if copies && trims && o.restarted {
			o.lookIntoGap(ctx, rng)
		}
		if copies {
			o.readLast(ctx)
		}
	}
}

// mayHideLoss reports whether a message may leave the stream before the end. Of any other stream, the read-back
// shows each loss.
func (o *observer) mayHideLoss() bool {
	c := o.config
	limited := max(c.MaxMsgs, c.MaxBytes, c.MaxMsgsPerSubject, int64(c.MaxAge)) > 0
	consumed := c.Retention != jetstream.LimitsPolicy
	return limited || consumed || c.AllowMsgTTL || c.AllowRollup || o.Operated || o.Use.Shared
}

// takeInventory takes one if it is due.
func (o *observer) takeInventory(ctx context.Context) {
	if !o.DescribeOnly && time.Since(o.counted) >= inventory.Every {
		o.counted = time.Now()
		inventory.Take(ctx, o.c.JS, o.c.env.Recorder, o.Use.Name, o.Target)
	}
}

// expiresSoon reports whether the first messages reach max_age within a minute, or have done so.
func (o *observer) expiresSoon() bool {
	return o.config.MaxAge > 0 && o.config.MaxAge <= time.Duration(o.c.env.Recorder.Now())+watchedLife
}

// lookIntoGap reads the messages around one of the gaps of a copy. No ack tells its sequences, so only these show
// what is missing there.
func (o *observer) lookIntoGap(ctx context.Context, rng *rand.Rand) {
	asking, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	s, err := o.c.JS.Stream(asking, o.Use.Name)
	if err != nil || s.CachedInfo().State.NumDeleted == 0 || s.CachedInfo().State.NumDeleted > inventory.MaxDeleted {
		return
	}
	info, err := s.Info(asking, jetstream.WithDeletedDetails(true))
	if err != nil || len(info.State.Deleted) == 0 {
		return
	}
	deleted := info.State.Deleted
	i := rng.IntN(len(deleted))
	for i > 0 && deleted[i-1] == deleted[i]-1 {
		i--
	}
	if before, err := o.c.get(asking, o.Use.Name, msgGet{Seq: deleted[i] - 1}); err == nil {
		o.read(ctx, &history.Op{Kind: history.Lookup, Target: o.Target, Prev: deleted[i],
			After: o.c.valueOf(before.header(), before.Data)}, msgGet{Seq: deleted[i], Next: ">"})
	}
}

// readLast records the last message of a copy. It shows how far the copy had got at that time.
func (o *observer) readLast(ctx context.Context) {
	o.read(ctx, &history.Op{Kind: history.Get, Target: o.Target, Key: ">"}, msgGet{LastBy: ">"})
}

// follow reads what is new in the record. It returns how often operator actions changed the stream.
func (o *observer) follow() (changes int) {
	o.c.env.Recorder.Last(func(h *history.History) {
		for _, op := range h.Ops[o.seenOps:] {
			if op.Target == o.Target && op.Outcome == history.OK && op.TTL > 0 && op.TTL <= int64(watchedLife) {
				o.expiring = append(o.expiring, expiry{op.Seq, op.Complete + op.TTL})
			}
		}
		o.seenOps = len(h.Ops)
		o.restarted = o.restarted || slices.ContainsFunc(history.Faults(h), func(f history.FaultRun) bool {
			return f.Traits.Has(history.FaultEndsProcess)
		})
		for _, c := range history.Changes(h) {
			if c.Stream == o.Use.Name && c.Consumer == "" {
				changes++
			}
		}
	})
	return changes
}

// lookup records the first message from a sequence on, and returns its sequence; 0 for none.
func (o *observer) lookup(ctx context.Context, from uint64) (seq uint64, answered bool) {
	op := history.Op{Kind: history.Lookup, Target: o.Target, Prev: from}
	outcome := o.read(ctx, &op, msgGet{Seq: from, Next: ">"})
	return op.Seq, outcome == history.OK
}

// read records an operation with the message that the stream's leader returns, if any.
func (o *observer) read(ctx context.Context, op *history.Op, req msgGet) history.Outcome {
	return o.c.Do(ctx, op, opTimeout, func(ctx context.Context) error {
		m, err := o.c.get(ctx, o.Use.Name, req)
		if errors.Is(err, errNone) {
			return nil
		} else if err == nil {
			op.Seq, op.Value = m.Seq, o.c.valueOf(m.header(), m.Data)
		}
		return err
	})
}

// awaitExpiry goes on with lookups until the last short-lived message is gone, or overdue.
func (o *observer) awaitExpiry(ctx context.Context) error {
	info, err := o.info(ctx)
	if err != nil || o.DescribeOnly {
		return err
	}
	o.follow()
	now := o.c.env.Recorder.Now()
	last := expiry{info.State.LastSeq, now + int64(info.Config.MaxAge)}
	switch ttl := o.expiring; {
	case info.Config.MaxAge > 0 && info.Config.MaxAge <= watchedLife:
	case len(ttl) > 0:
		last = slices.MaxFunc(ttl, func(a, b expiry) int { return int(a.at/1e6 - b.at/1e6) })
	default:
		return nil
	}
	for overdue := max(now, last.at) + int64(check.ExpiryGrace+2*observeEvery); o.c.env.Recorder.Now() < overdue; {
		o.lookup(ctx, 1)
		if seq, answered := o.lookup(ctx, last.seq); answered && seq != last.seq || !await.Sleep(ctx, observeEvery) {
			break
		}
	}
	return nil
}

// probed returns a subject for each one of the stream's.
func probed(cfg jetstream.StreamConfig) (subjects []string) {
	for _, s := range cfg.Subjects {
		if !cfg.NoAck {
			subjects = append(subjects, subject.Fill(s, probeToken))
		}
	}
	return subjects
}

// probeAll probes the subjects until all have answered, or until it is clear that some do not.
func (o *observer) probeAll(ctx context.Context) error {
	info, err := o.info(ctx)
	if err != nil || o.DescribeOnly {
		return err
	}
	deaf := o.probe(ctx, probed(info.Config))
	for end := time.Now().Add(2 * check.ProbePatience); len(deaf) > 0 && time.Now().Before(end); {
		if !await.Sleep(ctx, observeEvery) {
			return ctx.Err()
		}
		deaf = o.probe(ctx, deaf)
	}
	return nil
}

// probe publishes an empty message to each subject, and returns those on which the stream did not
// answer. The message expects another stream, so the stream refuses it.
func (o *observer) probe(ctx context.Context, subjects []string) []string {
	return slices.DeleteFunc(subjects, func(s string) bool {
		op := history.Op{Kind: history.Probe, Target: o.Target, Key: s}
		return o.c.Do(ctx, &op, opTimeout, func(ctx context.Context) error { return o.refusal(ctx, s) }) == history.OK
	})
}

func (o *observer) refusal(ctx context.Context, to string) error {
	o.c.mayBeDenied(to)
	m, err := o.c.nc.RequestMsgWithContext(ctx,
		&nats.Msg{Subject: to, Header: nats.Header{jetstream.ExpectedStreamHeader: {probeToken}}})
	if denied := o.c.nc.LastError(); err != nil && errors.Is(denied, nats.ErrPermissionViolation) {
		return denied
	} else if err != nil {
		return err
	}
	var ack struct {
		Stream string `json:"stream"`
	}
	if json.Unmarshal(m.Data, &ack) != nil || ack.Stream != o.Use.Name {
		return fmt.Errorf("the answer is not from %s", o.Use.Name)
	}
	return nil
}
