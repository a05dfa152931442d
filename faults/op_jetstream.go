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

// This file has the JetStream API requests that operator actions share. An operator action is a test step that changes
// a stream or consumer as an operator would. Its console (op_console.go) is its session with the cluster, and knows the
// target. A successful response does not prove that a change took effect, so console.apply also polls a probe, a
// function that reads the state once, until it sees the goal. The change is recorded in the history, so that the
// checkers do not mistake it for a failure.

// jetStreamMechanism begins the description of an action's mechanism in the manual.
const jetStreamMechanism = "a request to the JetStream API; "

// jetStreamInfo is the part of a stream info or consumer info response that actions use.
type jetStreamInfo struct {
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

// apiSubjectToken returns the token for the target in JetStream API subjects.
func (c *console) apiSubjectToken() string {
	if c.Target.Consumer != "" {
		return "CONSUMER"
	}
	return "STREAM"
}

// fetchInfo requests the target's stream or consumer info once. A response from a group without a leader
// is a transient error.
func (c *console) fetchInfo(ctx context.Context) (jetStreamInfo, error) {
	var i jetStreamInfo
	r := c.apiRequest(c.apiSubjectToken()+".INFO", nil /* body */, &i)
	// A new leader may drop a request, so start with a short timeout and lengthen it after each
	// failure.
	r.timeout = min(requestTimeout, time.Duration(1+c.failedRequests)*time.Second)
	if err := c.requestOnce(ctx, r); err != nil {
		return i, err
	}
	g := i.Cluster
	// A standalone server has no leader either, which is not an error.
	hasRaftGroup := g != nil && (g.Name != "" || len(g.Replicas) > 0)
	if hasRaftGroup && g.Leader == "" {
		c.closeConns() // so that the next attempt asks another node
		return i, fmt.Errorf("%s has no leader", c.targetName())
	}
	return i, nil
}

// read is like fetchInfo, but retries until the leader responds.
func (c *console) read(ctx context.Context) (i jetStreamInfo, err error) {
	err = c.retry(ctx, func() (err error) { i, err = c.fetchInfo(ctx); return err })
	return i, err
}

func isMissing(err error) bool { return hasCode(err, codeNoStream, codeNoConsumer) }

// probeGone is a probe whose goal is that the target does not exist.
func (c *console) probeGone(ctx context.Context) (Observation, error) {
	_, err := c.fetchInfo(ctx)
	switch {
	case isMissing(err):
		return probeResult(true, "%s does not exist", c.targetName())
	case err != nil:
		return Observation{}, err
	}
	return probeResult(false, "%s exists", c.targetName())
}

// deleteTarget deletes the target. was is its state before the deletion, for the history.
func (c *console) deleteTarget(ctx context.Context, was jetStreamInfo) error {
	return c.apply(ctx, c.apiRequest(c.apiSubjectToken()+".DELETE", nil, nil), c.probeGone, &history.Change{
		Kind: history.ChangeDeleted, Before: was.Config.String(), FirstSeq: was.State.First, LastSeq: was.State.Last})
}

// probeExists returns a probe whose goal is that the target exists. The probe stores the target's
// configuration in change.
func (c *console) probeExists(change *history.Change) probeFunc {
	return func(ctx context.Context) (Observation, error) {
		now, err := c.fetchInfo(ctx)
		switch {
		case isMissing(err):
			return probeResult(false, "%s does not exist", c.targetName())
		case err != nil:
			return Observation{}, err
		}
		change.After = now.Config.String()
		return probeResult(true, "%s exists, created at %s", c.targetName(), now.Created.UTC().Format(time.RFC3339Nano))
	}
}

// write builds, but does not send, the request that creates or updates the target. verb is "create" or "update".
func (c *console) write(verb string, cfg config, resp any) request {
	if c.Target.Consumer == "" {
		return c.apiRequest("STREAM."+strings.ToUpper(verb), cfg, resp)
	}
	return c.apiRequest("CONSUMER.CREATE",
		map[string]any{"stream_name": c.Target.Stream, "config": cfg, "action": verb}, resp)
}

// createTarget creates the target, waits until it exists, and records the change.
func (c *console) createTarget(ctx context.Context, cfg config) error {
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
