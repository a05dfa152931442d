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

// stream is what a plan says about one stream.
type stream struct {
	workload.Observed

	object    *workload.Object // nil for one that a workload creates
	consumers []string         // of the user
	consumed  []string         // those of them that are read during the run
	origins   []workload.Origin
	plain     bool // a workload records it under its name alone
	written   bool // by test clients
	published bool // by those of publish or fill
	plainly   bool // by a workload with claims of its own, whose publishes the ledger can account for
	deletes   bool // a workload deletes keys, which the ledger does not follow
	claimed   bool // one of these claims stands as it is
}

type streams []*stream

// place identifies a stream. Accounts and domains have names of their own.
type place struct{ name, account, domain string }

func (s *stream) place() place { return place{s.Use.Name, s.Use.Account, s.Use.Domain} }

func (all streams) find(at place) *stream {
	return all.first(func(s *stream) bool { return s.place() == at })
}

func (all streams) first(fits func(*stream) bool) *stream {
	if i := slices.IndexFunc(all, fits); i >= 0 {
		return all[i]
	}
	return nil
}

func (p Promises) layout() cluster.Topology { return cluster.Spec{Topology: p.Topology}.Layout() }

// place is that of a stream as the clients of a cluster or node see it.
func (p Promises) place(name, account, at string) place {
	return place{name, cmp.Or(account, p.Account), load.Home(p.layout(), at).Domain}
}

// homes has for each workload the cluster or node at which its stream is created.
func (p Promises) homes() []string {
	return load.Places(p.Workloads, load.Context{Topology: p.Topology, Account: p.Account, Objects: p.Objects})
}

// objects gives streams the cluster of their placement, and consumers the place of their stream.
func (p Promises) objects() []workload.Object {
	objects := slices.Clone(p.Objects)
	for i, o := range objects {
		objects[i], _ = o.PlacedIn(p.layout())
	}
	for i, o := range objects {
		of := slices.DeleteFunc(slices.Clone(objects), func(s workload.Object) bool {
			return s.StreamConfig == nil || s.Stream != o.Stream || o.Account != "" && cmp.Or(s.Account, p.Account) != o.Account
		})
		if o.ConsumerConfig != nil && len(of) == 1 {
			objects[i].Account, objects[i].Cluster = of[0].Account, cmp.Or(o.Cluster, of[0].Cluster)
		}
	}
	return objects
}

// streams lists the user's streams, and then those that workloads create and leave as they are.
func (p Promises) streams() (all streams) {
	add := func(name, account, at string) *stream {
		where := p.place(name, account, at)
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
		if mirror := load.MirrorOf(w.Stream()); d.Name == load.Mirror && (p.isTarget(w.Stream()) || p.isTarget(mirror)) {
			s := add(mirror, w.Account, home) // the workload's own claim knows no operator actions
			s.origins, s.plain, s.DescribeOnly = []workload.Origin{{Name: w.Stream()}}, true, false
		}
		listed := all.find(p.place(w.Stream(), w.Account, home)) != nil
		onlyWrites := slices.Contains(plainWriters, d.Name) || d.To == load.ToStore || d.To == load.ToBucket
		writesToTarget := onlyWrites && p.isTarget(w.Stream())
		if listed || slices.Contains(steadyWriters, d.Name) || all.copies(w.Stream()) || writesToTarget {
			add(w.Stream(), w.Account, home).usedBy(d, w)
		}
	}
	for _, s := range all {
		s.follow(p.Steps, all)
		s.Operated = p.isTarget(s.Use.Name)
		s.DescribeOnly = s.DescribeOnly && !s.Operated
		s.Use.Shared = s.Use.Shared || p.feeds(s, all)
		if !p.App {
			s.Use.Read = slices.Clone(s.consumers)
		}
	}
	all.name()
	all.connect()
	return all
}

// isTarget reports whether a step may change a stream of that name, or one of its consumers.
func (p Promises) isTarget(stream string) bool {
	return slices.ContainsFunc(p.Steps, func(s engine.StepSpec) bool {
		d, _ := faults.Lookup(s.Verb)
		return s.Target.Stream == stream && (d.On == faults.OnStream || d.On == faults.OnConsumer)
	})
}

// steadyWriters are the workloads that neither change nor delete their stream.
var steadyWriters = []string{load.Publish, load.Fill, load.Append, load.WorkQueue, load.KeyValue, "expiry"}

