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

// info is what the leader of a stream or consumer says about it.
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
	Cluster *raftGroup `json:"cluster"` // nil, or without a name, on a server without a cluster
}

// raftGroup is a group as its leader describes it.
type raftGroup struct {
	Name     string         `json:"name"` // of the cluster
	Leader   cluster.NodeID `json:"leader"`
	Replicas []raftPeer     `json:"replicas"` // without the leader
}

type raftPeer struct {
	Name    cluster.NodeID `json:"name"`
	ID      string         `json:"peer"`
	Current bool           `json:"current"`
}

// peers lists the members in the order of their names.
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

// kind is the API's word for the target.
func (c *console) kind() string {
	if c.Target.Consumer != "" {
		return "CONSUMER"
	}
	return "STREAM"
}

// info asks once about the target. An answer that is not the leader's is an error.
func (c *console) info(ctx context.Context) (info, error) {
	var i info
	r := c.api(c.kind()+".INFO", nil, &i)
	r.within = min(attemptBound, time.Duration(1+c.misses)*time.Second) // a new leader may drop a request
	if err := c.ask(ctx, r); err != nil {
		return i, err
	}
	if g := i.Cluster; g != nil && g.Leader == "" && (g.Name != "" || len(g.Replicas) > 0) {
		c.hangUp()
		return i, fmt.Errorf("%s has no leader", c.object())
	}
	return i, nil
}

// read asks about the target until its leader answers.
func (c *console) read(ctx context.Context) (i info, err error) {
	err = c.retry(ctx, func() (err error) { i, err = c.info(ctx); return err })
	return i, err
}

func isMissing(err error) bool { return hasCode(err, codeNoStream, codeNoConsumer) }

// probeGone sees that the target does not exist.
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

// remove deletes the target, which was as described.
func (c *console) remove(ctx context.Context, was info) error {
	return c.apply(ctx, c.api(c.kind()+".DELETE", nil, nil), c.probeGone, &history.Change{
		Kind: history.ChangeDeleted, Before: was.Config.String(), FirstSeq: was.State.First, LastSeq: was.State.Last})
}

// probeThere sees that the target exists, and notes its configuration in the change.
func (c *console) probeThere(change *history.Change) probeFunc {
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

// write makes the request that creates or updates the target. verb is "create" or "update".
func (c *console) write(verb string, cfg config, answer any) request {
	if c.Target.Consumer == "" {
		return c.api("STREAM."+strings.ToUpper(verb), cfg, answer)
	}
	return c.api("CONSUMER.CREATE", map[string]any{"stream_name": c.Target.Stream, "config": cfg, "action": verb}, answer)
}

// create creates the target.
func (c *console) create(ctx context.Context, cfg config) error {
	change := &history.Change{Kind: history.ChangeCreated, After: cfg.String()}
	return c.apply(ctx, c.write("create", cfg.withoutServerMetadata(), nil), c.probeThere(change), change)
}

// orAsBefore brings a deleted stream back with changed settings. If the server refuses those, it
// brings it back as it was, so that the plan's mistake does not look like a lost stream.
func orAsBefore(was, set config, bringBack func(config) error) error {
	err := bringBack(was.with(set))
	if errors.Is(err, ErrRefused) && len(set) > 0 {
		if again := bringBack(was); again != nil {
			return again
		}
	}
	return err
}
