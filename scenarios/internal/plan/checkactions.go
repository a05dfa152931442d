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

// This file validates operator actions against the rest of the plan. A fault's own definition sees only its parameters
// and the topology, so it cannot tell, for example, that an earlier step has deleted its stream.
//
// An operator action is a step that does what an administrator would, such as move-stream.

// checkPlacement returns an error if a step asks for more replicas than any eligible cluster has nodes, or for a
// placement tag that no node has. Nodes that join later count too.
func (p Plan) checkPlacement(s engine.StepSpec) error {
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
	// The setting has two spellings.
	replicas := cmp.Or(args.Set.NumReplicas, args.Set.Replicas)
	largest := 0
	for _, c := range p.Layout().Clusters {
		inHubs := c.LeafOf == "" && s.Target.Domain == "" // a target without a domain is not on a leaf
		if inHubs || c.Domain == s.Target.Domain {
			largest = max(largest, len(c.Nodes))
		}
	}
	switch {
	case replicas > maxReplicas:
		return fmt.Errorf("%s asks for %d replicas, but nats-server allows at most %d", s.Verb, replicas, maxReplicas)
	case replicas > largest:
		return fmt.Errorf("%s asks for %d replicas, but the cluster has only %d nodes: change 'size', or use add-node",
			s.Verb, replicas, largest)
	}
	return p.checkTags(slices.Concat(args.Tags, args.Set.Placement.Tags))
}

// checkTags returns an error for a placement tag that no node has. It accepts every tag if the user's configuration or
// a reload step may assign tags.
func (p Plan) checkTags(tags []string) error {
	reloads := slices.ContainsFunc(p.Steps, func(s engine.StepSpec) bool { return s.Verb == reload })
	configuresTags := slices.ContainsFunc(p.configs(), func(c *cluster.ServerConfig) bool {
		return c.Settings["server_tags"] != nil
	})
	if reloads || configuresTags {
		return nil
	}
	for _, tag := range tags {
		hasTag := func(n cluster.NodeSpec) bool {
			return slices.ContainsFunc(n.Tags, func(nodeTag string) bool { return strings.EqualFold(nodeTag, tag) })
		}
		excludes := strings.HasPrefix(tag, "!") // asks for nodes without the tag
		if !excludes && !slices.ContainsFunc(p.Layout().Nodes(), hasTag) {
			return fmt.Errorf("no node has the tag %s: add it to the 'tags' of a cluster or of single nodes", tag)
		}
	}
	return nil
}

// checkPeerRemove returns an error if a peer-remove step names an unknown stream or removes all nodes.
func (p Plan) checkPeerRemove(s engine.StepSpec, objects []planner.Object) error {
	var args struct{ Stream string }
	_ = json.Unmarshal(s.Args, &args) // the step's definition reports wrong parameters
	switch t := s.Target; {
	case s.Verb != peerRemove:
	case args.Stream != "" && p.App == nil: // the user's application may create streams that the plan does not list
		return checkStream(faults.Target{Stream: args.Stream}, objects)
	case args.Stream == "" && t.String() == "all":
		return errors.New("peer-remove of all nodes leaves no cluster: name the nodes that leave")
	}
	return nil
}

// checkNotDeleted returns an error if step i targets a stream that an earlier step has deleted and no step has
// restored. It makes an exception if the plan has an application, which may create the stream again.
func (p Plan) checkNotDeleted(i int) error {
	if !slices.ContainsFunc(p.Steps, func(x engine.StepSpec) bool { return x.Verb == deleteStream }) {
		return nil
	}
	s := p.Steps[i]
	stream := s.Target
	stream.Consumer = ""
	deleted := false
	for _, x := range p.stepsBefore(i) {
		if x.Target.Group() != stream.Group() { // Group identifies the stream, with its account and domain
			continue
		}
		if x.Verb == deleteStream {
			deleted = true
		} else if requirementsOf(x).Backup { // only a restore requires a backup
			deleted = false
		}
	}
	needsStream := !requirementsOf(s).Backup && s.Verb != deleteStream && s.Verb != deleteConsumer
	if deleted && needsStream && p.App == nil {
		return fmt.Errorf("an earlier step deletes %s: replace that step with recreate-stream", s.Target.Stream)
	}
	return nil
}
