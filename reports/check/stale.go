package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// StaleReads judges reads of a bucket that may be answered by any replica. Such a read may be older
// than the client's own writes, so that is only reported. But it must return a value that was
// written to the key, and MaxAgeSeconds bounds how old it may be.
type StaleReads struct {
	Target string `json:"target"`           // the bucket, as in Op.Target
	Kind   string `json:"kind,omitempty"`   // "direct" or "get"; "" means "direct"
	Forbid bool   `json:"forbid,omitempty"` // clients must read their own writes
	// MaxAgeSeconds is how long before a read its value may have been replaced; 0 means any time.
	MaxAgeSeconds float64 `json:"max_age_seconds,omitempty"`
}

// clientKey is one client's view of one key.
type clientKey struct{ client, key string }

// progress is the highest acked revision over time.
type progress struct {
	done    []int64 // ascending
	highest []uint64
}

func (p *progress) add(op *history.Op) {
	highest := op.Seq
	if n := len(p.highest); n > 0 {
		highest = max(highest, p.highest[n-1])
	}
	p.done, p.highest = append(p.done, op.Complete), append(p.highest, highest)
}

// before is the highest revision that had been acked before time t.
func (p *progress) before(t int64) uint64 {
	if p == nil {
		return 0
	}
	i, _ := slices.BinarySearch(p.done, t)
	if i == 0 {
		return 0
	}
	return p.highest[i-1]
}

// Name implements Checker.
func (StaleReads) Name() string { return "stale-reads" }

func (c StaleReads) kind() history.Kind { return cmp.Or(history.Kind(c.Kind), history.Direct) }

func (c StaleReads) judge(h *history.History) (judgement, error) {
	kind := c.kind()
	if kind != history.Direct && kind != history.Get {
		return judgement{}, inconclusive(CodeBadParams, "There is no read of kind %q.", c.Kind)
	}
	never, old, _ := c.wrongReads(h)
	own := c.progress(h, func(op *history.Op) clientKey { return clientKey{op.Client, op.Key} })
	stale := newViolation(CodeStaleRead, promiseKV,
		"%s {read|reads} {was|were} older than the client's own acked write", kind)
	reads := 0
	var worst uint64
	for op := range operations(h, c.Target, kind) {
		if op.Outcome != history.OK {
			continue
		}
		reads++
		rev := own[clientKey{op.Client, op.Key}].before(op.Invoke)
		if rev == 0 {
			continue
		}
		stale.total++
		if op.Seq < rev {
			worst = max(worst, rev-op.Seq)
			stale.add(atOps(op), "client %s read key %q at revision %d after its own write of revision %d was acked",
				op.Client, op.Key, op.Seq, rev)
		}
	}
	j := judgement{
		figures: []Figure{count(string(kind)+"_reads", reads), count("stale", stale.count),
			{Name: "stale_share", Value: round(100 * float64(stale.count) / float64(max(stale.total, 1))), Unit: "%"},
			count("comparable", stale.total), {Name: "worst_revisions_behind", Value: float64(worst)}},
		violations: []*violation{never, old},
		whyInconclusive: tooFew(CodeTooFewOps, stale.total, 1,
			"%s reads of %s followed an acked write of the same client to the same key", kind, c.Target),
		passReason:    stale.sentence(),
		passWitnesses: stale.witnesses,
	}
	if c.Forbid {
		j.violations = append(j.violations, stale)
	}
	if kind == history.Direct {
		j.passReason += " NATS documents that any replica may answer a direct get."
	}
	return j, nil
}

// wrongReads finds reads of a value that no client wrote to the key, and of one that had been
// replaced for too long. stale counts all reads of a value that had been replaced.
func (c StaleReads) wrongReads(h *history.History) (never, old *violation, stale int) {
	never = newViolation(CodeNeverSent, promiseLog, "{read|reads} of %s returned a value that no client wrote to that key",
		c.Target)
	old = newViolation(CodeStaleRead, promiseKV,
		"{read|reads} of %s returned a value that had been replaced for more than %g s", c.Target, c.MaxAgeSeconds)
	written := map[[2]string]bool{}
	for op := range operations(h, c.Target, writes...) {
		written[[2]string{op.Key, op.Value}] = written[[2]string{op.Key, op.Value}] || op.Outcome != history.Failed
	}
	all := c.progress(h, func(op *history.Op) clientKey { return clientKey{key: op.Key} })
	for op := range operations(h, c.Target, c.kind()) {
		if op.Outcome != history.OK {
			continue
		}
		if op.Seq != 0 && !written[[2]string{op.Key, op.Value}] {
			never.add(atOps(op), "client %s read %q from key %q at revision %d, which no client wrote there", op.Client,
				op.Value, op.Key, op.Seq)
		}
		old.total++
		acked := all[clientKey{key: op.Key}]
		if op.Seq < acked.before(op.Invoke) {
			stale++
		}
		if rev := acked.before(op.Invoke - nanos(c.MaxAgeSeconds)); c.MaxAgeSeconds > 0 && op.Seq < rev {
			old.add(atOps(op), "client %s read key %q at revision %d more than %g s after revision %d was acked", op.Client,
				op.Key, op.Seq, c.MaxAgeSeconds, rev)
		}
	}
	return never, old, stale
}

// progress indexes the acked writes. The record is in the order of completion.
func (c StaleReads) progress(h *history.History, by func(op *history.Op) clientKey) map[clientKey]*progress {
	all := map[clientKey]*progress{}
	for op := range operations(h, c.Target, writes...) {
		if op.Outcome != history.OK {
			continue
		}
		if all[by(op)] == nil {
			all[by(op)] = &progress{}
		}
		all[by(op)].add(op)
	}
	return all
}

func (c StaleReads) corruptions() []Corruption {
	all := []Corruption{{"read-garbage", Fail, CodeNeverSent, "a read that found a key", c.readGarbage}}
	if c.Forbid || c.MaxAgeSeconds > 0 {
		all = append(all, Corruption{"age-read", Fail, CodeStaleRead, "a read of a key that its client had written",
			c.ageRead})
	}
	return all
}

func (c StaleReads) readGarbage(h *history.History, rng *rand.Rand) string {
	return change(rng, &h.Ops, func(op *history.Op) bool { return acked(op, c.Target, c.kind()) && op.Seq != 0 },
		func(op *history.Op) string {
			op.Value = neverSent
			return fmt.Sprintf("changed the value that read %d returned", op.ID)
		})
}

// ageRead makes a read find nothing, although the client had written the key long before.
func (c StaleReads) ageRead(h *history.History, rng *rand.Rand) string {
	own := c.progress(h, func(op *history.Op) clientKey { return clientKey{op.Client, op.Key} })
	return change(rng, &h.Ops, func(op *history.Op) bool {
		return acked(op, c.Target, c.kind()) &&
			own[clientKey{op.Client, op.Key}].before(op.Invoke-nanos(c.MaxAgeSeconds)) > 0
	}, func(op *history.Op) string {
		op.Seq, op.Value = 0, ""
		return fmt.Sprintf("made read %d find nothing", op.ID)
	})
}
