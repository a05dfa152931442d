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

// This file works out, from the plan alone, which streams a run observes and how each one is used: who writes to it,
// which consumers it has, and which streams it copies from. [Promises.streams] is the entry point. Its result decides
// which claims can be made about a stream, since a checker can account for messages only if the run's history has all
// of the stream's writes.
//
// To observe a stream, a client records its configuration and, unless DescribeOnly is set, its messages. The plan's
// objects are the streams and consumers that the user declares; workloads create further streams. The plan's steps are
// its faults and operator actions, such as a purge.
//
// "Target" has two meanings. A step's Target is what the step acts on. A stream's Target is its name in the history.

// A stream holds what the plan says about one observed stream.
type stream struct {
	workload.Observed // Target is the stream's name in the history; Use tells the checkers where it is and who uses it

	object           *workload.Object  // the user's definition; nil if a workload creates the stream
	consumers        []string          // the consumers that the plan declares or that its steps create
	readConsumers    []string          // the consumers that workloads read during the run
	origins          []workload.Origin // the streams that it mirrors or sources
	bareName         bool              // a workload records it without account or domain
	written          bool              // test clients write to it
	published        bool              // the publish or fill workload writes to it
	publishOnly      bool              // one of publishOnlyWorkloads writes to it
	deletes          bool              // a workload deletes keys, which the checkers' message accounting does not track
	hasWorkloadClaim bool              // a workload's claim about it was kept unchanged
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

func (p Promises) layout() cluster.Topology { return p.Topology.OrDefault() }

// streamID identifies the stream that a client finds under the given name and account. at is the
// cluster or node that the client is connected to.
func (p Promises) streamID(name, account, at string) streamID {
	return streamID{name, cmp.Or(account, p.Account), load.HomeCluster(p.layout(), at).Domain}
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
			otherAccount := o.Account != "" && cmp.Or(s.Account, p.Account) != o.Account
			return s.StreamConfig == nil || s.Stream != o.Stream || otherAccount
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
		id := p.streamID(name, account, at)
		if s := all.find(id); s != nil {
			return s
		}
		s := &stream{Observed: workload.Observed{
			Scope:        workload.Scope{Account: account, At: at},
			DescribeOnly: true,
			// Usual marks the default account. Shared says that the history lacks some writers or readers, which is
			// assumed whenever the user's application runs (p.App).
			Use: history.Use{Name: name, Account: id.account, Domain: id.domain, Usual: id.account == p.Account,
				OnLeaf: load.HomeCluster(p.layout(), at).LeafOf != "", Shared: p.App},
		}}
		all = append(all, s)
		return s
	}
	for _, object := range p.objects() {
		s := add(object.Stream, object.Account, object.Cluster)
		s.DescribeOnly = false
		if object.StreamConfig != nil {
			s.object, s.origins = &object, object.Origins()
		} else {
			s.consumers = append(s.consumers, load.ConsumerName(object))
		}
	}
	for i, home := range p.homes() {
		spec := p.Workloads[i]
		def, _ := load.Lookup(spec.Do)
		// The mirror workload's own claim does not allow for operator actions. If a step acts on the origin or the
		// mirror, observe the mirror like a declared stream.
		if mirror := load.MirrorOf(spec.Stream()); def.Name == load.Mirror &&
			(p.isStepTarget(spec.Stream()) || p.isStepTarget(mirror)) {
			s := add(mirror, spec.Account, home)
			s.origins = []workload.Origin{{Name: spec.Stream()}}
			s.bareName = true
			s.DescribeOnly = false
		}
		observed := all.find(p.streamID(spec.Stream(), spec.Account, home)) != nil
		onlyWrites := slices.Contains(publishOnlyWorkloads, def.Name) || def.To == load.ToStore || def.To == load.ToBucket
		writesToStepTarget := onlyWrites && p.isStepTarget(spec.Stream())
		if observed || slices.Contains(steadyWriters, def.Name) || all.isOrigin(spec.Stream()) || writesToStepTarget {
			add(spec.Stream(), spec.Account, home).addWorkload(def, spec)
		}
	}
	for _, s := range all {
		s.applySteps(p.Steps, all)
		s.Operated = p.isStepTarget(s.Use.Name)
		s.DescribeOnly = s.DescribeOnly && !s.Operated // a step may remove messages, so they must be recorded
		s.Use.Shared = s.Use.Shared || p.hasIndirectWriters(s, all)
		if !p.App { // without an application, only test clients read the consumers, which is what Use.Read lists
			s.Use.Read = slices.Clone(s.consumers)
		}
	}
	for _, s := range all {
		// A test client on the consumer of a mirror or source would ack messages that the copy has not stored yet.
		s.Use.Read = slices.DeleteFunc(s.Use.Read, func(consumer string) bool { return all.copyThrough(s, consumer) != nil })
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
	return slices.ContainsFunc(all, func(s *stream) bool {
		return slices.ContainsFunc(s.origins, func(o workload.Origin) bool { return o.Name == name })
	})
}

// copyThrough returns the mirror or sourcing stream that reads origin through the named consumer, or nil.
func (all streams) copyThrough(origin *stream, consumer string) *stream {
	return all.first(func(s *stream) bool {
		return slices.ContainsFunc(s.origins, func(o workload.Origin) bool {
			known := all.originOf(s, o)
			return o.Name == origin.Use.Name && o.Consumer == consumer && (known == nil || known == origin)
		})
	})
}

// addWorkload records how a workload uses the stream.
func (s *stream) addWorkload(def load.Definition, spec load.Spec) {
	s.bareName = s.bareName || def.Name != load.Consume
	switch {
	case def.Name == load.Consume:
		_, consumer, _ := strings.Cut(spec.To, "/") // To is "STREAM/consumer"
		s.Use.Read = append(s.Use.Read, consumer)
		s.readConsumers = append(s.readConsumers, consumer)
	case def.Name == load.Publish || def.Name == load.Fill:
		s.written = true
		s.published = true
		s.DescribeOnly = false
	case !def.Has(load.ReadOnly): // any other workload that writes
		s.written = true
		s.Use.Shared = true // the accounting of messages does not see all of this workload's writes
		if def.To == load.ToBucket || def.To == load.ToStore {
			s.Use.Bucket = cmp.Or(spec.To, def.Default)
		}
		s.deletes = s.deletes || def.Name == load.KeyRemoval
		s.publishOnly = slices.Contains(publishOnlyWorkloads, def.Name)
		s.DescribeOnly = s.DescribeOnly && def.Name != "expiry" // that workload only counts its messages
		if def.Name == load.WorkQueue {
			s.readConsumers = append(s.readConsumers, workload.Durable)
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
			s.consumers = append(s.consumers, t.Consumer)
			s.DescribeOnly = false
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
			if mapped { // a mapping function such as {{wildcard(1)}} can produce any token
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
		keepsName := cmp.Or(same.first(func(o *stream) bool { return o.bareName }), same[0])
		s.Target = s.Use.Name
		switch {
		case s == keepsName: // Target stays the bare name
		case s.Use.Domain != keepsName.Use.Domain && s.Use.Account == keepsName.Use.Account:
			s.Target += " in " + cmp.Or(s.Use.Domain, "the hub")
		default:
			// "ACCOUNT/ORDERS in leaf", or "ACCOUNT/ORDERS" if there is no domain.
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
				s.Use.Origins[history.OriginKey(o.Name, o.API)] = from.Target
				from.DescribeOnly = false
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
		at.domain = domain
		if origin := all.find(at); origin != nil {
			return origin
		}
	}
	others := slices.DeleteFunc(slices.Clone(all), func(c *stream) bool {
		samePlace := c.Use.Account == s.Use.Account && c.Use.Domain == s.Use.Domain
		return c.Use.Name != o.Name || samePlace
	})
	if len(others) != 1 {
		return nil
	}
	return others[0]
}
