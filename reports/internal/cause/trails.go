package cause

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file follows one message through the recorded NATS traffic of the user's application, so that a report can show
// what happened to it. The message's trail is its publishes, deliveries and acks. A message is recognized by the unique
// value of a test client's request that it carries, or by the key of one of the user's rules, such as an order number.
//
// Each function scans all the traffic, so they are too slow to call for every message that a checker cites.

// records returns the traffic that wanted accepts, sorted by time.
func (t *timeline) records(wanted func(*history.Traffic) bool) (all []*history.Traffic) {
	for _, x := range t.history.Traffic {
		if wanted(x) {
			all = append(all, x)
		}
	}
	slices.SortStableFunc(all, byRecordTime)
	return all
}

func byRecordTime(a, b *history.Traffic) int { return cmp.Compare(a.At, b.At) }

// trailOf returns the trail of the messages that carry the given request value or rule key.
func (t *timeline) trailOf(message string) []*history.Traffic {
	if message == "" {
		return nil
	}
	return t.trail(func(x *history.Traffic) bool {
		return slices.Contains(x.Values, message) ||
			slices.ContainsFunc(x.Keys, func(k history.Key) bool { return k.Value == message })
	})
}

// trail returns the publishes and deliveries that wanted accepts, followed by the acks for their
// sequences.
func (t *timeline) trail(wanted func(*history.Traffic) bool) []*history.Traffic {
	all := t.records(func(x *history.Traffic) bool {
		return (x.Kind == history.AppPublish || x.Kind == history.AppDeliver) && wanted(x)
	})
	type place struct {
		stream string
		seq    uint64
	}
	places := map[place]bool{}
	for _, x := range all {
		places[place{x.Stream, x.Seq}] = true
	}
	acks := t.records(func(x *history.Traffic) bool { return x.Kind == history.AppAck && places[place{x.Stream, x.Seq}] })
	return append(all, acks...)
}

// earlierCopies returns the trail of the earlier messages with the same content as delivery, if its
// consumer had delivered that content exactly once before. Otherwise it returns nil, because content
// that recurs more often does not identify a message.
func (t *timeline) earlierCopies(delivery *history.Traffic) []*history.Traffic {
	if delivery == nil {
		return nil
	}
	trail := t.trail(func(x *history.Traffic) bool {
		return x.At < delivery.At && x.Subject == delivery.Subject && x.Digest == delivery.Digest
	})
	earlier := 0
	for _, x := range trail {
		if x.Kind == history.AppDeliver && x.Consumer == delivery.Consumer {
			earlier++
		}
	}
	if earlier != 1 {
		return nil
	}
	return trail
}

// expectedPublishers returns the application instances that should have published the request with this value. It
// infers them from all requests of the same test client: an instance counts if a request's value first appears in one
// of its publishes. overtakenAt is the first such publish of a request that was made after this one had been answered,
// or the constant never.
func (t *timeline) expectedPublishers(value string) (names []string, overtakenAt int64) {
	ops := t.history.Ops
	// A Call is a test client's request to the application.
	i := slices.IndexFunc(ops, func(op history.Op) bool { return op.Kind == history.Call && op.Value == value })
	if value == "" || i < 0 {
		return nil, never
	}
	answeredAt := ops[i].Complete
	unseen := map[string]int64{} // when each of the client's requests was made, by value, until a record shows it
	for _, op := range ops {
		if op.Kind == history.Call && op.Client == ops[i].Client {
			unseen[op.Value] = op.Invoke
		}
	}
	overtakenAt = never
	for _, x := range t.trail(func(x *history.Traffic) bool { return len(x.Values) > 0 }) {
		for _, v := range x.Values {
			madeAt, isFirstRecord := unseen[v]
			delete(unseen, v) // only the first record with a value shows who sent it
			if !isFirstRecord || x.Kind != history.AppPublish {
				continue
			}
			if !slices.Contains(names, x.Instance) {
				names = append(names, x.Instance)
			}
			if madeAt > answeredAt {
				overtakenAt = min(overtakenAt, x.At)
			}
		}
	}
	return names, overtakenAt
}
