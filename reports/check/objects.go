package check

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/planted"
)

// This file tests the claims of a run, which are its checkers with their parameters. A run can pass simply because
// no claim looks at some stream. So package planted proposes losses for each object (a stream, bucket or consumer),
// each of which removes one message or delivery from the history, and some claim must then fail.

// An ObjectTest reports whether the claims would have detected a loss in one stream, bucket or
// consumer.
type ObjectTest struct {
	Object string // "ORDERS", or "ORDERS/billing"
	Claim  int    // index of the claim that detected the loss, or -1
	Code   string // that claim's failure code
	// Judged is set if the loss was detected. It is also set if a claim covers the object but the
	// object has no required message left to lose.
	Judged bool
	Note   string
}

// TestObjects looks for objects that the claims leave unchecked. For each stream, bucket and
// consumer that had traffic, it removes one acked message or delivery from a copy of h and reruns
// the claims. The claims must have passed on h.
func TestObjects(claims []Spec, h *history.History) (all []ObjectTest) {
	h = lastReadBacks(h)
	for _, o := range planted.Objects(h) {
		// membershipd's own buckets are checked through the effects of the access rules in them.
		if !slices.Contains([]string{TargetUsers, TargetRoles, TargetRooms, TargetMembers}, o.Name) {
			all = append(all, testObject(o, claims, h))
		}
	}
	return all
}

// testObject injects each of the object's candidate losses in turn, until a claim detects one.
func testObject(o planted.Object, claims []Spec, h *history.History) ObjectTest {
	t := ObjectTest{Object: o.Name, Claim: -1, Note: "no claim is about its messages"}
	relevant := map[int]Checker{}
	for i, s := range claims {
		if c, err := s.checker(); err == nil && findsLossIn(c, o) {
			relevant[i] = c
		}
	}
	if len(relevant) == 0 {
		return t
	}
	t.Note = "no client saw one of its messages while that had to be there"
	for _, loss := range o.Losses {
		damaged := *h
		loss.Plant(&damaged)
		for _, i := range slices.Sorted(maps.Keys(relevant)) {
			if r := examine(relevant[i], &damaged).result(); r.Verdict == Fail {
				return ObjectTest{Object: o.Name, Claim: i, Code: r.Code, Judged: true, Note: loss.Note}
			}
		}
		t.Note = "no claim objected when the self-test " + loss.Note
	}
	if o.Emptied {
		t.Judged = true
		t.Note = o.Name + " has no message left that must be there"
	}
	return t
}

// findsLossIn reports whether c checks o for lost messages or deliveries.
func findsLossIn(c Checker, o planted.Object) bool {
	isTarget := func(target string) bool { return slices.Contains(o.Targets, target) }
	switch c := c.(type) {
	case Trimmed:
		inner, err := c.Check.checker()
		return err == nil && findsLossIn(inner, o)
	case Recreation:
		return strings.HasPrefix(o.Targets[0], c.Target) // its target is the prefix of its streams
	case Schedules:
		return isTarget(c.Target) || slices.ContainsFunc(c.Copies, isTarget)
	case StreamAccounting, Appends, WorkQueue, StreamCopy, CatchUp, Retention, KVDurable, KVLinearizable, KeyRemoval,
		Consumers, ConsumerDelivery, Followed:
		return isTarget(reflect.ValueOf(c).FieldByName("Target").String())
	}
	return false
}
