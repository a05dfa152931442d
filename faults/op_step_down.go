package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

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
		Mechanism: byJetStreamAPI + "another node must then lead",
	}, stepDownParams{}, func(p stepDownParams, c *console) (operation, error) {
		c.requires.System = c.Target.Stream == ""
		return &stepDown{console: c, preferred: cluster.NodeID(p.Preferred)}, nil
	})
}

type stepDown struct {
	*console
	preferred cluster.NodeID
	before    *raftGroup
}

func (s *stepDown) fits(t cluster.Topology) error {
	if len(t.Nodes()) == 1 {
		return errors.New("a single node has no leader that could step down")
	}
	return checkNodeParam(t, "preferred", string(s.preferred))
}

func (s *stepDown) group(ctx context.Context) (*raftGroup, error) {
	if s.Target.Stream == "" {
		return s.meta(ctx)
	}
	now, err := s.info(ctx)
	return now.Cluster, err
}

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
	case len(peers) < 2 && (s.preferred == "" || !slices.Contains(peers, s.preferred)):
		return refusef("%s has one replica, so no other node can lead it", s.object())
	case s.preferred != "" && !slices.Contains(peers, s.preferred):
		return refusef("%s is on %s, so %s cannot lead it", s.object(), s.before, s.preferred)
	}
	return nil
}

func (s *stepDown) perform(ctx context.Context) (err error) {
	r := s.api(s.kind()+".LEADER.STEPDOWN", nil, nil)
	if s.Target.Stream == "" {
		r = request{as: s.system(), subject: "$JS.API.META.LEADER.STEPDOWN"}
	}
	if s.preferred != "" {
		r.body = map[string]any{"placement": map[string]any{"preferred": s.preferred}}
	}
	for range maxStepDownAttempts {
		if err = s.send(ctx, r, s.probe); err != nil {
			return err
		}
		if err = s.await(ctx, electionTimeout, s.probe); !errors.Is(err, errNoEffect) {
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
		return observed(s.before.Leader == s.preferred, "%s leads %s", s.before.Leader, s.object())
	}
	return observed(s.preferred == "" || now.Leader == s.preferred, "%s leads %s; before: %s", now.Leader, s.object(),
		s.before.Leader)
}
