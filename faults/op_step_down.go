package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// This file defines step-down, a test step that asks a Raft leader to step down through the JetStream API as an
// operator would. A target without a stream means the meta group. Like every operator action (op.go), it reads the
// initial state in prepare, makes the change in perform, and has a probe that reports whether the change is visible.

const (
	electionTimeout     = 15 * time.Second // long enough for an election that times out once
	maxStepDownAttempts = 4                // the old leader may win the election again
)

type stepDownParams struct {
	Preferred string `json:"preferred" doc:"the node that should lead next (nats-server 2.11 and later)"`
}

func defineStepDown() Definition {
	return defineAction(Definition{
		Name: "step-down", On: OnGroup, Doc: "makes the leader of a stream, a consumer or the meta group step down",
		Mechanism: jetStreamMechanism + "another node must then lead",
	}, stepDownParams{}, func(p stepDownParams, c *console) (operation, error) {
		c.requires.System = c.Target.Stream == "" // only the system account may ask the meta leader
		return &stepDown{console: c, preferred: cluster.NodeID(p.Preferred)}, nil
	})
}

type stepDown struct {
	*console  // the session with the cluster, and the target
	preferred cluster.NodeID
	before    *raftGroup // as read by prepare; nil on a standalone server
}

// fits validates the step against the topology, before any node starts.
func (s *stepDown) fits(t cluster.Topology) error {
	if len(t.Nodes()) == 1 {
		return errors.New("a single node has no leader that could step down")
	}
	return checkNodeParam(t, "preferred", string(s.preferred))
}

func (s *stepDown) group(ctx context.Context) (*raftGroup, error) {
	if s.Target.Stream == "" {
		return s.fetchMetaGroup(ctx)
	}
	now, err := s.fetchInfo(ctx)
	return now.Cluster, err
}

// prepare reads the current leader. It refuses a step that is impossible, so that it is not taken for a cluster
// failure.
func (s *stepDown) prepare(ctx context.Context) error {
	if s.preferred != "" {
		if err := s.requireRelease(ctx, "v2.11"); err != nil {
			return err
		}
	}
	err := s.retry(ctx, func() (err error) { s.before, err = s.group(ctx); return err })
	switch peers := s.before.peers(); {
	case err != nil:
		return err
	// A single replica is acceptable if it is the preferred node, because the goal then holds already.
	case len(peers) < 2 && (s.preferred == "" || !slices.Contains(peers, s.preferred)):
		return refusef("%s has one replica, so no other node can lead it", s.targetName())
	case s.preferred != "" && !slices.Contains(peers, s.preferred):
		return refusef("%s is on %s, so %s cannot lead it", s.targetName(), s.before, s.preferred)
	}
	return nil
}

func (s *stepDown) perform(ctx context.Context) (err error) {
	r := s.apiRequest(s.apiSubjectToken()+".LEADER.STEPDOWN", nil /* body */, nil /* response */)
	if s.Target.Stream == "" {
		r = request{as: s.systemLogin(), subject: "$JS.API.META.LEADER.STEPDOWN"}
	}
	if s.preferred != "" {
		r.body = map[string]any{"placement": map[string]any{"preferred": s.preferred}}
	}
	for range maxStepDownAttempts {
		if err = s.sendWithRetry(ctx, r, s.probe); err != nil {
			return err
		}
		// Ask again only if the wait ended without the probe seeing the goal.
		if err = s.awaitEffect(ctx, electionTimeout, s.probe); !errors.Is(err, errNoEffect) {
			return err
		}
	}
	return fmt.Errorf("%w (asked %d times)", err, maxStepDownAttempts)
}

// probe checks that the preferred node is the leader or, if there is no preference, that the leader
// has changed.
func (s *stepDown) probe(ctx context.Context) (Observation, error) {
	now, err := s.group(ctx)
	switch {
	case err != nil:
		return Observation{}, err
	case now == nil || now.Leader == s.before.Leader:
		// The leader is unchanged, which meets the goal only if it is the preferred node.
		return probeResult(s.before.Leader == s.preferred, "%s leads %s", s.before.Leader, s.targetName())
	}
	return probeResult(s.preferred == "" || now.Leader == s.preferred, "%s leads %s; before: %s", now.Leader,
		s.targetName(), s.before.Leader)
}
