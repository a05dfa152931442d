// Package inventory records which sequences a stream holds at moments during a run.
//
// Reading a stream back at the end cannot reveal the loss of a message that a limit or a purge would have removed by
// then anyway. An inventory, taken from the stream leader's stream info, can. See [history.Inventory].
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
	// Interval is the time between two inventories of a stream.
	Interval = time.Second
	// timeout is short, so that a request that is lost during a fault does not hold up later inventories for long.
	timeout = 2 * time.Second
	// MaxDeleted is the largest number of deleted sequences that the stream leader is asked to list. With more, the
	// inventory is partial.
	MaxDeleted = 10_000
)

// Take records an inventory of a stream in the history, under the name target. It returns the stream leader's
// response, or nil if the stream does not exist or no leader responded; that outcome is recorded too.
func Take(ctx context.Context, js jetstream.JetStream, rec *history.Recorder,
	stream, target string) *jetstream.StreamInfo {
	inv := history.Inventory{Target: target, Asked: rec.Now(), Status: history.StreamSilence}
	info, err := leaderInfo(ctx, js, stream)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		inv.Status = history.StreamAbsent
	case err == nil:
		inv = withState(inv, info.State)
	}
	rec.Inventory(inv)
	return info
}

// IsRecorded reports whether the history has an inventory of target. Histories from older versions have none, so a
// claim that needs inventories applies only if IsRecorded is true.
func IsRecorded(h *history.History, target string) bool {
	return slices.ContainsFunc(h.Inventories, func(v history.Inventory) bool { return v.Target == target })
}

// leaderInfo returns the stream info from the stream leader, with the deleted sequences unless there are more than
// MaxDeleted.
func leaderInfo(ctx context.Context, js jetstream.JetStream, stream string) (*jetstream.StreamInfo, error) {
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
	if err := CheckHasLeader(info); err != nil {
		return nil, err
	}
	return info, nil
}

// CheckHasLeader returns an error if info describes a replicated stream that has no leader. Such info cannot be
// trusted: without a leader any replica may respond, even an empty one.
func CheckHasLeader(info *jetstream.StreamInfo) error {
	if info.Cluster != nil && info.Cluster.Leader == "" && info.Config.Replicas > 1 {
		return fmt.Errorf("%s has no leader", info.Config.Name)
	}
	return nil
}

// withState returns inv with the sequences that state shows.
func withState(inv history.Inventory, state jetstream.StreamState) history.Inventory {
	inv.Status, inv.First, inv.Last = history.StreamFound, state.FirstSeq, state.LastSeq
	if state.Msgs == 0 {
		inv.First = inv.Last + 1
		return inv
	}
	deleted := slices.Compact(slices.Sorted(slices.Values(state.Deleted)))
	// The gaps are complete only if stored and deleted messages add up to the whole range.
	inv.Partial = state.Msgs+uint64(len(deleted)) != inv.Last-inv.First+1
	for _, seq := range deleted {
		if n := len(inv.Gaps); n > 0 && inv.Gaps[n-1][1]+1 == seq {
			inv.Gaps[n-1][1] = seq
		} else {
			inv.Gaps = append(inv.Gaps, [2]uint64{seq, seq})
		}
	}
	return inv
}