// plainWriters are the workloads that only publish, apart from publish and fill.
var plainWriters = []string{load.Append, load.WorkQueue, load.Refusals, load.Interest, load.PriorityGroups,
	load.Mirror, "expiry"}

// copies reports whether a stream has an origin of that name.
func (all streams) copies(name string) bool {
	return nil != all.first(func(s *stream) bool {
		return slices.ContainsFunc(s.origins, func(o workload.Origin) bool { return o.Name == name })
	})
}

func (s *stream) usedBy(d load.Definition, w load.Spec) {
	s.plain = s.plain || d.Name != load.Consume
	switch {
	case d.Name == load.Consume:
		_, consumer, _ := strings.Cut(w.To, "/")
		s.Use.Read, s.consumed = append(s.Use.Read, consumer), append(s.consumed, consumer)
	case d.Name == load.Publish || d.Name == load.Fill:
		s.written, s.published, s.DescribeOnly = true, true, false
	case !d.Has(load.Reads):
		s.written, s.Use.Shared = true, true // the ledger does not know all that it writes
		if d.To == load.ToBucket || d.To == load.ToStore {
			s.Use.Bucket = cmp.Or(w.To, d.Default)
		}
		s.deletes = s.deletes || d.Name == load.KeyRemoval
		s.plainly = slices.Contains(plainWriters, d.Name)
		s.DescribeOnly = s.DescribeOnly && d.Name != "expiry" // it only counts its messages
		if d.Name == load.WorkQueue {
			s.consumed = append(s.consumed, workload.Durable)
		}
	}
}

// follow adds the consumers and the origins that steps give the stream.
func (s *stream) follow(steps []engine.StepSpec, all streams) {
	for _, step := range steps {
		t := step.Target
		if !s.isMeant(t.Stream, t.Account, t.Domain, all) {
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

// originsSetBy reads only the mirror and the sources: other settings of a step, such as a duration
// in words, need not be JSON of the JetStream API.
func originsSetBy(step engine.StepSpec) []workload.Origin {
	var args struct {
		Set struct{ Mirror, Sources json.RawMessage }
	}
	var edit workload.Object
	_ = json.Unmarshal(step.Args, &args) // the step reports wrong parameters
	if b, err := json.Marshal(args.Set); err != nil || json.Unmarshal(b, &edit.StreamConfig) != nil {
		return nil
	}
	return edit.Origins()
}

// isMeant reports whether the target of a step is the stream.
func (s *stream) isMeant(name, account, domain string, all streams) bool {
	meant := func(o *stream) bool { return o.Use.IsNamed(name, account) && o.Use.IsIn(domain) }
	return meant(s) || s.Use.IsNamed(name, account) && all.first(meant) == nil
}

// feeds reports whether a stream republishes to subjects of s, or a workload sends to them. So do
// the writers of a stream in another domain that has some of these subjects too.
func (p Promises) feeds(s *stream, all streams) bool {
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

// name gives each stream its target in the record. Workloads record plain names, so of several
// streams with one name the one that they use keeps it. Package load refuses a second one.
func (all streams) name() {
	for _, s := range all {
		same := slices.DeleteFunc(slices.Clone(all), func(o *stream) bool { return o.Use.Name != s.Use.Name })
		plain := cmp.Or(same.first(func(o *stream) bool { return o.plain }), same[0])
		switch s.Target = s.Use.Name; {
		case s == plain:
		case s.Use.Domain != plain.Use.Domain && s.Use.Account == plain.Use.Account:
			s.Target += " in " + cmp.Or(s.Use.Domain, "the hub")
		default:
			s.Target = strings.TrimSuffix(s.Use.Account+"/"+s.Target+" in "+s.Use.Domain, " in ")
		}
	}
}

// connect resolves the origins.
func (all streams) connect() {
	for _, s := range all {
		s.Use.Origins = map[string]string{}
		for _, o := range s.origins {
			if from := all.originOf(s, o); from != nil {
				s.Use.Origins[history.OriginKey(o.Name, o.API)], from.DescribeOnly = from.Target, false
			}
		}
	}
}

// originOf returns the stream that an origin of s is, or nil. The prefix of an API that another
// account exports can be anything, so such an origin is the only other stream of its name.
func (all streams) originOf(s *stream, o workload.Origin) *stream {
	at := place{o.Name, s.Use.Account, s.Use.Domain}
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
