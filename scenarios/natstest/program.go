package natstest

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/sut/await"
)

const (
	programName   = "program"
	connectWithin = 5 * time.Second
)

// tapped is the program under test, as the proxy between it and the servers sees it.
type tapped struct {
	tap      *tap.Tap
	instance *tap.Instance
	url      string
	excerpts excerpts
	rules    []history.Rule
	allowed  []string
	aimed    []*aimed
}

func (c *Cluster) startTap() (err error) {
	p := &c.program
	if p.tap, err = tap.New(tap.Options{Recorder: c.env.Recorder, Inspect: p.excerpts.inspect}); err != nil {
		return err
	}
	c.t.Cleanup(p.tap.Close)
	p.instance, err = p.tap.Instance(programName, func() []tap.Node { return tap.Nodes(c.cluster.Nodes()) })
	if err == nil {
		p.url, err = p.instance.URL()
	}
	return err
}

// URL lists an address for each node, for nats.Connect or for a program in any language. All traffic
// through them is recorded for [Cluster.Verify].
func (c *Cluster) URL() string { return c.program.url }

// JetStream returns a client that is connected to [Cluster.URL], and reconnects for ever.
func (c *Cluster) JetStream() jetstream.JetStream {
	c.t.Helper()
	nc, err := c.env.Dial(c.t.Context(), programName, strings.Split(c.URL(), ","))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(nc.Close)
	ctx, cancel := context.WithTimeout(c.t.Context(), connectWithin)
	defer cancel()
	await.Until(ctx, receivePoll, nc.IsConnected) // if all nodes are down, it connects later
	js, err := jetstream.New(nc)
	if err != nil {
		c.t.Fatal(err)
	}
	return js
}

// Record returns a client that publishes through js, and gives each message a header Recorded-As.
//
// Deprecated: every connection to [Cluster.URL] is recorded.
func (c *Cluster) Record(js jetstream.JetStream) jetstream.JetStream { return c.env.Record(js) }

// Received remembers that the program under test has received a message. [Cluster.Verify] then also
// fails if a stored message was never received. Any goroutine may call it.
func (c *Cluster) Received(m jetstream.Msg) {
	if err := c.env.Received(m); err != nil {
		c.t.Error(err)
	}
}

// Rule says what follows what in a program.
type Rule = history.Rule

// Follows lets [Cluster.Verify] fail if the program acknowledges a message without its effect, repeats
// the effect, or stops reading. Call it before the program connects.
//
//	c.Follows(natstest.Rule{Each: "orders.*", LeadsTo: "invoices.*", By: "order"})
func (c *Cluster) Follows(r Rule) {
	c.t.Helper()
	if err := c.program.tap.AddRule(r); err != nil {
		c.t.Fatalf("follows: %v", err)
	}
	c.program.rules = append(c.program.rules, r)
}

// Allow turns failures of the program into warnings, by the codes that [Cluster.Verify] prints. A
// test that expects a publish to fail allows "publish-lost".
func (c *Cluster) Allow(codes ...string) { c.program.allowed = append(c.program.allowed, codes...) }

// history returns what was recorded so far.
func (c *Cluster) history() (h *history.History) {
	c.env.Recorder.Last(func(all *history.History) {
		h = &history.History{Start: all.Start, Events: slices.Clone(all.Events), Traffic: slices.Clone(all.Traffic),
			Deliveries: slices.Clone(all.Deliveries)}
	})
	return h
}
