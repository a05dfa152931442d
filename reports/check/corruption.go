package check

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// Corruption is a self-test of a checker: it damages a copy of a history that the checker passed.
// The checker must then give Verdict and Code. One that still passes has not been shown to detect
// anything in this run.
type Corruption struct {
	Name    string
	Verdict Verdict // Fail, or Inconclusive where the history stops making sense
	Code    string
	Needs   string // what a history must have to be corrupted in this way: "an acked message"
	Apply   corruptFunc
}

// corruptFunc damages h and describes the change, or returns "" if h has nothing to damage in this
// way. The slices of h are still the original's: clone one before changing its elements.
type corruptFunc func(h *history.History, rng *rand.Rand) string

// completeBeforeInvoke suits every checker, see [Judge]. One operation that contradicts itself is
// enough, so the others are left out: a copy of them for each claim would take long.
var completeBeforeInvoke = Corruption{"complete-before-invoke", Inconclusive, CodeBadClock, "an acked operation",
	func(h *history.History, rng *rand.Rand) string {
		i := pick(rng, h.Ops, func(op *history.Op) bool { return op.Outcome == history.OK && op.Invoke > 1 })
		if i < 0 {
			return ""
		}
		op := h.Ops[i]
		op.Complete = op.Invoke - 1
		h.Ops = []history.Op{op}
		return fmt.Sprintf("moved the ack of operation %d before its invocation", op.ID)
	}}

// SelfTest is the result of one corruption.
type SelfTest struct {
	Corruption Corruption
	Applied    bool // false: this history has nothing to corrupt in that way; Note says what is missing
	Result     Result
	Detected   bool // the checker gave the expected verdict and code
	Note       string
}

// RunSelfTests gives corrupted copies of h to a checker that passed on h. The seed picks what is
// corrupted, so that a proof can be judged again with the same result.
func RunSelfTests(s Spec, h *history.History, seed uint64) []SelfTest {
	c, err := s.checker()
	if err != nil {
		return nil // Run has reported it
	}
	if outer, ok := c.(Trimmed); ok {
		stream, err := ledgerOf(h, outer.Stream)
		if err != nil {
			return nil
		}
		if c, h, err = outer.view(stream); err != nil {
			return nil
		}
	}
	h = lastReadBacks(h)
	var out []SelfTest
	for _, k := range append(c.corruptions(), completeBeforeInvoke) {
		pick := fnv.New64a()
		_, _ = fmt.Fprintf(pick, "%s %s %s", s.Checker, Of(c).Params, k.Name) // a hash takes every write
		t := SelfTest{Corruption: k}
		corrupted := *h
		t.Note = k.Apply(&corrupted, rand.New(rand.NewPCG(seed, pick.Sum64())))
		if t.Note == "" {
			t.Note = "this history lacks " + k.Needs
		} else {
			t.Applied, t.Result = true, examine(c, &corrupted).result()
			t.Detected = t.Result.Verdict == k.Verdict && t.Result.Code == k.Code
		}
		out = append(out, t)
	}
	return out
}

// lastReadBacks is h with only the last read-back of each target. Checkers judge that one, so they
// would rightly pass a corruption of an earlier one.
func lastReadBacks(h *history.History) *history.History {
	var drains []history.Drain
	last := map[string]int{}    // index in h.Drains, by target
	earlier := map[string]int{} // items, by target
	for i, d := range h.Drains {
		last[d.Target] = i
	}
	for i, d := range h.Drains {
		if i == last[d.Target] {
			drains = append(drains, d)
		} else {
			earlier[d.Target] += d.Items
		}
	}
	if len(earlier) == 0 {
		return h
	}
	short := *h
	short.Drains, short.Items = drains, make([]history.Item, 0, len(h.Items))
	for _, it := range h.Items {
		if earlier[it.Target] > 0 {
			earlier[it.Target]--
		} else {
			short.Items = append(short.Items, it)
		}
	}
	return &short
}

// pick returns the index of a random element that fits, or -1.
func pick[T any](rng *rand.Rand, s []T, fits func(x *T) bool) int {
	var is []int
	for i := range s {
		if fits(&s[i]) {
			is = append(is, i)
		}
	}
	if len(is) == 0 {
		return -1
	}
	return is[rng.IntN(len(is))]
}

// among returns a test for being one of some elements.
func among[T any](some []*T) func(x *T) bool {
	set := make(map[*T]bool, len(some))
	for _, x := range some {
		set[x] = true
	}
	return func(x *T) bool { return set[x] }
}

// change corrupts a random element that fits, in a copy of *s. It returns what f says, or "" if no
// element fits.
func change[T any](rng *rand.Rand, s *[]T, fits func(x *T) bool, f func(x *T) string) string {
	i := pick(rng, *s, fits)
	if i < 0 {
		return ""
	}
	*s = slices.Clone(*s)
	return f(&(*s)[i])
}

// changeAll changes every element that fits, in a copy of *s, and counts them.
func changeAll[T any](s *[]T, fits func(x *T) bool, f func(x *T)) int {
	*s = slices.Clone(*s)
	n := 0
	for i := range *s {
		if x := &(*s)[i]; fits(x) {
			f(x)
			n++
		}
	}
	return n
}

