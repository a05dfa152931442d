package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

const promiseUndisturbed = "The scenario's own bound: no more calls of clients fail than the claim allows."

// Disruption measures what a part of the run cost the clients: failed calls, disconnects, and the longest wait of
// any one. Each client must be served again.
//
// A call is an operation, or the ack of a job. A client that makes operations waits from the start of one until it
// succeeds, or else until a later one does. Any other client waits from one delivery to the next, so it needs
// steady traffic.
type Disruption struct {
	Window  Window   `json:"window"`
	Clients []string `json:"clients,omitempty"` // prefixes of names; empty means all
	// Settled is the part of the window in which each client must have a success.
	Settled   Window `json:"settled"`
	None      bool   `json:"none,omitempty"`       // no call may fail, and no connection may end
	MaxFailed int    `json:"max_failed,omitempty"` // calls; 0 means no bound

	MaxWaitSeconds float64 `json:"max_wait_seconds,omitempty"` // 0 means no bound
	// OrderOf is a stream. The figure out_of_order counts the acked publishes that it stored behind a later one of
	// the same client. With None there must be none.
	OrderOf string `json:"order_of,omitempty"`
	// Apart are other clients, with their own windows and bounds. Their figures begin with the key and "_".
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
			j.doubt = cmp.Or(j.doubt, err)
			continue
		}
		for _, f := range part.figures {
			f.Name = name + "_" + f.Name
			j.figures = append(j.figures, f)
		}
		for _, v := range part.broken {
			v.what += " (" + name + ")"
		}
		j.broken, j.doubt = append(j.broken, part.broken...), cmp.Or(j.doubt, part.doubt)
		j.pass += " Group " + name + ": " + part.pass
	}
	return j, nil
}

func (c Disruption) judgeClients(h *history.History) (judgement, error) {
	w, err := c.Window.Span(h)
	if err != nil {
		return judgement{}, err
	}
	settled, err := c.Settled.Span(h)
	if err != nil {
		return judgement{}, err
	}
	stranded := newViolation(CodeStranded, promiseMoved, "clients were not served again")
	clients := ClientGaps{Clients: c.Clients}.Activity(h, w)
	var longest Span
	var slowest string
	for _, a := range clients {
		if wait := longestWait(h, a, w); wait.length() > longest.length() {
			longest, slowest = wait, a.Client
		}
		if !slices.ContainsFunc(a.successes, settled.Has) {
			stranded.add(atTime(settled.From).after(gaveUp(settled)), "%s had no success in %.3f s", a.Client,
				seconds(settled.length()))
		}
	}
	failed, byError := c.failedCalls(h, w)
	ended := c.disconnects(h, w)
	j := judgement{
		figures: append([]Figure{count("failed_calls", failed.count), count("disconnects", ended.count),
			secs("longest_wait_s", longest.length()), count("calls", failed.of), count("clients", len(clients)),
			secs("window_s", w.length())}, byError...),
		broken: []*violation{stranded},
		doubt:  tooFew(CodeTooFewOps, failed.of, 1, "calls were made in the window"),
		pass: fmt.Sprintf("%d of %d calls failed, and %d connections ended. Of %d clients, %s waited longest: %.3f s.",
			failed.count, failed.of, ended.count, len(clients), slowest, seconds(longest.length())),
		seen: failed.seen,
	}
	if c.None {
		j.broken = append(j.broken, ended, failed)
	} else if c.MaxFailed > 0 && failed.count > c.MaxFailed {
		j.broken = append(j.broken, failed)
	}
	if c.MaxWaitSeconds > 0 {
		j.broken = append(j.broken, c.longWaits(h, clients, w))
	}
	if c.OrderOf != "" {
		c.addOrder(&j, c.overtaken(h, w))
	}
	return j, nil
}

