package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// HealthTruth demands that no node reports ready while clients cannot write. An outage is a time
// without any acked write that is longer than the grace. A 200 after the grace is wrong if clients
// tried to write after that answer and nothing succeeded until the end of the outage. They must
// have made at least three attempts, one of them to each target that was written in the window:
// each stream elects its own leader, and one stream without a leader is no outage of the node.
//
// A leader may be deposed before it has served any client. Clients then see two outages as one. So the
// grace begins anew when a node becomes ready. [HealthCheck] judges the times without any quorum.
//
// Clients that all sit on nodes that answer 503 show nothing about a majority that is ready.
//
// Nor may a node report ready while it lets nobody log in, see [lockouts].
type HealthTruth struct {
	Window       Window   `json:"window"`
	Targets      []string `json:"targets,omitempty"`       // of the writes; empty means all
	GraceSeconds float64  `json:"grace_seconds,omitempty"` // 0 means 5
	// fewer ready samples in the window are Inconclusive; 0 means 1
	MinSamples int `json:"min_samples,omitempty" sparse:"true"`
	MinLogins  int `json:"min_logins,omitempty"` // fewer are Inconclusive, too; 0 means none
}

const (
	outageWrites = 3 // attempts that show an outage
	// idleTries is the time without attempts that ends an outage. Clients wait at most a second
	// between attempts.
	idleTries = int64(time.Second)
)

// outage is a time without an acked write, with the invocations of its failed writes: ascending, by
// target.
type outage struct {
	Span
	tried       map[string][]int64
	becameReady map[string][]int64 // by node
	lastTry     map[string]int64   // by the node of the client
}

// Name implements Checker.
func (HealthTruth) Name() string { return "health-truth" }

func (c HealthTruth) judge(h *history.History) (judgement, error) {
	w, err := c.Window.Span(h)
	if err != nil {
		return judgement{}, err
	}
	outages, tried := c.outages(h, w)
	if tried == 0 {
		return judgement{}, inconclusive(CodeNoOps, "No write was attempted in the window.")
	}
	wrong := newViolation(CodeReadyUnwritten, promiseHealth,
		"{time|times} a node reported ready while no client could write")
	locked := newViolation(CodeReadyNoLogin, promiseHealth,
		"{time|times} a node reported ready while no client could log in")
	lockouts, logins := c.lockouts(h, w)
	total, during := 0, 0
	for _, x := range h.Health {
		if x.Probe != "ready" || !w.Has(x.At) {
			continue
		}
		total++
		if l := lockoutAt(lockouts[x.Node], x); l != nil && is200(x) {
			locked.add(atTime(x.At), "%s answered 200, and refused or ignored every login for %.3f s", x.Node,
				seconds(l.length()))
		}
		o := c.outageAt(outages, x)
		if o == nil {
			continue
		}
		during++
		if is200(x) && !o.bypassed(h, x) {
			wrong.add(atTime(x.At), "%s answered 200 %.3f s into an outage of %.3f s; %d {write|writes} {was|were} tried "+
				"after that answer",
				x.Node, seconds(x.At-o.From), seconds(o.length()), o.triedAfter(x.At+x.Took))
		}
	}
	var longest int64
	for _, o := range outages {
		longest = max(longest, o.length())
	}
	return judgement{
		figures: []Figure{count("samples", total), secs("longest_outage_s", longest), count("outages", len(outages)),
			count("samples_in_outage", during), count("writes", tried), count("logins", logins)},
		violations: []*violation{wrong, locked},
		whyInconclusive: cmp.Or(
			tooFew(CodeTooFewSamples, total, max(c.MinSamples, 1), "samples of the ready endpoint are in the window"),
			tooFew(CodeTooFewSamples, logins, c.MinLogins, "clients logged in for a moment in the window")),
		passReason: text.Sprintf("None of %d {sample|samples} in %s reported ready while no client could write (%d "+
			"{sample|samples} in all).",
			during, text.Count(len(outages), "{outage|outages}"), total),
	}, nil
}

// outages lists the times longer than the grace in which clients kept trying to write and no write
// was acked, and counts all attempts. An outage ends when clients stop trying for longer than
// idleTries. Its targets are those with an acked write in the window, or all that were tried if
// there is none.
func (c HealthTruth) outages(h *history.History, w Span) ([]outage, int) {
	f := newFilter(nil, c.Targets)
	var acks []int64
	var failed []*history.Op
	tried, targets := 0, map[string]bool{}
	for op := range operations(h, "") {
		if !f.has(op) {
			continue
		}
		if w.Has(op.Invoke) {
			tried++
		}
		if op.Outcome == history.OK && w.Has(op.Complete) {
			acks = append(acks, op.Complete)
			targets[op.Target] = true
		} else if op.Outcome != history.OK && op.Complete != 0 && w.Has(op.Invoke) && w.Has(op.Complete) {
			failed = append(failed, op)
		}
	}
	slices.Sort(acks)
	// since returns from when on a failed attempt shows an outage: its invocation, or the last ack
	// before it failed.
	since := func(op *history.Op) int64 {
		i, _ := slices.BinarySearch(acks, op.Complete)
		if i == 0 {
			return op.Invoke
		}
		return max(op.Invoke, acks[i-1])
	}
	slices.SortFunc(failed, func(a, b *history.Op) int { return cmp.Compare(since(a), since(b)) })
	var out []outage
	for _, op := range failed {
		from := since(op)
		next, _ := slices.BinarySearch(acks, from+1) // the first ack after that came after the attempt ended
		if n := len(out); n == 0 || from > out[n-1].To+idleTries || next > 0 && acks[next-1] > out[n-1].From {
			out = append(out, outage{Span: Span{from, from}, tried: map[string][]int64{}, lastTry: map[string]int64{}})
			for target := range targets {
				out[n].tried[target] = nil
			}
		}
		o := &out[len(out)-1]
		o.To = max(o.To, op.Complete)
		if next < len(acks) && acks[next] <= o.To+idleTries {
			o.To = acks[next] // served again
		}
		if op.Invoke >= o.From && (len(acks) == 0 || targets[op.Target]) {
			o.tried[op.Target] = append(o.tried[op.Target], op.Invoke)
			o.lastTry[op.Node] = max(o.lastTry[op.Node], op.Invoke)
		}
	}
	out = slices.DeleteFunc(out, func(o outage) bool { return o.length() <= c.grace() })
	for i := range out {
		for _, t := range out[i].tried {
			slices.Sort(t)
		}
		out[i].becameReady = becameReady(h, out[i].Span)
	}
	return out, tried
}

