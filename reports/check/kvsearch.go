package check

import (
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/linear"
)

// searched is the result of searching all keys.
type searched struct {
	bad                                 *violation
	timeout                             string // the first key that took too long
	settled, leftOut, floating, longest int
}

func (b *bucket) search(budget int64) searched {
	s := searched{bad: newViolation(CodeNotLinear, promiseKV,
		"{key|keys} had operations that are not linearizable")}
	s.bad.total = len(b.keys)
	deadline := time.Now().Add(time.Duration(budget))
	for _, key := range sortedKeys(b.keys) {
		k := b.keys[key]
		steps := k.settle(&s)
		s.longest = max(s.longest, len(steps))
		switch out, why, ops := linear.Search(steps, time.Until(deadline)); out {
		case linear.Impossible:
			s.bad.add(atOps(ops...), "key %q: %s", key, why)
		case linear.TimedOut:
			if s.timeout == "" {
				s.timeout = key
			}
		}
	}
	return s
}

// settle makes the steps of one key; see KVLinearizable for the rules.
func (k *register) settle(s *searched) []linear.Step {
	var steps []linear.Step
	known := map[uint64]bool{0: true}
	times := map[string]int{}
	for _, op := range k.writes {
		steps = append(steps, linear.Step{Op: op, Rev: op.Seq, Call: op.Invoke, Return: op.Complete})
		known[op.Seq] = true
		times[op.Value]++
	}
	for _, op := range k.unknown {
		times[op.Value]++
	}
	var floating []linear.Step
	for _, op := range k.unknown {
		st := linear.Step{Op: op, Call: op.Invoke, Return: linear.Never, Optional: true}
		if rev, at, ok := settledBy(k.seen[op.Value]); ok && times[op.Value] == 1 {
			st.Rev, st.Optional = rev, false
			if at >= op.Invoke {
				st.Return = at
			}
			known[rev] = true
			s.settled++
			steps = append(steps, st)
			continue
		}
		floating = append(floating, st)
	}
	explained := true
	for _, op := range k.reads {
		steps = append(steps, linear.Step{Op: op, Rev: op.Seq, Call: op.Invoke, Return: op.Complete})
		explained = explained && known[op.Seq]
	}
	for _, st := range steps {
		explained = explained && (st.Op.Kind != history.Update || known[st.Op.Prev])
	}
	if explained {
		s.leftOut += len(floating)
		return steps
	}
	s.floating += len(floating)
	return append(steps, floating...)
}

// settledBy returns the revision that all sightings agree on, and the earliest time by which it had
// taken effect, or linear.Never.
func settledBy(seen []sighting) (rev uint64, at int64, ok bool) {
	at = linear.Never
	for _, s := range seen {
		if rev != 0 && s.rev != rev {
			return 0, 0, false
		}
		rev = s.rev
		if s.at != 0 {
			at = min(at, s.at)
		}
	}
	return rev, at, rev != 0
}
