package check

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/planted"
)

// ObjectTest says whether a loss in one stream, bucket or consumer would have shown.
type ObjectTest struct {
	Object string // "ORDERS", or "ORDERS/billing"
	Claim  int    // the index of the claim that objected; -1 for none
	Code   string // of that objection
	// Judged is also set if the object has a claim, and no message left that must be there.
	Judged bool
	Note   string
}

// TestObjects takes one acknowledged message or delivery out of each stream, bucket and consumer that had
// traffic, and judges h again by claims that it has passed.
func TestObjects(claims []Spec, h *history.History) (all []ObjectTest) {
	h = lastReadBacks(h)
	for _, o := range planted.Objects(h) {
		// The rules of membershipd are judged by their effects.
		if !slices.Contains([]string{TargetUsers, TargetRoles, TargetRooms, TargetMembers}, o.Name) {
			all = append(all, testObject(o, claims, h))
		}
	}
	return all
}

func testObject(o planted.Object, claims []Spec, h *history.History) ObjectTest {
	t := ObjectTest{Object: o.Name, Claim: -1, Note: "no claim is about its messages"}
	judges := map[int]Checker{}
	for i, s := range claims {
		if c, err := s.checker(); err == nil && findsLossIn(c, o) {
			judges[i] = c
		}
	}
	if len(judges) == 0 {
		return t
	}
	t.Note = "no client saw one of its messages while that had to be there"
	for _, loss := range o.Losses {
		damaged := *h
		loss.Plant(&damaged)
		for _, i := range slices.Sorted(maps.Keys(judges)) {
			if r := examine(judges[i], &damaged).result(); r.Verdict == Fail {
				return ObjectTest{o.Name, i, r.Code, true, loss.Note}
			}
		}
		t.Note = "no claim objected when the self-test " + loss.Note
	}
	if o.Emptied {
		t.Judged, t.Note = true, o.Name+" has no message left that must be there"
	}
	return t
}

// findsLossIn reports whether a checker looks for lost messages or deliveries of an object.
func findsLossIn(c Checker, o planted.Object) bool {
	is := func(target string) bool { return slices.Contains(o.Targets, target) }
	switch c := c.(type) {
	case Trimmed:
		inner, err := c.Check.checker()
		return err == nil && findsLossIn(inner, o)
	case Recreation:
		return strings.HasPrefix(o.Targets[0], c.Target) // its target is the prefix of its streams
	case Schedules:
		return is(c.Target) || slices.ContainsFunc(c.Copies, is)
	case StreamAccounting, Appends, WorkQueue, StreamCopy, CatchUp, Retention, KVDurable, KVLinearizable, KeyRemoval,
		Consumers, ConsumerDelivery, Followed:
		return is(reflect.ValueOf(c).FieldByName("Target").String())
	}
	return false
}
