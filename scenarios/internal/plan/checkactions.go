package plan

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster"
)

// checkRoom returns an error if no cluster has the nodes that a step asks for a stream or a
// consumer. Nodes that join later count.
func (p Plan) checkRoom(s engine.StepSpec) error {
	var args struct {
		Tags []string
		Set  struct {
			Replicas    int
			NumReplicas int `json:"num_replicas"`
			Placement   struct{ Tags []string }
		}
	}
	if s.Target.Stream == "" || json.Unmarshal(s.Args, &args) != nil {
		return nil //nolint:nilerr // the step's definition reports wrong parameters
	}
	replicas, largest := cmp.Or(args.Set.NumReplicas, args.Set.Replicas), 0
	for _, c := range p.Layout().Clusters {
		if c.LeafOf == "" && s.Target.Domain == "" || c.Domain == s.Target.Domain {
			largest = max(largest, len(c.Nodes))
		}
	}
	switch {
	case replicas > maxReplicas:
		return fmt.Errorf("%s asks for %d replicas, and nats-server takes up to %d", s.Verb, replicas, maxReplicas)
	case replicas > largest:
		return fmt.Errorf("%s asks for %d replicas, and the cluster has %d nodes: change 'size', or use add-node",
			s.Verb, replicas, largest)
	}
	return p.checkTags(slices.Concat(args.Tags, args.Set.Placement.Tags))
}

// checkTags returns an error for a tag that no node has. A configuration or a reload may give any.
func (p Plan) checkTags(tags []string) error {
	if slices.ContainsFunc(p.Steps, func(s engine.StepSpec) bool { return s.Verb == reload }) ||
		slices.ContainsFunc(p.configs(), func(c *cluster.ServerConfig) bool { return c.Settings["server_tags"] != nil }) {
		return nil
	}
	for _, tag := range tags {
		if !strings.HasPrefix(tag, "!") && !slices.ContainsFunc(p.Layout().Nodes(), func(n cluster.NodeSpec) bool {
			return slices.ContainsFunc(n.Tags, func(own string) bool { return strings.EqualFold(own, tag) })
		}) {
			return fmt.Errorf("no node has the tag %s: add it to the 'tags' of a cluster or of single nodes", tag)
		}
	}
	return nil
}

// checkRemoved returns an error if peer-remove names an unknown stream, or leaves no node.
func (p Plan) checkRemoved(s engine.StepSpec, objects []planner.Object) error {
	var args struct{ Stream string }
	_ = json.Unmarshal(s.Args, &args) // the step's definition reports wrong parameters
	switch t := s.Target; {
	case s.Verb != peerRemove:
	case args.Stream != "" && p.App == nil:
		return checkStream(faults.Target{Stream: args.Stream}, objects)
	case args.Stream == "" && t.String() == "all":
		return errors.New("peer-remove of all nodes leaves no cluster: name the nodes that leave")
	}
	return nil
}

// checkNotDeleted returns an error if a step aims at a stream that an earlier one has deleted.
func (p Plan) checkNotDeleted(i int) error {
	s, deleted := p.Steps[i], false
	if !slices.ContainsFunc(p.Steps, func(x engine.StepSpec) bool { return x.Verb == deleteStream }) {
		return nil
	}
	for _, x := range p.earlier(i) {
		t := s.Target
		if t.Consumer = ""; x.Target.Group() == t.Group() {
			deleted = x.Verb == deleteStream || deleted && !requires(x).Backup
		}
	}
	if deleted && !requires(s).Backup && p.App == nil && s.Verb != deleteStream && s.Verb != deleteConsumer {
		return fmt.Errorf("an earlier step deletes %s: use recreate-stream in its place", s.Target.Stream)
	}
	return nil
}
