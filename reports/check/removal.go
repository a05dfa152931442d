package check

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// KeyRemoval judges keys that are created once, read, and then deleted, purged or left to expire. A
// key is there until its client removes it or its time is over, and never comes back. Reads must be
// answered by the bucket's leader. Keys whose creation was not acked are not judged.
type KeyRemoval struct {
	Target string `json:"target"` // the bucket, as in Op.Target
	// keys with this prefix expire after TTLSeconds; "" means that none does
	Expiring   string  `json:"expiring,omitempty"`
	TTLSeconds float64 `json:"ttl_seconds,omitempty"`
	// how late a key may expire; 0 means 10 s, an election
	GraceSeconds float64 `json:"grace_seconds,omitempty"`
	// fewer removed keys that were read afterwards, of each kind, are Inconclusive; 0 means 1
	MinEach int `json:"min_each,omitempty" sparse:"true"`
}

const notYetExpired = math.MaxInt64

// removableKey is the record of one key.
type removableKey struct {
	created *history.Op
	removal *history.Op // the first delete or purge; nil for none
	gone    int64       // when it was certainly removed; notYetExpired for never
	absent  bool        // a read found nothing after its removal was asked for, or its time over
	judged  bool        // it was read after it was removed
}

// removals is the evidence about one bucket.
type removals struct {
	KeyRemoval

	keys                              map[string]*removableKey
	missing, early, back, late, wrong *violation
	reads                             int
}

// Name implements Checker.
func (KeyRemoval) Name() string { return "key-removal" }

func (c KeyRemoval) judge(h *history.History) (judgement, error) {
	rb, err := drained(h, c.Target)
	if err != nil {
		return judgement{}, err
	}
	k := c.removals(h)
	last := map[string]history.Item{}
	for _, it := range rb.items {
		last[it.Key] = it
	}
	removed, expired := 0, 0
	for _, key := range sortedKeys(k.keys) {
		it := last[key]
		if it.Del {
			it.Value = ""
		}
		k.read(key, it.Value, &history.Op{Invoke: rb.drain.At, Complete: rb.drain.At})
		switch {
		case !k.keys[key].judged && !k.keys[key].absent:
		case c.expires(key):
			expired++
		default:
			removed++
		}
	}
	j := judgement{
		figures: []Figure{count("removed", removed), count("expired", expired), count("keys", len(k.keys)),
			count("reads", k.reads)},
		violations: []*violation{k.back, k.early, k.missing, k.wrong, k.late},
		whyInconclusive: tooFew(CodeTooFewKeys, removed, max(c.MinEach, 1), "keys of %s were removed and read again",
			c.Target),
		passReason: text.Sprintf("%d {key|keys} of %s {was|were} removed and %d expired. None came back, and none was "+
			"missing before.",
			removed, c.Target, expired),
	}
	if c.Expiring != "" && j.whyInconclusive == nil {
		j.whyInconclusive = tooFew(CodeTooFewKeys, expired, max(c.MinEach, 1), "keys of %s expired and were read again",
			c.Target)
	}
	return j, nil
}

// removals enters all operations. One client has each key, and does one operation after the other.
func (c KeyRemoval) removals(h *history.History) *removals {
	k := &removals{
		KeyRemoval: c, keys: map[string]*removableKey{},
		missing: newViolation(CodeAckedMissing, promiseAck,
			"{read|reads} of %s did not find a key that no client had removed", c.Target),
		early: newViolation(CodeExpiredEarly, promiseTTL, "{read|reads} of %s did not find a key that was younger than %g s",
			c.Target, c.TTLSeconds),
		back: newViolation(CodeCameBack, promiseRemoved, "{read|reads} of %s found a key that had been removed", c.Target),
		late: newViolation(CodeLate, promiseTTL,
			"{read|reads} of %s found a key that should have expired long before", c.Target),
		wrong: newViolation(CodeWrongValue, promiseLog, "{read|reads} of %s found another value than was written",
			c.Target),
	}
	for op := range operations(h, c.Target) {
		m := k.keys[op.Key]
		switch {
		case op.Kind == history.Create && op.Outcome == history.OK:
			m = &removableKey{created: op, gone: notYetExpired}
			if c.expires(op.Key) {
				m.gone = op.Complete + nanos(c.TTLSeconds) + c.grace()
			}
			k.keys[op.Key] = m
		case m == nil:
		case op.Kind == history.Delete && op.Outcome != history.Failed:
			if m.removal == nil {
				m.removal = op
			}
			if op.Outcome == history.OK {
				m.gone = min(m.gone, op.Complete)
			}
		case op.Kind == history.Get && op.Outcome == history.OK:
			k.reads++
			k.read(op.Key, op.Value, op)
		}
	}
	return k
}

