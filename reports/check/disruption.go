package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// This file implements the checker Disruption, which tells from a run's history how much the clients noticed of a
// period such as a rolling restart. A violation collects the occurrences of one kind of failure, and a figure is a
// named number in the result.
//
// A slow test machine could cause the same symptoms. So an occurrence records with withDelays when the client was
// waiting. If stalls of the machine explain every occurrence, the result is inconclusive instead of a failure
// (stalled.go). A wait that exceeded a limit is an overrunDelay, and a wait that never succeeded is an
// abandonedWaitDelay.

// promiseUndisturbed is the guarantee that a report quotes when too many calls fail.
const promiseUndisturbed = "The scenario's own limit: no more calls of clients fail than the claim allows."

// Disruption measures how a window of the run affected the clients: failed calls, disconnects and
// the longest wait of any client. Every client must succeed at least once during Settled. The other
// limits are optional.
//
// A call is an operation or the ack of a pulled message. For a client that performs operations, a
// wait lasts from the start of an operation until it succeeds or, if it fails, until the client's
// next success. For any other client, a wait is the time between two deliveries, which is
// meaningful only with steady traffic.
type Disruption struct {
	Window  Window   `json:"window"`
	Clients []string `json:"clients,omitempty"` // client name prefixes; empty means all
	// Settled is the part of the window in which the disruption should be over, so each client must have a success.
	Settled   Window `json:"settled"`
	None      bool   `json:"none,omitempty"`       // no call may fail, and no connection may end
	MaxFailed int    `json:"max_failed,omitempty"` // maximum number of failed calls; 0 means no limit

	MaxWaitSeconds float64 `json:"max_wait_seconds,omitempty"` // 0 means no limit
	// OrderOf names a stream whose publish order is checked. The figure out_of_order counts the acked
	// publishes that were stored after a later publish of the same client. They fail the check only if
	// None is set.
	OrderOf string `json:"order_of,omitempty"`
	// Apart holds further groups of clients, each checked with its own windows and limits. A group's
	// figures are prefixed with its key and "_".
	Apart map[string]Disruption `json:"apart,omitempty"`
}

// Name implements Checker.
func (Disruption) Name() string { return "disruption" }

func (c Disruption) judge(h *history.History) (judgement, error) {
	j, err := c.judgeClients(h)
	if err != nil {
		return judgement{}, err
	}
	for _, name := range sortedKeys(c.Apart) {
		part, err := c.Apart[name].judge(h)
		if err != nil {
			j.whyInconclusive = cmp.Or(j.whyInconclusive, err)
			continue
		}
		for _, f := range part.figures {
			f.Name = name + "_" + f.Name
			j.figures = append(j.figures, f)
		}
		for _, v := range part.violations {
			v.what += " (" + name + ")"
		}
		j.violations = append(j.violations, part.violations...)
		j.whyInconclusive = cmp.Or(j.whyInconclusive, part.whyInconclusive)
		j.passReason += " Group " + name + ": " + part.passReason
	}
	return j, nil
}

// judgeClients checks c.Clients, ignoring the groups in c.Apart.
func (c Disruption) judgeClients(h *history.History) (judgement, error) {
	window, err := c.Window.Span(h)
	if err != nil {
		return judgement{}, err
	}
	settled, err := c.Settled.Span(h)
	if err != nil {
		return judgement{}, err
	}
	stranded := newViolation(CodeStranded, promiseMoved, "{client|clients} {was|were} not served again")
	clients := ClientGaps{Clients: c.Clients}.Activity(h, window)
	var longest Span
	var slowest string
	for _, activity := range clients {
		if wait := longestWait(h, activity, window); wait.length() > longest.length() {
			longest, slowest = wait, activity.Client
		}
		if !slices.ContainsFunc(activity.successes, settled.Has) {
			stranded.add(atTime(settled.From).withDelays(abandonedWaitDelay(settled)), "%s had no success in %.3f s",
				activity.Client, seconds(settled.length()))
		}
	}
	failed, byError := c.failedCalls(h, window)
	totalCalls := failed.total
	ended := c.disconnects(h, window)
	j := judgement{
		figures: append([]Figure{count("failed_calls", failed.count), count("disconnects", ended.count),
			secs("longest_wait_s", longest.length()), count("calls", totalCalls), count("clients", len(clients)),
			secs("window_s", window.length())}, byError...),
		violations:      []*violation{stranded},
		whyInconclusive: tooFew(CodeTooFewOps, totalCalls, 1, "calls were made in the window"),
		passReason: fmt.Sprintf("%d of %s failed, and %s ended. Of %s, %s waited longest: %.3f s.", failed.count,
			text.Count(totalCalls, "{call|calls}"), text.Count(ended.count, "{connection|connections}"),
			text.Count(len(clients), "{client|clients}"), slowest, seconds(longest.length())),
		passWitnesses: failed.witnesses,
	}
	// A violation fails the claim only if it is listed in j.violations. Otherwise it just supplies figures.
	if c.None {
		j.violations = append(j.violations, ended, failed)
	} else if c.MaxFailed > 0 && failed.count > c.MaxFailed {
		j.violations = append(j.violations, failed)
	}
	if c.MaxWaitSeconds > 0 {
		j.violations = append(j.violations, c.longWaits(h, clients, window))
	}
	if c.OrderOf != "" {
		reordered := c.overtaken(h, window)
		c.addOrder(&j, reordered)
	}
	return j, nil
}

