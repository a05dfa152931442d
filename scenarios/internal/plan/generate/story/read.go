package story

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// This file describes the messages that a stream should hold and those that one replica does hold, in the same text
// format, so that a scenario can compare the two. A [Story] is a fixed sequence of JetStream calls with a known result,
// and a [Stream] is the client that performs them.

// describe formats one message, as in "3:S.a=payload".
func describe(seq uint64, subject, data string) string {
	return fmt.Sprintf("%d:%s=%s", seq, subject, data)
}

// Want returns the messages that the stream must hold after the story, in the format of [Stream.ReadReplica].
func (s Story) Want() string {
	var msgs []string
	for _, seq := range slices.Sorted(maps.Keys(s.wantSubjects)) {
		msgs = append(msgs, describe(seq, s.Name+"."+s.wantSubjects[seq], payload(seq)))
	}
	return fmt.Sprint(msgs)
}

// ReadReplica returns a description of the messages in node's replica. It first makes node the stream leader, because a
// client cannot choose which replica answers.
func (s *Stream) ReadReplica(ctx context.Context, e *workload.Env, node cluster.NodeID) (got string, err error) {
	lead := func() error { return e.LeadFrom(ctx, s.Name, node, callTimeout) }
	if err := lead(); err != nil {
		return "", err
	}
	// withStream retries the function until it succeeds or times out.
	err = s.withStream(ctx, "read at "+string(node), func(ctx context.Context, stream jetstream.Stream) error {
		msgs, err := list(ctx, stream)
		if err != nil {
			return err
		}
		after, err := stream.Info(ctx)
		if err != nil {
			return err
		}
		// Another replica may have answered some of the reads. Move the leadership back, and fail this attempt.
		if after.Cluster == nil || after.Cluster.Leader != string(node) {
			return errors.Join(fmt.Errorf("%s has lost the leadership", node), lead())
		}
		got = fmt.Sprint(msgs)
		return nil
	})
	return got, err
}

// list describes all messages in the stream, in order. It skips deleted sequences.
func list(ctx context.Context, s jetstream.Stream) (msgs []string, _ error) {
	for seq := range s.CachedInfo().State.LastSeq {
		if m, err := s.GetMsg(ctx, seq+1); err == nil {
			msgs = append(msgs, describe(m.Sequence, m.Subject, string(m.Data)))
		} else if !errors.Is(err, jetstream.ErrMsgNotFound) {
			return nil, err
		}
	}
	return msgs, nil
}
