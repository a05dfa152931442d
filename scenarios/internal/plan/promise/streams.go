package promise

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// This file works out, from the plan alone, which streams are observed and how each one is used:
// who writes to it, which consumers it has, and which streams it copies from.

// A stream holds what the plan says about one observed stream.
type stream struct {
	workload.Observed

	object      *workload.Object  // the user's definition; nil if a workload creates the stream
	consumers   []string          // the consumers that the plan declares or that its steps create
	consumed    []string          // the consumers that workloads read during the run
	origins     []workload.Origin // the streams that it mirrors or sources
	bareName    bool              // a workload records it without account or domain
	written     bool              // test clients write to it
	published   bool              // the publish or fill workload writes to it
	publishOnly bool              // one of publishOnlyWorkloads writes to it
	deletes     bool              // a workload deletes keys, which the checkers' ledger does not track
	claimed     bool              // a workload's claim about it was kept unchanged
}

type streams []*stream

// A streamID identifies a stream. A name is unique only within an account and a JetStream domain.
type streamID struct{ name, account, domain string }

func (s *stream) streamID() streamID { return streamID{s.Use.Name, s.Use.Account, s.Use.Domain} }

func (all streams) find(at streamID) *stream {
	return all.first(func(s *stream) bool { return s.streamID() == at })
}

// first returns the first stream that matches, or nil.
func (all streams) first(matches func(*stream) bool) *stream {
	if i := slices.IndexFunc(all, matches); i >= 0 {
		return all[i]
	}
	return nil
}

func (p Promises) layout() cluster.Topology { return cluster.Spec{Topology: p.Topology}.Layout() }

// streamID identifies the stream that clients connected to the cluster or node at reach under the
// given name.
func (p Promises) streamID(name, account, at string) streamID {
	return streamID{name, cmp.Or(account, p.Account), load.Home(p.layout(), at).Domain}
}

// homes returns, for each workload, the cluster or node at which its stream is created.
func (p Promises) homes() []string {
	return load.Places(p.Workloads, load.Context{Topology: p.Topology, Account: p.Account, Objects: p.Objects})
}

// objects returns the plan's objects with their locations resolved. A stream gets the cluster that
// its placement selects. A consumer inherits its stream's account and cluster, if only one stream
// matches.
func (p Promises) objects() []workload.Object {
	objects := slices.Clone(p.Objects)
	for i, o := range objects {
		objects[i], _ = o.PlacedIn(p.layout())
	}
	for i, o := range objects {
		parents := slices.DeleteFunc(slices.Clone(objects), func(s workload.Object) bool {
			return s.StreamConfig == nil || s.Stream != o.Stream || o.Account != "" && cmp.Or(s.Account, p.Account) != o.Account
		})
		if o.ConsumerConfig != nil && len(parents) == 1 {
			objects[i].Account, objects[i].Cluster = parents[0].Account, cmp.Or(o.Cluster, parents[0].Cluster)
		}
	}
	return objects
}

// streams returns the streams to observe: the user's streams, followed by some that workloads
// create. A workload's stream is included if the workload leaves its configuration alone, if
// another stream copies it, or if the workload only writes to it and a step acts on it.
func (p Promises) streams() (all streams) {
	add := func(name, account, at string) *stream {
		where := p.streamID(name, account, at)
		if all.find(where) == nil {
			all = append(all, &stream{Observed: workload.Observed{Scope: workload.Scope{Account: account, At: at},
				DescribeOnly: true, Use: history.Use{Name: name, Account: where.account, Domain: where.domain,
					Usual: where.account == p.Account, OnLeaf: load.Home(p.layout(), at).LeafOf != "", Shared: p.App}}})
		}
		return all.find(where)
	}
	for _, o := range p.objects() {
		s := add(o.Stream, o.Account, o.Cluster)
		s.DescribeOnly = false
		if o.StreamConfig != nil {
			s.object, s.origins = &o, o.Origins()
		} else {
			s.consumers = append(s.consumers, load.ConsumerName(o))
		}
	}
	for i, home := range p.homes() {
		w := p.Workloads[i]
		d, _ := load.Lookup(w.Do)
		if mirror := load.MirrorOf(w.Stream()); d.Name == load.Mirror &&
			(p.isStepTarget(w.Stream()) || p.isStepTarget(mirror)) {
			s := add(mirror, w.Account, home) // the workload's own claim does not allow for operator actions
			s.origins, s.bareName, s.DescribeOnly = []workload.Origin{{Name: w.Stream()}}, true, false
		}
		listed := all.find(p.streamID(w.Stream(), w.Account, home)) != nil
		onlyWrites := slices.Contains(publishOnlyWorkloads, d.Name) || d.To == load.ToStore || d.To == load.ToBucket
		writesToTarget := onlyWrites && p.isStepTarget(w.Stream())
		if listed || slices.Contains(steadyWriters, d.Name) || all.isOrigin(w.Stream()) || writesToTarget {
			add(w.Stream(), w.Account, home).addWorkload(d, w)
		}
	}
	for _, s := range all {
		s.applySteps(p.Steps, all)
		s.Operated = p.isStepTarget(s.Use.Name)
		s.DescribeOnly = s.DescribeOnly && !s.Operated
		s.Use.Shared = s.Use.Shared || p.hasIndirectWriters(s, all)
		if !p.App {
			s.Use.Read = slices.Clone(s.consumers)
		}
	}
	all.assignTargets()
	all.resolveOrigins()
	return all
}