func (c KeyRemoval) grace() int64 {
	if c.GraceSeconds > 0 {
		return nanos(c.GraceSeconds)
	}
	return semantics.KeyExpiry
}

func (c KeyRemoval) expires(key string) bool {
	return c.Expiring != "" && strings.HasPrefix(key, c.Expiring)
}

// read judges what a read found, or the bucket held at the end; "" is nothing.
func (k *removals) read(key, value string, op *history.Op) {
	m := k.keys[key]
	age := seconds(op.Complete - m.created.Invoke)
	gone := op.Invoke > m.gone
	m.judged = m.judged || gone
	at := atOps(m.created, op)
	switch {
	case value != "" && value != m.created.Value:
		k.wrong.add(at, "key %q held %q, and was created with %q", key, value, m.created.Value)
	case value != "" && m.removal != nil && (gone || m.absent):
		k.back.add(at, "key %q was there %.3f s after its removal was asked for", key,
			seconds(op.Complete-m.removal.Invoke))
	case value != "" && m.absent:
		k.back.add(at, "key %q was there again, %.3f s old, after it had expired", key, age)
	case value != "" && gone:
		k.late.add(at, "key %q was still there when it was %.3f s old", key, age)
	case value != "":
	case m.removal != nil:
		m.absent = true
	case !k.expires(key):
		k.missing.add(at, "key %q was not there, %.3f s old, and no client had removed it", key, age)
	case age < k.TTLSeconds-seconds(semantics.ClockSlack):
		k.early.add(at, "key %q had expired when it was %.3f s old", key, age)
	default:
		m.absent = true
	}
}

func (c KeyRemoval) corruptions() []Corruption {
	all := []Corruption{
		{"restore-key", Fail, CodeCameBack, "a read of a removed key", c.changeRead(true,
			func(m *removableKey, op *history.Op) bool { return m.removal != nil && op.Invoke > m.gone })},
		{"lose-key", Fail, CodeAckedMissing, "a read of a key before its removal", c.changeRead(false,
			func(m *removableKey, op *history.Op) bool {
				return !c.expires(op.Key) && (m.removal == nil || op.Complete < m.removal.Invoke)
			})},
	}
	if c.Expiring != "" {
		all = append(all, Corruption{"expire-early", Fail, CodeExpiredEarly, "a read of a key before it expires",
			c.changeRead(false, func(m *removableKey, op *history.Op) bool {
				return c.expires(op.Key) && seconds(op.Complete-m.created.Invoke) < c.TTLSeconds-seconds(semantics.ClockSlack)
			})})
	}
	return all
}

// changeRead makes one read that fits find its key, or nothing.
func (c KeyRemoval) changeRead(found bool, fits func(m *removableKey, op *history.Op) bool) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		keys := c.removals(h).keys
		return change(rng, &h.Ops, func(op *history.Op) bool {
			return acked(op, c.Target, history.Get) && keys[op.Key] != nil && fits(keys[op.Key], op)
		}, func(op *history.Op) string {
			op.Value, op.Seq = "", 0
			if found {
				op.Value, op.Seq = keys[op.Key].created.Value, 1
			}
			return fmt.Sprintf("changed what read %d of key %q found", op.ID, op.Key)
		})
	}
}
