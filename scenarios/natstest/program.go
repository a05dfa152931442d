package natstest

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/sut/base/await"
)

// This file connects the program under test to the test cluster. The program connects through a proxy that records its
// traffic, from which [Cluster.Verify] later checks its behaviour.

const (
	programName   = "program"
	connectWithin = 5 * time.Second
)

// programState is the state of the program under test and of the tap, the proxy that records its traffic.
type programState struct {
	tap      *tap.Tap
	instance *tap.Instance // serves [Cluster.URL]
	url      string
	excerpts excerpts
	rules    []history.Rule // from Follows
	allowed  []string       // failure codes, from Allow
	armed    []*armedFault

	instances []*tap.Instance // instance, and one for each call of [Cluster.CrashAtEveryPoint]
}

// startTap starts the proxy, which runs until the test ends.
func (c *Cluster) startTap() (err error) {
	p := &c.program
	if p.tap, err = tap.New(tap.Options{Recorder: c.env.Recorder, Inspect: p.excerpts.inspect}); err != nil {
		return err
	}
	c.t.Cleanup(p.tap.Close)
	p.instance, p.url, err = c.addInstance(programName)
	return err
}

// addInstance gives a program its own addresses at the proxy.
func (c *Cluster) addInstance(name string) (instance *tap.Instance, url string, err error) {
	instance, err = c.program.tap.Instance(name, func() []tap.Node { return tap.Nodes(c.cluster.Nodes()) })
	if err != nil {
		return nil, "", err
	}
	c.program.instances = append(c.program.instances, instance)
	url, err = instance.URL()
	return instance, url, err
}

// URL returns a comma-separated list with one address for each node, for nats.Connect or for a program in any
// language. The addresses belong to a proxy that records all traffic for [Cluster.Verify].
func (c *Cluster) URL() string { return c.program.url }

// JetStream returns a new client that is connected to [Cluster.URL] and never stops reconnecting. It is closed when
// the test ends.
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

// Received records that the program under test has received m. Once it has been called for a stream, [Cluster.Verify]
// also fails if any message stored in that stream was never received, unless the stream is a work queue. Received is
// safe to call from any goroutine.
func (c *Cluster) Received(m jetstream.Msg) {
	if err := c.env.Received(m); err != nil {
		c.t.Error(err)
	}
}

// Rule states that each message of one kind (a cause) must lead to a message of another kind (its effect). See
// [Cluster.Follows].
type Rule = history.Rule

// Follows declares a rule that the program must obey. [Cluster.Verify] then fails if the program acknowledges a cause
// without publishing its effect, publishes the effect twice, or stops consuming. Call Follows before the program
// connects.
//
//	c.Follows(natstest.Rule{Each: "orders.*", LeadsTo: "invoices.*", By: "order"})
func (c *Cluster) Follows(r Rule) {
	c.t.Helper()
	if err := c.program.tap.AddRule(r); err != nil {
		c.t.Fatalf("follows: %v", err)
	}
	c.program.rules = append(c.program.rules, r)
}

// Allow downgrades the program's failures with the given codes to warnings. [Cluster.Verify] prints the code of each
// failure. For example, a test that expects a publish to fail allows "publish-lost".
func (c *Cluster) Allow(codes ...string) { c.program.allowed = append(c.program.allowed, codes...) }

// history returns a snapshot of the events, traffic and deliveries recorded so far.
func (c *Cluster) history() (h *history.History) {
	c.env.Recorder.Last(func(all *history.History) {
		h = &history.History{Start: all.Start, Events: slices.Clone(all.Events), Traffic: slices.Clone(all.Traffic),
			Deliveries: slices.Clone(all.Deliveries)}
	})
	return h
}