func (c Disruption) longWaits(h *history.History, clients []*ClientActivity, w Span) *violation {
	long := newViolation(CodeGapTooLong, promiseMoved, "{client|clients} waited longer than %g s", c.MaxWaitSeconds)
	for _, a := range clients {
		if wait := longestWait(h, a, w); wait.length() > nanos(c.MaxWaitSeconds) {
			long.add(atTime(wait.From).withDelays(overrunDelay(wait, c.MaxWaitSeconds)), "%s waited %.3f s", a.Client,
				seconds(wait.length()))
		}
	}
	return long
}

// longestWait returns the client's longest wait in w, as defined at [Disruption]. For a client
// without operations, that is its longest gap between deliveries.
func longestWait(h *history.History, a *ClientActivity, w Span) (longest Span) {
	for op := range operations(h, "") {
		if op.Client != a.Client || !w.Has(op.Invoke) {
			continue
		}
		wait := Span{op.Invoke, op.Complete} // Complete is 0 if there was no answer
		if op.Outcome != history.OK {
			// The wait lasts until the next success. Without one, it lasts at least to the end of the window.
			wait.To = max(w.To, op.Complete)
			if next, _ := slices.BinarySearch(a.successes, cmp.Or(op.Complete, w.To)); next < len(a.successes) {
				wait.To = a.successes[next]
			}
		}
		if wait.length() >= longest.length() {
			longest = wait
		}
	}
	return cmp.Or(longest, a.Gap)
}

// inScope reports whether the client is selected and the time is within w.
func (c Disruption) inScope(client string, at int64, w Span) bool {
	return hasPrefix(client, c.Clients) && w.Has(at)
}

// failedCalls returns the calls in w that did not succeed, and one figure per distinct error.
func (c Disruption) failedCalls(h *history.History, w Span) (failed *violation, byError []Figure) {
	failed = newViolation(CodeUnavailable, promiseUndisturbed, "{call|calls} failed")
	errs := map[string]int{}
	for op := range operations(h, "") {
		if !c.inScope(op.Client, op.Invoke, w) {
			continue
		}
		failed.total++
		if op.Outcome != history.OK {
			why := cmp.Or(op.Err, "no answer")
			errs[why]++
			failed.add(atOps(op).withDelays(abandonedWaitDelay(Span{op.Invoke, cmp.Or(op.Complete, w.To)})),
				"%s: %s on %s at %s: %s", op.Client, op.Kind, op.Target, orDash(op.Node), why)
		}
	}
	for _, d := range h.Deliveries {
		if d.Kind != "pull" || !c.inScope(d.Client, d.At, w) {
			continue
		}
		failed.total++
		if d.Ack != history.OK {
			errs["unconfirmed ack"]++
			failed.add(atTime(d.At).withDelays(abandonedWaitDelay(Span{d.At, w.To})),
				"%s: the ack of %s was not confirmed", d.Client, d.Value)
		}
	}
	for _, why := range sortedKeys(errs) {
		byError = append(byError, count(errorFigurePrefix+why, errs[why]))
	}
	return failed, byError
}

func (c Disruption) disconnects(h *history.History, w Span) *violation {
	ended := newViolation(CodeDisconnected, promiseKept, "client {connection|connections} ended")
	for _, x := range h.Conns {
		if !connected(x) && c.inScope(x.Client, x.At, w) {
			ended.add(atTime(x.At), "%s lost its connection to %s: %s", x.Client, orDash(x.Node), orDash(x.Err))
		}
	}
	return ended
}

// corruptions returns the self-tests, which damage a passing history to show that the checker notices.
func (c Disruption) corruptions() []Corruption {
	all := []Corruption{{Name: "strand-client", Verdict: Fail, Code: CodeStranded, Needs: "a client",
		Apply: c.corruptClient(removeSuccesses)}}
	for _, name := range sortedKeys(c.Apart) {
		for _, x := range c.Apart[name].corruptions() {
			x.Name += "-" + name
			all = append(all, x)
		}
	}
	if !c.None {
		return all
	}
	if c.OrderOf != "" {
		all = append(all, Corruption{Name: "overtake", Verdict: Fail, Code: CodeReordered,
			Needs: "two acked publishes of a client", Apply: c.overtake})
	}
	return append(all, Corruption{Name: "disconnect-client", Verdict: Fail, Code: CodeDisconnected, Needs: "a client",
		Apply: c.corruptClient(addDisconnect)})
}

func removeSuccesses(h *history.History, client string, _ Span) string {
	changeAll(&h.Ops, func(op *history.Op) bool { return op.Client == client }, timeOut)
	h.Deliveries = without(h.Deliveries, func(d history.Delivery) bool { return d.Client == client })
	return "removed the successes of " + client
}

func addDisconnect(h *history.History, client string, w Span) string {
	h.Conns = append(slices.Clip(h.Conns), history.Conn{Client: client, At: w.To, State: "disconnected"})
	return "disconnected " + client
}

// corruptClient returns a corruption that applies corrupt to a randomly chosen client.
func (c Disruption) corruptClient(corrupt func(h *history.History, name string, w Span) string) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		w, _ := c.Window.Span(h)
		clients := ClientGaps{Clients: c.Clients}.Activity(h, w)
		if len(clients) == 0 {
			return ""
		}
		return corrupt(h, clients[rng.IntN(len(clients))].Client, w)
	}
}