// isStepTarget reports whether a step may change a stream of that name, or one of its consumers.
func (p Promises) isStepTarget(stream string) bool {
	return slices.ContainsFunc(p.Steps, func(s engine.StepSpec) bool {
		d, _ := faults.Lookup(s.Verb)
		return s.Target.Stream == stream && (d.On == faults.OnStream || d.On == faults.OnConsumer)
	})
}

// steadyWriters are the workloads that neither reconfigure nor delete their stream.
var steadyWriters = []string{load.Publish, load.Fill, load.Append, load.WorkQueue, load.KeyValue, "expiry"}

// publishOnlyWorkloads are the workloads, other than publish and fill, whose only writes are
// publishes. They make their own claims, but the general accounting of messages also works for
// them.
var publishOnlyWorkloads = []string{load.Append, load.WorkQueue, load.Refusals, load.Interest, load.PriorityGroups,
	load.Mirror, "expiry"}

// isOrigin reports whether any stream mirrors or sources a stream of that name.
func (all streams) isOrigin(name string) bool {
	return nil != all.first(func(s *stream) bool {
		return slices.ContainsFunc(s.origins, func(o workload.Origin) bool { return o.Name == name })
	})
}

// addWorkload records how a workload uses the stream.
func (s *stream) addWorkload(d load.Definition, w load.Spec) {
	s.bareName = s.bareName || d.Name != load.Consume
	switch {
	case d.Name == load.Consume:
		_, consumer, _ := strings.Cut(w.To, "/")
		s.Use.Read, s.consumed = append(s.Use.Read, consumer), append(s.consumed, consumer)
	case d.Name == load.Publish || d.Name == load.Fill:
		s.written, s.published, s.DescribeOnly = true, true, false
	case !d.Has(load.Reads):
		s.written, s.Use.Shared = true, true // the checkers' ledger does not see all of this workload's writes
		if d.To == load.ToBucket || d.To == load.ToStore {
			s.Use.Bucket = cmp.Or(w.To, d.Default)
		}
		s.deletes = s.deletes || d.Name == load.KeyRemoval
		s.publishOnly = slices.Contains(publishOnlyWorkloads, d.Name)
		s.DescribeOnly = s.DescribeOnly && d.Name != "expiry" // expiry only counts its messages
		if d.Name == load.WorkQueue {
			s.consumed = append(s.consumed, workload.Durable)
		}
	}
}

// applySteps adds the consumers and origins that the plan's steps give the stream.
func (s *stream) applySteps(steps []engine.StepSpec, all streams) {
	for _, step := range steps {
		t := step.Target
		if !s.matchesTarget(t.Stream, t.Account, t.Domain, all) {
			continue
		}
		if step.Verb == "create-consumer" && !slices.Contains(s.consumers, t.Consumer) {
			s.consumers, s.DescribeOnly = append(s.consumers, t.Consumer), false
		}
		if t.Consumer == "" {
			s.origins = append(s.origins, originsSetBy(step)...)
		}
	}
}