// without is a copy of s without the elements that fit.
func without[T any](s []T, fits func(x T) bool) []T { return slices.DeleteFunc(slices.Clone(s), fits) }

// neverSent is a value that no workload sends.
const neverSent = "(never sent)"

// addOp adds an operation with an id of its own.
func addOp(h *history.History, op history.Op) {
	op.ID = 1
	for i := range h.Ops {
		op.ID = max(op.ID, h.Ops[i].ID+1)
	}
	h.Ops = append(slices.Clone(h.Ops), op)
}

// timeOut turns an ack into a timeout.
func timeOut(op *history.Op) { op.Outcome, op.Seq, op.Err = history.Unknown, 0, "timeout" }

// changeDrain copies the drains and changes the last one of target.
func changeDrain(h *history.History, target string, f func(d *history.Drain)) {
	h.Drains = slices.Clone(h.Drains)
	for i := len(h.Drains) - 1; i >= 0; i-- {
		if h.Drains[i].Target == target {
			f(&h.Drains[i])
			return
		}
	}
}

// removeItem removes a random item that fits, and returns it. ok is false if none fits.
func removeItem(h *history.History, rng *rand.Rand, fits func(it *history.Item) bool) (it history.Item, ok bool) {
	i := pick(rng, h.Items, fits)
	if i < 0 {
		return history.Item{}, false
	}
	it = h.Items[i]
	h.Items = slices.Delete(slices.Clone(h.Items), i, i+1)
	changeDrain(h, it.Target, func(d *history.Drain) { d.Items-- })
	return it, true
}

// appendItem adds an item after the last one of target.
func appendItem(h *history.History, target string, it history.Item) history.Item {
	at := 0
	for i := range h.Items {
		if h.Items[i].Target == target {
			at = i + 1
			it.Seq = max(it.Seq, h.Items[i].Seq+1)
		}
	}
	it.Target = target
	it.Seq = max(it.Seq, 1)
	h.Items = slices.Insert(slices.Clone(h.Items), at, it)
	changeDrain(h, target, func(d *history.Drain) {
		d.Items++
		d.Last = max(d.Last, it.Seq)
	})
	return it
}

// insertNeverSent is a corruption: it stores a message that no client sent.
func insertNeverSent(target string) corruptFunc {
	return func(h *history.History, _ *rand.Rand) string {
		it := appendItem(h, target, history.Item{Key: neverSent, Value: neverSent})
		return fmt.Sprintf("stored a message at sequence %d that no client sent", it.Seq)
	}
}

// redeliver is a corruption: it repeats a delivery that fits, in answer to a pull that was made
// after its ack was confirmed.
func redeliver(h *history.History, rng *rand.Rand, fits func(d *history.Delivery) bool) string {
	i := pick(rng, h.Deliveries, func(d *history.Delivery) bool {
		return d.Ack == history.OK && d.Acked > 0 && d.Said != saidNak && fits(d)
	})
	if i < 0 {
		return ""
	}
	d := h.Deliveries[i]
	d.Asked, d.At, d.Count = d.Acked+1, d.Acked+2, d.Count+1
	d.Ack, d.Acked = history.Unknown, 0
	h.Deliveries = append(slices.Clone(h.Deliveries), d)
	return fmt.Sprintf("delivered sequence %d again after its confirmed ack", d.Seq)
}

// A deliveryFilter returns a predicate for the deliveries of h that a self-test may corrupt.
type deliveryFilter func(h *history.History) func(d *history.Delivery) bool

func dropOneDelivery(fits deliveryFilter) corruptFunc   { return copies(fits, 0, nil) }
func repeatOneDelivery(fits deliveryFilter) corruptFunc { return copies(fits, 2, nil) }

func editOneDelivery(fits deliveryFilter, edit func(d *history.Delivery)) corruptFunc {
	return copies(fits, 1, edit)
}

// copies is a corruption: it replaces a delivery that fits with n copies, which edit changes unless it
// is nil.
func copies(fits deliveryFilter, n int, edit func(d *history.Delivery)) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		i := pick(rng, h.Deliveries, fits(h))
		if i < 0 {
			return ""
		}
		d := h.Deliveries[i]
		note := fmt.Sprintf("delivered %q to %s %d times", d.Value, d.Client, n)
		if edit != nil {
			edit(&d)
			note = fmt.Sprintf("changed the delivery of %q to %s", h.Deliveries[i].Value, d.Client)
		}
		h.Deliveries = slices.Concat(h.Deliveries[:i], slices.Repeat([]history.Delivery{d}, n), h.Deliveries[i+1:])
		return note
	}
}

// failCertainly makes an operation fail as if the server had refused it.
func failCertainly(op *history.Op) {
	op.Outcome, op.Err, op.Seq, op.Dup = history.Failed, "unavailable", 0, false
	op.Complete = max(op.Complete, op.Invoke+1)
}

// withoutDeliveries are the deliveries without those of one target to one client.
func withoutDeliveries(h *history.History, client, target string) []history.Delivery {
	return without(h.Deliveries, func(d history.Delivery) bool { return d.Client == client && d.Target == target })
}

// withoutConns are the connections without those of one client.
func withoutConns(h *history.History, client string) []history.Conn {
	return without(h.Conns, func(x history.Conn) bool { return x.Client == client })
}