func (c Disruption) longWaits(h *history.History, clients []*ClientActivity, w Span) *violation {
	long := newViolation(CodeGapTooLong, promiseMoved, "clients waited longer than %g s", c.MaxWaitSeconds)
	for _, a := range clients {
		if wait := longestWait(h, a, w); wait.length() > nanos(c.MaxWaitSeconds) {
			long.add(atTime(wait.From).after(overran(wait, c.MaxWaitSeconds)), "%s waited %.3f s", a.Client,
				seconds(wait.length()))
		}
	}
	return long
}

func longestWait(h *history.History, a *ClientActivity, w Span) (longest Span) {
	for op := range operations(h, "") {
		if op.Client != a.Client || !w.Has(op.Invoke) {
			continue
		}
		wait := Span{op.Invoke, op.Complete}
		if op.Outcome != history.OK {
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

func (c Disruption) counts(client string, at int64, w Span) bool {
	return hasPrefix(client, c.Clients) && w.Has(at)
}

func (c Disruption) failedCalls(h *history.History, w Span) (failed *violation, byError []Figure) {
	failed = newViolation(CodeUnavailable, promiseUndisturbed, "calls failed")
	errs := map[string]int{}
	for op := range operations(h, "") {
		if !c.counts(op.Client, op.Invoke, w) {
			continue
		}
		failed.of++
		if op.Outcome != history.OK {
			why := cmp.Or(op.Err, "no answer")
			errs[why]++
			failed.add(atOps(op).after(gaveUp(Span{op.Invoke, cmp.Or(op.Complete, w.To)})), "%s: %s on %s at %s: %s",
				op.Client, op.Kind, op.Target, orDash(op.Node), why)
		}
	}
	for _, d := range h.Deliveries {
		if d.Kind != "pull" || !c.counts(d.Client, d.At, w) {
			continue
		}
		failed.of++
		if d.Ack != history.OK {
			errs["unconfirmed ack"]++
			failed.add(atTime(d.At).after(gaveUp(Span{d.At, w.To})), "%s: the ack of %s was not confirmed", d.Client, d.Value)
		}
	}
	for _, why := range sortedKeys(errs) {
		byError = append(byError, count(errorFigure+why, errs[why]))
	}
	return failed, byError
}

func (c Disruption) disconnects(h *history.History, w Span) *violation {
	ended := newViolation(CodeDisconnected, promiseKept, "client connections ended")
	for _, x := range h.Conns {
		if !connected(x) && c.counts(x.Client, x.At, w) {
			ended.add(atTime(x.At), "%s lost its connection to %s: %s", x.Client, orDash(x.Node), orDash(x.Err))
		}
	}
	return ended
}

func (c Disruption) corruptions() []Corruption {
	all := []Corruption{{"strand-client", Fail, CodeStranded, "a client", c.withClient(func(h *history.History,
		name string, _ Span) string {
		changeAll(&h.Ops, func(op *history.Op) bool { return op.Client == name }, timeOut)
		h.Deliveries = without(h.Deliveries, func(d history.Delivery) bool { return d.Client == name })
		return "removed the successes of " + name
	})}}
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
		all = append(all, Corruption{"overtake", Fail, CodeReordered, "two acked publishes of a client", c.overtake})
	}
	return append(all, Corruption{"disconnect-client", Fail, CodeDisconnected, "a client", c.withClient(
		func(h *history.History, name string, w Span) string {
			h.Conns = append(slices.Clip(h.Conns), history.Conn{Client: name, At: w.To, State: "disconnected"})
			return "disconnected " + name
		})})
}

// withClient corrupts the record of one client.
func (c Disruption) withClient(corrupt func(h *history.History, name string, w Span) string) corruptFunc {
	return func(h *history.History, rng *rand.Rand) string {
		w, _ := c.Window.Span(h)
		clients := ClientGaps{Clients: c.Clients}.Activity(h, w)
		if len(clients) == 0 {
			return ""
		}
		return corrupt(h, clients[rng.IntN(len(clients))].Client, w)
	}
}