// originsSetBy returns the mirror and sources that a step configures. It decodes only these two
// settings, because others need not be valid JetStream API JSON: a duration may be written as text.
func originsSetBy(step engine.StepSpec) []workload.Origin {
	var args struct {
		Set struct{ Mirror, Sources json.RawMessage }
	}
	var edit workload.Object
	_ = json.Unmarshal(step.Args, &args) // the step itself reports invalid arguments
	if b, err := json.Marshal(args.Set); err != nil || json.Unmarshal(b, &edit.StreamConfig) != nil {
		return nil
	}
	return edit.Origins()
}

// matchesTarget reports whether a step's target refers to s. If no stream matches in name, account
// and domain, the domain is ignored.
func (s *stream) matchesTarget(name, account, domain string, all streams) bool {
	matches := func(o *stream) bool { return o.Use.IsNamed(name, account) && o.Use.IsIn(domain) }
	return matches(s) || s.Use.IsNamed(name, account) && all.first(matches) == nil
}

// hasIndirectWriters reports whether s may store messages that were not addressed to it. That
// happens when its subjects overlap with a republish destination, with the subject of a core NATS
// workload, or with another stream of the account that test clients write to, such as one in
// another domain.
func (p Promises) hasIndirectWriters(s *stream, all streams) bool {
	var sent []string
	for _, o := range all {
		if o != s && o.written && o.object != nil && o.Use.Account == s.Use.Account {
			sent = append(sent, o.object.Subjects...)
		}
	}
	for _, o := range p.Objects {
		if o.StreamConfig != nil && o.StreamConfig.RePublish != nil {
			fixed, _, mapped := strings.Cut(o.StreamConfig.RePublish.Destination, "{{")
			if mapped {
				fixed += ">"
			}
			sent = append(sent, fixed)
		}
	}
	for _, w := range p.Workloads {
		if d, _ := load.Lookup(w.Do); d.To == load.ToSubject {
			sent = append(sent, cmp.Or(w.To, d.Default), cmp.Or(w.To, d.Default)+".>")
		}
	}
	return s.object != nil && subject.Overlap(s.object.Subjects, sent)
}

// assignTargets gives each stream a unique name in the history. Workloads record the bare stream
// name, so among streams of the same name, the one that a workload uses keeps it. The others become
// "ORDERS in leaf" or "ACCOUNT/ORDERS", for example. Package load rejects workloads on two streams
// of the same name.
func (all streams) assignTargets() {
	for _, s := range all {
		same := slices.DeleteFunc(slices.Clone(all), func(o *stream) bool { return o.Use.Name != s.Use.Name })
		bareName := cmp.Or(same.first(func(o *stream) bool { return o.bareName }), same[0])
		switch s.Target = s.Use.Name; {
		case s == bareName:
		case s.Use.Domain != bareName.Use.Domain && s.Use.Account == bareName.Use.Account:
			s.Target += " in " + cmp.Or(s.Use.Domain, "the hub")
		default:
			s.Target = strings.TrimSuffix(s.Use.Account+"/"+s.Target+" in "+s.Use.Domain, " in ")
		}
	}
}

// resolveOrigins maps each stream's origins to their targets, and makes the observers record the
// messages of those origins.
func (all streams) resolveOrigins() {
	for _, s := range all {
		s.Use.Origins = map[string]string{}
		for _, o := range s.origins {
			if from := all.originOf(s, o); from != nil {
				s.Use.Origins[history.OriginKey(o.Name, o.API)], from.DescribeOnly = from.Target, false
			}
		}
	}
}

// originOf returns the stream that o, an origin of s, refers to, or nil if it is unknown. An API
// prefix of the form $JS.<domain>.API names a domain. A prefix imported from another account can be
// anything, so in that case o resolves only if exactly one stream in another account or domain has
// its name.
func (all streams) originOf(s *stream, o workload.Origin) *stream {
	at := streamID{o.Name, s.Use.Account, s.Use.Domain}
	if o.API == "" {
		return all.find(at)
	}
	if domain, ok := strings.CutPrefix(strings.TrimSuffix(o.API, ".API"), "$JS."); ok {
		if at.domain = domain; all.find(at) != nil {
			return all.find(at)
		}
	}
	others := slices.DeleteFunc(slices.Clone(all), func(c *stream) bool {
		return c.Use.Name != o.Name || c.Use.Account == s.Use.Account && c.Use.Domain == s.Use.Domain
	})
	if len(others) != 1 {
		return nil
	}
	return others[0]
}
