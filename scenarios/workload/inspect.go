package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/inventory"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// Limits for inspecting a stream.
const (
	inspectEvery = 250 * time.Millisecond
	// missingFor is how long "no such stream" must be the only answer until it counts: nodes that have
	// just started do not know all streams yet.
	missingFor      = 5 * time.Second
	describeTimeout = 15 * time.Second
)

// Names of the descriptions that [Described] records.
const (
	DescribedFirst = "described at the start"
	DescribedLast  = "described at the end"
)

// Described records how the cluster describes streams, before and after the other workloads. List
// it behind the workloads that create the streams.
type Described struct {
	Streams []string // names; a bucket's stream is "KV_" and its name
	Group
}

var _ Workload = (*Described)(nil)

// Name implements Workload.
func (w *Described) Name() string { return "descriptions of streams" }

// Setup implements Workload.
func (w *Described) Setup(ctx context.Context, e *Env) error {
	return w.inspect(ctx, e, DescribedFirst)
}

// Drain implements Workload.
func (w *Described) Drain(ctx context.Context, e *Env) error { return w.inspect(ctx, e, DescribedLast) }

func (w *Described) inspect(ctx context.Context, e *Env, name string) error {
	var errs []error
	for _, stream := range w.Streams {
		errs = append(errs, e.Inspect(ctx, name, stream, describeTimeout))
	}
	return errors.Join(errs...)
}

// Inspect records how the cluster describes a stream, and each node's health at that moment. It
// asks until the answer is definite or the time limit ends.
func (e *Env) Inspect(ctx context.Context, name, stream string, within time.Duration) error {
	return e.With(ctx, "inspector", func(c *Client) error {
		m := c.describe(ctx, stream, within)
		_, m.Healthz = e.HealthStatus(ctx)
		e.Recorder.Event(history.MetadataEvent(name, m))
		return ctx.Err()
	})
}

// describe polls until a leader describes the stream, or until it was reported missing for
// missingFor without a break.
func (c *Client) describe(ctx context.Context, target string, within time.Duration) history.Metadata {
	m := history.Metadata{Target: target, Status: history.StreamSilence}
	var missing time.Time
	err := pace.Until(ctx, within, inspectEvery, func(ctx context.Context) error {
		s, err := c.streamInfo(ctx, target)
		switch {
		case errors.Is(err, jetstream.ErrStreamNotFound):
			if missing.IsZero() {
				missing = time.Now()
			}
			if time.Since(missing) < missingFor {
				return err
			}
			m.Status, m.Err = history.StreamAbsent, Shorten(err.Error())
			return nil
		case err != nil:
			missing = time.Time{}
			return err
		}
		m = *s
		return nil
	})
	if err != nil {
		m.Err = Shorten(err.Error())
	}
	return m
}

// streamInfo returns the description by the stream's leader. Without a leader it fails.
func (c *Client) streamInfo(ctx context.Context, target string) (*history.Metadata, error) {
	ctx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	s, err := c.JS.Stream(ctx, target)
	if err != nil {
		return nil, err
	}
	info := s.CachedInfo()
	if err := requireLeader(info); err != nil {
		return nil, err
	}
	cfg := info.Config
	cfg.Metadata = nil // servers from 2.11 on write their own version into it
	b, err := json.Marshal(cfg)
	if err != nil {
		return nil, fmt.Errorf("encode the configuration of %s: %w", target, err)
	}
	m := &history.Metadata{Target: target, Status: history.StreamFound,
		Created: info.Created.UTC().Format(time.RFC3339Nano), Config: string(b),
		Replicas: info.Config.Replicas, First: info.State.FirstSeq, Last: info.State.LastSeq, Msgs: info.State.Msgs,
		Bytes: info.State.Bytes}
	if info.Cluster != nil {
		m.Leader = info.Cluster.Leader
	}
	return m, nil
}

// requireLeader returns an error for a stream without a leader.
func requireLeader(info *jetstream.StreamInfo) error {
	return inventory.CheckHasLeader(info)
}

// LeadFrom makes a node the leader of a stream. The leader steps down, in favour of that node where
// it supports this (2.11 and later).
func (e *Env) LeadFrom(ctx context.Context, stream string, node cluster.NodeID, within time.Duration) error {
	return e.With(ctx, "inspector", func(c *Client) error {
		err := pace.Until(ctx, within, inspectEvery, func(ctx context.Context) error {
			m, err := c.streamInfo(ctx, stream)
			if err != nil || m.Leader == string(node) {
				return err
			}
			if err := c.stepDown(ctx, "STREAM", stream, node); err != nil {
				return err
			}
			return fmt.Errorf("%s leads", m.Leader)
		})
		if err != nil {
			return fmt.Errorf("move the leadership of %s to %s: %w", stream, node, err)
		}
		return nil
	})
}

// stepDown asks the leader of a "STREAM" or a "CONSUMER" to hand over to a node.
func (c *Client) stepDown(ctx context.Context, kind, target string, node cluster.NodeID) error {
	b, err := json.Marshal(map[string]any{"placement": map[string]any{"preferred": node}})
	if err != nil {
		return fmt.Errorf("encode request: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	resp, err := c.nc.RequestWithContext(ctx, c.api(kind+".LEADER.STEPDOWN."+target), b)
	if err != nil {
		return err
	}
	var a struct {
		Error *jetstream.APIError `json:"error"`
	}
	if err := json.Unmarshal(resp.Data, &a); err != nil {
		return fmt.Errorf("%w: %w", ErrBadAnswer, err)
	}
	if a.Error != nil {
		return a.Error
	}
	return nil
}

// HealthStatus returns whether every node's /healthz is 200, and the status codes.
func (e *Env) HealthStatus(ctx context.Context) (healthy bool, codes map[string]int) {
	healthy, codes = true, map[string]int{}
	for _, n := range e.Cluster.Nodes() {
		code, _, err := observe.Get(ctx, n.Endpoints().Ready)
		if err != nil {
			code = 0
		}
		healthy, codes[string(n.ID())] = healthy && code == http.StatusOK, code
	}
	return healthy, codes
}
