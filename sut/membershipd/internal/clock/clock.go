// Package clock compares a node's clock with those of the other nodes, before its embedded server
// starts and while it runs.
package clock

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// Values of --on-clock.
const (
	// StayOut stops a running node with a wrong clock, and keeps it from starting until the clock
	// is right.
	StayOut = "stay-out"
	// Ignore starts a node without a comparison, and only reports a wrong clock while it runs.
	Ignore = "ignore"
)

// Limits of the comparison, and the subject of its questions.
const (
	Subject      = "unibus.internal.clock" // in account CONTROL, which users cannot reach
	Tolerance    = 10 * time.Second        // NTP keeps milliseconds; message ages and windows are minutes
	awayLimit    = time.Minute             // a node that was down for longer compares its clock first
	askInterval  = time.Second             // between two questions before the start
	silenceLimit = 3                       // questions without an answer, after which the node starts
	unclearLimit = 10                      // questions without a clear result, after which the node starts
)

// answer is what a node replies to a question about the time.
type answer struct {
	Node  string    `json:"node"`
	Ready bool      `json:"ready"`
	Time  time.Time `json:"time"`
	// Horizon is the latest time that the node knows a wrong clock to have shown.
	Horizon time.Time `json:"horizon,omitzero"`
}

// offset is how far this node's clock is ahead of another one's.
type offset struct {
	node  string
	ready bool
	by    time.Duration
}

// Answer replies to another node's question.
func (c *Monitor) Answer(ready func() bool, m *nats.Msg) {
	body, err := json.Marshal(answer{Node: c.name, Ready: ready(), Time: c.now().UTC(), Horizon: c.correctUntil()})
	if err == nil {
		_ = m.Respond(body) // the other node asks again
	}
}

// WaitUntilRight compares this node's clock with those of the others. It returns true when the
// embedded server may start, and false when ctx ended first.
//
// When nats-server starts, it deletes messages that are older than their stream's maximum age, by
// this node's clock. If the clock is ahead, it deletes them from this replica too early. The
// replicas then differ, and no node reports it. So a node that was down for a while, or that was
// last up in the future, asks the others for the time first:
//
//	up a moment ago, not stopped for its clock ---------------------------> start
//	a ready node agrees, or any node if none is ready --------------------> start
//	ready nodes disagree, or two others that agree with each other -------> wait, ask again
//	no answers, or no clear result ---------------------------------------> start
func (c *Monitor) WaitUntilRight(ctx context.Context, last time.Time, connect streams.Connector,
	because func(why string)) (bool, error) {
	c.sawTime(last)
	away := c.now().Sub(last)
	left, err := c.WasWrong()
	if err != nil {
		return false, err
	}
	if !c.leaves(ctx) || !left && (last.IsZero() || away > -Tolerance && away < awayLimit) {
		return true, nil
	}
	c.log.Info("compare this node's clock with the other nodes: it was down for a while, or its clock was wrong",
		"away", away.Round(time.Second))
	because("the clock is being compared with those of the other nodes")
	defer because("")
	nc, stop, err := connect()
	if err != nil {
		return false, err
	}
	defer stop()
	if _, err := nc.Subscribe(Subject, func(m *nats.Msg) { c.Answer(func() bool { return false }, m) }); err != nil {
		return false, fmt.Errorf("listen for questions about the time: %w", err)
	}
	t := time.NewTicker(askInterval)
	defer t.Stop()
	silent, unclear, held := 0, 0, ""
	for {
		compared := c.doubt.begin()
		offsets := c.askOthers(ctx, nc)
		compared(offsets)
		same, why := judge(offsets)
		switch {
		case same:
			return true, nil
		case why != "":
			if held == "" {
				workaround.FromContext(ctx).Count(workaround.ClockAge)
				c.log.Error("this node's clock is wrong: it does not start", "why", why, "on_clock", StayOut)
			}
			held = why
			because(why + ". This node does not start until its clock is right")
		case len(offsets) == 0:
			silent++
		default:
			unclear++
		}
		if held == "" && (silent >= silenceLimit || unclear >= unclearLimit) {
			c.log.Warn("cannot tell whether this node's clock is right: start", "answers", len(offsets))
			c.unconfirmed.add(c.now())
			return true, nil
		}
		select {
		case err := <-c.fatal:
			return false, err
		case <-ctx.Done():
			return false, nil
		case <-t.C:
		}
	}
}

// askOthers asks all nodes once. It ends early if this node's clock is set meanwhile: the others' may
// have been set with it, and later answers would show a difference that never was.
func (c *Monitor) askOthers(ctx context.Context, nc *nats.Conn) (offsets []offset) {
	asked, began := c.now().Round(0), time.Now()
	streams.Ask(ctx, nc, Subject, nil, answersWithin, func(m *nats.Msg) bool {
		var a answer
		if json.Unmarshal(m.Data, &a) != nil || a.Node == c.name || !streams.ValidName(a.Node) ||
			slices.ContainsFunc(offsets, func(o offset) bool { return o.node == a.Node }) {
			return false
		}
		c.sawTime(a.Time)
		c.sawTime(a.Horizon)
		if step := c.now().Sub(asked) - time.Since(began); step.Abs() > Tolerance {
			return true
		}
		// The answers took at most answersWithin, which is far below Tolerance.
		offsets = append(offsets, offset{a.Node, a.Ready, asked.Sub(a.Time)})
		return len(offsets) == c.size()-1
	})
	return offsets
}

// judge returns same if this node's clock agrees with the others, or why it is wrong. It returns
// neither if the answers do not decide that.
func judge(offsets []offset) (same bool, why string) {
	var ready, other []offset
	agree, readyAgree := false, false
	for _, o := range offsets {
		if o.by.Abs() <= Tolerance {
			agree = true
			readyAgree = readyAgree || o.ready
			continue
		}
		other = append(other, o)
		if o.ready {
			ready = append(ready, o)
		}
	}
	switch {
	case readyAgree:
		return true, ""
	case len(ready) > 0:
		return false, describe(ready)
	case agree:
		return true, ""
	case len(other) > 1 && spread(other) <= 2*Tolerance:
		return false, describe(other)
	}
	return false, ""
}

func spread(offsets []offset) time.Duration {
	low, high := offsets[0].by, offsets[0].by
	for _, o := range offsets {
		low, high = min(low, o.by), max(high, o.by)
	}
	return high - low
}

func describe(offsets []offset) string {
	var words []string
	for _, o := range offsets {
		way := "ahead of"
		if o.by < 0 {
			way = "behind"
		}
		words = append(words, fmt.Sprintf("%s %s that of %s", o.by.Abs().Round(time.Second), way, o.node))
	}
	slices.Sort(words)
	return "this node's clock is " + strings.Join(words, ", ")
}
