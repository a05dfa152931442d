// Package inventory records which sequences a stream holds, while a run goes on.
package inventory

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

const (
	// Every is the time between two inventories of a stream.
	Every = time.Second
	// timeout is short, so that a request which a fault has swallowed does not delay the next.
	timeout = 2 * time.Second
	// MaxDeleted is the most deleted sequences that a leader is asked to list.
	MaxDeleted = 10_000
)

// Take records an inventory of a stream under a target. It returns the leader's answer, or nil.
func Take(ctx context.Context, js jetstream.JetStream, rec *history.Recorder,
	stream, target string) *jetstream.StreamInfo {
	v := history.Inventory{Target: target, Asked: rec.Now(), Status: history.StreamSilence}
	info, err := ask(ctx, js, stream)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		v.Status = history.StreamAbsent
	case err == nil:
		v = withState(v, info.State)
	}
	rec.Inventory(v)
	return info
}

// Taken reports whether a record has an inventory of a target. Claims that stored runs lack depend on it.
func Taken(h *history.History, target string) bool {
	return slices.ContainsFunc(h.Inventories, func(v history.Inventory) bool { return v.Target == target })
}

func ask(ctx context.Context, js jetstream.JetStream, stream string) (*jetstream.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s, err := js.Stream(ctx, stream)
	if err != nil {
		return nil, err
	}
	info := s.CachedInfo()
	if n := info.State.NumDeleted; n > 0 && n <= MaxDeleted {
		if info, err = s.Info(ctx, jetstream.WithDeletedDetails(true)); err != nil {
			return nil, err
		}
	}
	if err := Led(info); err != nil {
		return nil, err
	}
	return info, nil
}

// Led returns an error for a stream without a leader. Any replica describes it then, even an empty one.
func Led(info *jetstream.StreamInfo) error {
	if info.Cluster != nil && info.Cluster.Leader == "" && info.Config.Replicas > 1 {
		return fmt.Errorf("%s has no leader", info.Config.Name)
	}
	return nil
}

func withState(v history.Inventory, state jetstream.StreamState) history.Inventory {
	v.Status, v.First, v.Last = history.StreamFound, state.FirstSeq, state.LastSeq
	if state.Msgs == 0 {
		v.First = v.Last + 1
		return v
	}
	deleted := slices.Compact(slices.Sorted(slices.Values(state.Deleted)))
	v.Partial = state.Msgs+uint64(len(deleted)) != v.Last-v.First+1
	for _, seq := range deleted {
		if n := len(v.Gaps); n > 0 && v.Gaps[n-1][1]+1 == seq {
			v.Gaps[n-1][1] = seq
		} else {
			v.Gaps = append(v.Gaps, [2]uint64{seq, seq})
		}
	}
	return v
}
