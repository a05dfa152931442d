package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

const byJetStreamAPI = "a request to the JetStream API; "

// info is the part of a stream info or consumer info response that actions use.
type info struct {
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
	Config  config    `json:"config"`
	State   struct {
		Messages uint64            `json:"messages"`
		First    uint64            `json:"first_seq"`
		Last     uint64            `json:"last_seq"`
		Subjects map[string]uint64 `json:"subjects"`
	} `json:"state"`
	Cluster *raftGroup `json:"cluster"` // nil or unnamed on a standalone server
}

// raftGroup is a Raft group as reported by its leader.
type raftGroup struct {
	Name     string         `json:"name"` // the cluster's name
	Leader   cluster.NodeID `json:"leader"`
	Replicas []raftPeer     `json:"replicas"` // without the leader
}

type raftPeer struct {
	Name    cluster.NodeID `json:"name"`
	ID      string         `json:"peer"`
	Current bool           `json:"current"`
}

// peers returns the sorted names of all members, including the leader.
func (g *raftGroup) peers() []cluster.NodeID {
	if g == nil {
		return nil
	}
	ids := []cluster.NodeID{g.Leader}
	for _, p := range g.Replicas {
		ids = append(ids, p.Name)
	}
	slices.Sort(ids)
	return ids
}

func (g *raftGroup) String() string {
	if g == nil {
		return "a server without a cluster"
	}
	return fmt.Sprintf("%s (leader %s)", strings.Join(cluster.Names(g.peers()), ", "), g.Leader)
}

// kind returns the token for the target in JetStream API subjects.
func (c *console) kind() string {
	if c.Target.Consumer != "" {
		return "CONSUMER"
	}
	return "STREAM"
}

// info requests the target's stream or consumer info once. A response from a group without a leader
// is a transient error.
func (c *console) info(ctx context.Context) (info, error) {
	var i info
	r := c.api(c.kind()+".INFO", nil, &i)
	// A new leader may drop a request, so start with a short timeout and lengthen it after each
	// failure.
	r.timeout = min(requestTimeout, time.Duration(1+c.failedRequests)*time.Second)
	if err := c.ask(ctx, r); err != nil {
		return i, err
	}
	if g := i.Cluster; g != nil && g.Leader == "" && (g.Name != "" || len(g.Replicas) > 0) {
		c.closeConns()
		return i, fmt.Errorf("%s has no leader", c.object())
	}
	return i, nil
}

// read is like info, but retries until the leader responds.
func (c *console) read(ctx context.Context) (i info, err error) {
	err = c.retry(ctx, func() (err error) { i, err = c.info(ctx); return err })
	return i, err
}

func isMissing(err error) bool { return hasCode(err, codeNoStream, codeNoConsumer) }

// probeGone is a probe whose goal is that the target does not exist.
func (c *console) probeGone(ctx context.Context) (Observation, error) {
	_, err := c.info(ctx)
	switch {
	case isMissing(err):
		return observed(true, "%s does not exist", c.object())
	case err != nil:
		return Observation{}, err
	}
	return observed(false, "%s exists", c.object())
}

// remove deletes the target. was is its state before the deletion, for the history.
func (c *console) remove(ctx context.Context, was info) error {
	return c.apply(ctx, c.api(c.kind()+".DELETE", nil, nil), c.probeGone, &history.Change{
		Kind: history.ChangeDeleted, Before: was.Config.String(), FirstSeq: was.State.First, LastSeq: was.State.Last})
}

// probeExists returns a probe whose goal is that the target exists. The probe stores the target's
// configuration in change.
func (c *console) probeExists(change *history.Change) probeFunc {
	return func(ctx context.Context) (Observation, error) {
		now, err := c.info(ctx)
		switch {
		case isMissing(err):
			return observed(false, "%s does not exist", c.object())
		case err != nil:
			return Observation{}, err
		}
		change.After = now.Config.String()
		return observed(true, "%s exists, created at %s", c.object(), now.Created.UTC().Format(time.RFC3339Nano))
	}
}

// write builds the request that creates or updates the target. verb is "create" or "update".
func (c *console) write(verb string, cfg config, resp any) request {
	if c.Target.Consumer == "" {
		return c.api("STREAM."+strings.ToUpper(verb), cfg, resp)
	}
	return c.api("CONSUMER.CREATE", map[string]any{"stream_name": c.Target.Stream, "config": cfg, "action": verb}, resp)
}

// create creates the target, waits until it exists, and records the change.
func (c *console) create(ctx context.Context, cfg config) error {
	change := &history.Change{Kind: history.ChangeCreated, After: cfg.String()}
	return c.apply(ctx, c.write("create", cfg.withoutServerMetadata(), nil), c.probeExists(change), change)
}

// tryNewConfig calls recreateStream to bring back a deleted stream with set applied to its
// original configuration. If the server rejects the new settings, it brings the stream back
// unchanged and still returns the rejection. Otherwise a mistake in the test plan would look like a
// lost stream.
func tryNewConfig(was, set config, recreateStream func(config) error) error {
	err := recreateStream(was.with(set))
	if errors.Is(err, ErrRefused) && len(set) > 0 {
		if fallbackErr := recreateStream(was); fallbackErr != nil {
			return fallbackErr
		}
	}
	return err
}
