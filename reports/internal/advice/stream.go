package advice

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/impact"
	"github.com/unibus/unibus/sut/knownbugs"
)

// stream is what a record tells about one stream.
type stream struct {
	knownbugs.Stream
	name   string
	nodes  []string // that may have had its replicas
	spare  int      // how many of them had none, if the record does not tell which
	faults []history.FaultRun

	run       Failure
	clustered bool
}

// parameters are those of checkers that tell about their streams.
type parameters struct {
	Check              check.Spec
	Target, Consumer   string
	Targets, Consumers []string
	MaxDeliver         int `json:"max_deliver"`
}

// streams returns those of the claim. A claim that names none is about all.
func (f Failure) streams() (all []*stream) {
	var p parameters
	_ = json.Unmarshal(f.Spec.Params, &p)  // the checker has read them
	_ = json.Unmarshal(p.Check.Params, &p) // of check.Trimmed; others have none
	targets := append(p.Targets, p.Target)
	var described []history.Metadata
	for _, e := range f.History.Events {
		if m, ok := e.Metadata(); ok && m.Config != "" {
			described = append(described, m)
			if p.Target == "" && len(p.Targets) == 0 {
				targets = append(targets, m.Target)
			}
		}
	}
	slices.Sort(targets)
	for _, target := range slices.Compact(targets) {
		if target != "" {
			all = append(all, f.stream(target, p, described))
		}
	}
	return all
}

func (f Failure) stream(target string, p parameters, described []history.Metadata) *stream {
	s := &stream{name: path.Base(target), run: f}
	s.Storage = "file" // as the streams of test clients have, which no record describes
	s.faults = slices.DeleteFunc(history.Faults(f.History), func(x history.FaultRun) bool {
		return x.Noop || x.InForce == 0
	})
	group := ""
	for _, m := range described {
		use := cmp.Or(m.Use, &history.Use{Name: m.Target})
		ofTarget := m.Target == target || m.Target == "KV_"+target || use.Group == target || use.Bucket == target
		byNameAlone := m.Use == nil && m.Target == s.name
		if !ofTarget && !byNameAlone {
			continue
		}
		s.name, group = use.Name, cmp.Or(use.Group, group)
		_ = json.Unmarshal([]byte(m.Config), &s.Stream) // the server wrote it
		for _, c := range m.Consumers {
			var config knownbugs.Consumer
			if (p.Consumer == "" || p.Consumer == c.Name) && json.Unmarshal([]byte(c.Config), &config) == nil {
				s.Consumers = append(s.Consumers, config)
			}
		}
	}
	if cmp.Or(p.Check.Checker, f.Spec.Checker) == (check.WorkQueue{}).Name() {
		s.Retention, s.Consumers = "workqueue", append(s.Consumers, knownbugs.Consumer{MaxDeliver: p.MaxDeliver})
		if len(p.Consumers) > 0 {
			s.Retention = "interest"
		}
	}
	s.place(f.History, group)
	s.narrow(f.History)
	return s
}

// is reports whether a name is that of the stream, or of its bucket.
func (s *stream) is(name string) bool {
	return strings.TrimPrefix(name, "KV_") == strings.TrimPrefix(s.name, "KV_")
}

// place finds the nodes of the stream: those with a replica at the end, and those that were removed.
func (s *stream) place(h *history.History, group string) {
	var all []string
	for _, e := range h.Events {
		if e.Kind == "node" {
			all = append(all, e.Nodes...)
		}
	}
	all = once(all)
	s.clustered = len(all) > 1
	for _, r := range h.Replicas {
		if r.Target == group || group == "" && s.is(path.Base(r.Target)) {
			s.nodes, s.Replicas = append(s.nodes, r.Node), cmp.Or(s.Replicas, r.Replicas)
		}
	}
	s.Replicas = cmp.Or(s.Replicas, min(len(all), 3))
	if len(once(s.nodes)) < s.Replicas {
		s.nodes, s.spare = all, max(len(all)-s.Replicas, 0)
	}
	for _, x := range s.faults {
		if x.Kind == "peer-remove" {
			s.nodes = append(s.nodes, x.Nodes...)
		}
	}
}

func once(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }

func (s *stream) majority() int { return s.Replicas/2 + 1 }

func (s *stream) quorum() string {
	if s.Replicas == 1 {
		return "its only replica"
	}
	return fmt.Sprintf("%d of its %d replicas", s.majority(), s.Replicas)
}

type span struct{ from, to int64 }

const never = math.MaxInt64

func with(trait history.FaultTraits) func(history.FaultRun) bool {
	return func(x history.FaultRun) bool { return x.Traits.Has(trait) }
}

func takesDown(x history.FaultRun) bool {
	return x.Traits.Has(history.FaultEndsProcess) || impact.Of(x.Kind).Has(impact.Freezes|impact.Isolates)
}

// spans returns the times in which faults of a sort held that many replicas at once.
func (s *stream) spans(sort func(history.FaultRun) bool, replicas int) (all []span) {
	for _, last := range s.faults {
		var ends []int64
		for _, node := range once(s.nodes) {
			end := int64(0)
			for _, x := range s.faults {
				if x.Action && replicas != 1 { // an operator takes one node after the other
					continue
				}
				if sort(x) && x.Decided <= last.Decided && slices.Contains(x.Nodes, node) {
					end = max(end, endOf(x))
				}
			}
			ends = append(ends, end)
		}
		slices.Sort(ends)
		if i := len(ends) - s.spare - max(replicas, 1); i >= 0 && ends[i] > last.Decided {
			all = append(all, span{last.Decided, ends[i]})
		}
	}
	return all
}

func endOf(x history.FaultRun) int64 {
	if x.Action || x.Healing != 0 {
		return x.Until()
	}
	return never
}
