// Package promise judges a user's streams and consumers by what their configurations promise.
package promise

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/load"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Promises are the parts of a plan that say what must hold.
type Promises struct {
	Objects         []workload.Object
	Workloads       []load.Spec
	Steps           []engine.StepSpec
	Topology        cluster.Topology
	Account         string
	App, AllowLoss  bool
	FailedPublishes *int
	CopiesComplete  []string
}

// Check returns why a bound cannot be judged.
func (f Promises) Check() error {
	for _, name := range f.CopiesComplete {
		if !slices.ContainsFunc(f.Objects, func(o workload.Object) bool { return o.Stream == name && len(origins(o)) > 0 }) {
			return fmt.Errorf("%s is no mirror and has no sources", name)
		}
	}
	return nil
}

// Clients adds those that create the objects and read them back.
func (f Promises) Clients(loads []workload.Workload) (ws []workload.Workload) {
	if len(f.Objects) > 0 {
		ws = append(ws, &workload.Objects{List: f.Objects})
	}
	ws = append(ws, loads...)
	for _, o := range f.copies() {
		ws = append(ws, readerOf(o))
	}
	return append(ws, &workload.Described{Streams: slices.Sorted(maps.Keys(f.streams()))})
}

func reads(l load.Spec) bool {
	d, _ := load.Lookup(l.Do)
	return d.Has(load.Reads)
}

// streams has the number of copies on disk of each.
func (f Promises) streams() map[string]int {
	all := map[string]int{}
	for _, l := range f.Workloads {
		all[l.Stream()] = min(cluster.DefaultSize, len(f.Topology.Clusters[0].Members()))
	}
	for _, o := range f.Objects {
		if o.InMemory() {
			all[o.Stream] = 0
		} else if o.StreamConfig != nil {
			all[o.Stream] = o.Replicas
		}
	}
	delete(all, "")
	return all
}

// Claims adds those about the streams to those of the workloads.
func (f Promises) Claims(r *engine.Run, cs []reports.Claim) []reports.Claim {
	if f.AllowLoss {
		cs = slices.DeleteFunc(cs, func(c reports.Claim) bool { return c.ID == "stream-intact" })
		r.NotExamined("The messages of the streams: the file says 'lost_messages: any'.")
	}
	if f.FailedPublishes != nil {
		r.NotExamined("The number of publishes that failed.")
	}
	streams := f.streams()
	for _, s := range slices.Sorted(maps.Keys(streams)) {
		if cs = append(cs, traffic.Kept(s, false)); streams[s] > 0 {
			cs = append(cs, engine.Claim("replicas-agree", "The files of all replicas hold the same messages, every checksum "+
				"verified.", check.ReplicaAgreement{Targets: []string{f.Account + "/" + s}, Source: "blocks",
				Nodes: streams[s], AllowDeleted: true}))
		}
	}
	for _, o := range f.copies() {
		cs = append(cs, copied(o))
	}
	for _, o := range f.Objects {
		if sentence := f.unexamined(o); sentence != "" {
			r.NotExamined(sentence)
		}
	}
	return cs
}

// origin is a stream that another one mirrors or sources, and how.
type origin struct {
	name                     string
	remote, filtered, starts bool
}

func origins(o workload.Object) (all []origin) {
	if o.StreamConfig == nil {
		return nil
	}
	for _, s := range append(slices.Clone(o.StreamConfig.Sources), o.StreamConfig.Mirror) {
		if s != nil {
			all = append(all, origin{name: s.Name, remote: s.External != nil || s.Domain != "",
				filtered: s.FilterSubject != "" || len(s.SubjectTransforms) > 0,
				starts:   s.OptStartSeq > 0 || s.OptStartTime != nil})
		}
	}
	return all
}

func originNames(o workload.Object) (names []string) {
	for _, s := range origins(o) {
		names = append(names, s.name)
	}
	return names
}

// incomparable tells why a copy need not have exactly the messages that test clients read back from
// its origins, or returns "".
func (f Promises) incomparable(o workload.Object) string {
	own := *o.StreamConfig
	own.Mirror, own.Sources = nil, nil
	for _, s := range origins(o) {
		at := slices.IndexFunc(f.Workloads, func(l load.Spec) bool { return l.Do == load.Publish && l.To == s.name })
		switch {
		case s.remote:
			return s.name + " is in another account or domain"
		case at < 0:
			return "no test client of the kind 'publish' writes to " + s.name
		case s.filtered || own.SubjectTransform != nil:
			return "it filters or transforms subjects"
		case s.starts || own.FirstSeq > 0:
			return "it has a start of its own"
		case own.MaxMsgSize > 0:
			return "it limits the size of messages"
		}
	}
	switch {
	case len(own.Subjects) > 0:
		return "it also has subjects of its own"
	case f.AllowLoss:
		return "the file says 'lost_messages: any'"
	}
	return workload.Deletes(own)
}

// copies are the mirrors and sourcing streams that can be compared with their origins.
func (f Promises) copies() (all []workload.Object) {
	for _, o := range f.Objects {
		if len(origins(o)) > 0 && f.incomparable(o) == "" {
			all = append(all, o)
		}
	}
	return all
}

func copied(o workload.Object) reports.Claim {
	return engine.Claim("copy-"+strings.ToLower(o.Stream),
		fmt.Sprintf("%s has every message of %s, once and in order.", o.Stream, strings.Join(originNames(o), " and ")),
		check.StreamCopy{Target: o.Stream, Origins: originNames(o), Mirror: o.StreamConfig.Mirror != nil})
}

// copyReader reads back a copy that [workload.Objects] has created with the user's settings.
type copyReader struct{ workload.Copy }

func readerOf(o workload.Object) *copyReader {
	if m := o.StreamConfig.Mirror; m != nil {
		return &copyReader{workload.Copy{Target: o.Stream, Mirror: m.Name}}
	}
	return &copyReader{workload.Copy{Target: o.Stream, Sources: originNames(o)}}
}

// Setup implements workload.Workload.
func (w *copyReader) Setup(ctx context.Context, e *workload.Env) error {
	return w.Connect(ctx, e, "copy", 1)
}

// unexamined is "" for an object whose messages a claim is about.
func (f Promises) unexamined(o workload.Object) string {
	switch {
	case o.ConsumerConfig != nil:
		return fmt.Sprintf("The consumer %s of %s: it is created, but no claim is about its state or its deliveries.",
			o.ConsumerConfig.Durable, o.Stream)
	case len(origins(o)) > 0:
		if why := f.incomparable(o); why != "" {
			return fmt.Sprintf("The messages of %s: they are not compared with %s, because %s.", title(o),
				strings.Join(originNames(o), " and "), why)
		}
	case !slices.ContainsFunc(f.Workloads, func(l load.Spec) bool {
		return l.Stream() == o.Stream && !reads(l)
	}):
		return fmt.Sprintf("The messages of %s: no test client writes to it, so a lost one is not noticed.", title(o))
	}
	return ""
}

// title is such as "the mirror COPY".
func title(o workload.Object) string {
	if name, ok := strings.CutPrefix(o.Stream, "KV_"); ok {
		return fmt.Sprintf("the bucket %s (%s)", name, o.Stream)
	}
	if name, ok := strings.CutPrefix(o.Stream, "OBJ_"); ok {
		return fmt.Sprintf("the object store %s (%s)", name, o.Stream)
	}
	if o.StreamConfig.Mirror != nil {
		return "the mirror " + o.Stream
	}
	return "the stream " + o.Stream
}