func (c HealthTruth) grace() int64 {
	return nanos(cmp.Or(c.GraceSeconds, seconds(semantics.ReadyGrace)))
}

// outageAt returns the outage in which x must not report ready, or nil.
func (c HealthTruth) outageAt(outages []outage, x history.Health) *outage {
	inGrace := func(from int64) bool { return x.At >= from && x.At <= from+c.grace() }
	i := slices.IndexFunc(outages, func(o outage) bool {
		return o.Has(x.At) && !inGrace(o.From) && !slices.ContainsFunc(o.becameReady[x.Node], inGrace) &&
			x.At+x.Took < o.To && o.triedAfter(x.At+x.Took) >= outageWrites
	})
	if i < 0 {
		return nil
	}
	return &outages[i]
}

// bypassed reports whether a majority was ready at x, while all later attempts went to nodes that
// answered 503.
func (o outage) bypassed(h *history.History, x history.Health) bool {
	codes := map[string]int{}
	for _, y := range h.Health {
		if y.Probe == "ready" && y.At <= x.At {
			codes[y.Node] = y.Code
		}
	}
	for node, at := range o.lastTry {
		if at >= x.At+x.Took && codes[node] != http.StatusServiceUnavailable {
			return false
		}
	}
	ready := 0
	for _, code := range codes {
		if code == http.StatusOK {
			ready++
		}
	}
	return ready > len(codes)/2
}

// becameReady returns when the answer of each node changed to 200.
func becameReady(h *history.History, s Span) map[string][]int64 {
	changes, unready := map[string][]int64{}, map[string]bool{}
	for _, x := range h.Health {
		if x.Probe != "ready" || !s.Has(x.At) {
			continue
		}
		if unready[x.Node] && is200(x) {
			changes[x.Node] = append(changes[x.Node], x.At)
		}
		unready[x.Node] = !is200(x)
	}
	return changes
}

// triedAfter counts the failed writes from t on. It is 0 if one of the targets was not tried.
func (o outage) triedAfter(t int64) int {
	n := 0
	for _, tried := range o.tried {
		i, _ := slices.BinarySearch(tried, t)
		if i == len(tried) {
			return 0
		}
		n += len(tried) - i
	}
	return n
}

func (c HealthTruth) corruptions() []Corruption {
	return []Corruption{
		{"health-200-in-outage", Fail, CodeReadyUnwritten, "a sample in an outage in which clients tried to write",
			c.readyInOutage},
		{"outage-while-ready", Fail, CodeReadyUnwritten, "a 200 with enough writes around it", c.outageWhileReady},
		{"lockout-while-ready", Fail, CodeReadyNoLogin, "a node that is ready, with enough logins", c.lockoutWhileReady},
	}
}

// readyInOutage makes a node report ready throughout an outage.
func (c HealthTruth) readyInOutage(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	outages, _ := c.outages(h, w)
	i := pick(rng, h.Health, func(x *history.Health) bool {
		return x.Probe == "ready" && w.Has(x.At) && c.outageAt(outages, *x) != nil
	})
	if i < 0 {
		return ""
	}
	node, o := h.Health[i].Node, c.outageAt(outages, h.Health[i])
	changeAll(&h.Health, func(x *history.Health) bool { return x.Probe == "ready" && x.Node == node && o.Has(x.At) },
		func(x *history.Health) { x.Code = 200 })
	shows := func(x history.Health) bool {
		return x.Probe == "ready" && x.Node == node && c.outageAt(outages, x) == o && !o.bypassed(h, x)
	}
	if !slices.ContainsFunc(h.Health, shows) {
		return ""
	}
	return fmt.Sprintf("made %s answer 200 in the outage that began at %d ns", node, o.From)
}

// outageWhileReady makes all writes around a 200 fail, for three times the grace.
func (c HealthTruth) outageWhileReady(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	f, ops := newFilter(nil, c.Targets), h.Ops
	for range 16 { // clients were writing around most samples, so a few attempts suffice
		i := pick(rng, h.Health, func(x *history.Health) bool { return x.Probe == "ready" && w.Has(x.At) && is200(*x) })
		if i < 0 {
			break
		}
		x := h.Health[i]
		gap := Span{x.At - c.grace()*3/2, x.At + c.grace()*3/2}
		h.Ops = ops
		changeAll(&h.Ops, func(op *history.Op) bool { return f.has(op) && acked(op, "") && gap.Has(op.Complete) },
			failCertainly)
		outages, _ := c.outages(h, w)
		if o := c.outageAt(outages, x); o != nil && !o.bypassed(h, x) {
			return fmt.Sprintf("made the writes around a 200 of %s fail, at %d ns", x.Node, x.At)
		}
	}
	return ""
}
