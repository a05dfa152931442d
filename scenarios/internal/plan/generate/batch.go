package generate

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
)

// This file has the batch publishes that the random workload's clients (actors) pick from. Each run enables a random
// set of features, and an operation is picked in proportion to its weight. The operations ignore errors, because every
// reply is recorded in the history and checked after the run.

// batchArea covers atomic batches, which are stored completely or not at all, and fast batches, which use flow
// control.
func batchArea() area {
	atomics := []string{"atomic"}
	takesAtomic := func(s stream) bool { return s.takesPlainPublishes() && s.AllowAtomicPublish }
	var large sync.Once // at most one batch of a run is large
	return area{
		features: []Feature{
			{Name: "atomic", Doc: "clients publish batches that are stored whole or not at all", Since: v212, Weight: 3},
			{Name: "atomic_conditions", Doc: "batches expect sequences, and have ids and roll-ups", Since: "v2.12.1",
				Needs: atomics},
			{Name: "atomic_broken", Doc: "batches have gaps, or are abandoned", Since: v212, Needs: atomics},
			{Name: "atomic_eob", Doc: "batches end with a message that is not stored", Since: v214, Needs: atomics},
			{Name: "atomic_large", Doc: "one batch has as many messages as allowed, or one more", Since: v212,
				Needs: atomics},
			{Name: "batched", Doc: "clients publish fast batches under flow control", Since: v214, Weight: 2},
		},
		operations: []operation{
			{name: "atomic batch", feature: "atomic", weight: 12,
				do: onRandomStream(takesAtomic, func(a *actor, ctx context.Context, s stream) {
					const maxBatchSize = 1000 // nats-server's default limit
					size := oneOf(a, 1, 2, 2, 3, 3, 5, 12)
					if a.featureEnabled("atomic_large") && a.oneIn(200) {
						large.Do(func() { size = maxBatchSize + a.rand.IntN(2) })
					}
					a.sendBatch(ctx, a.randomBatch(s, size))
				})},
			{name: "fast batch", feature: "batched", weight: 8,
				do: onRandomStream(func(s stream) bool { return s.takesPlainPublishes() && s.AllowBatchPublish },
					(*actor).fastBatch)},
		},
		onNewConfig: func(a *actor, c *config) {
			c.AllowAtomicPublish = a.featureEnabled("atomic")
			c.AllowBatchPublish = a.featureEnabled("batched")
		},
		onUpdateConfig: func(a *actor, c *config) { // disabling batches abandons the open ones
			c.AllowAtomicPublish = a.sometimesUse("atomic") // true three times in four if the feature is enabled
			c.AllowBatchPublish = a.sometimesUse("batched")
		},
	}
}

// randomBatch returns the messages of an atomic batch. With "atomic_broken" one message may be missing, which leaves
// a gap or a batch without a commit.
func (a *actor) randomBatch(s stream, size int) (batch []*nats.Msg) {
	id := a.uniqueID()
	for i := range size {
		m := a.newMessage(s)
		m.Header.Set("Nats-Batch-Id", id)
		m.Header.Set("Nats-Batch-Sequence", strconv.Itoa(i+1))
		batch = append(batch, m)
	}
	if a.featureEnabled("atomic_conditions") {
		a.addCondition(s, batch)
	}
	commit := batch[size-1].Header
	commit.Set("Nats-Batch-Commit", "1")
	if a.featureEnabled("atomic_eob") && a.oneIn(3) {
		commit.Set("Nats-Batch-Commit", "eob")
	}
	if i := a.rand.IntN(size); a.featureEnabled("atomic_broken") && a.oneIn(5) {
		batch = slices.Delete(batch, i, i+1)
	}
	return batch
}

// addCondition may add a header that the server must check before it stores any message of the batch.
func (a *actor) addCondition(s stream, batch []*nats.Msg) {
	last := strconv.FormatUint(s.lastSeq, 10)
	anywhere := pick(a.rand, batch).Header
	switch a.rand.IntN(6) { // 4 and 5 add no header
	case 0:
		batch[0].Header.Set(jetstream.ExpectedLastSeqHeader, last)
	case 1:
		anywhere.Set(jetstream.ExpectedLastSubjSeqHeader, oneOf(a, "0", last))
	case 2:
		anywhere.Set(jetstream.MsgIDHeader, fmt.Sprint("batch-", a.rand.IntN(30))) // few IDs, so that some repeat
	case 3:
		if s.AllowRollup {
			anywhere.Set(jetstream.MsgRollup, jetstream.MsgRollupSubject)
		}
	}
}

// sendBatch publishes an atomic batch. It sometimes pauses halfway, so that other batches or a leader change can
// intervene.
func (a *actor) sendBatch(ctx context.Context, batch []*nats.Msg) {
	if half := len(batch) / 2; a.oneIn(3) {
		a.pipeline(ctx, batch[:half])
		await.Sleep(ctx, oneOf[time.Duration](a, 1, 20, 300)*time.Millisecond)
		batch = batch[half:]
	}
	if answers := a.pipeline(ctx, batch); len(answers) > 0 {
		_, _ = a.handlePubAck(answers[len(answers)-1])
	}
}

// fastBatch publishes a fast batch in the gap mode "fail". Each reply subject carries the flow control setting, the
// gap mode, the position in the batch and the operation. The final ack is recorded as the reply to the last message;
// flow control acks are not recorded.
func (a *actor) fastBatch(ctx context.Context, s stream) {
	const start, add, commit = 0, 1, 2 // the operation codes in the reply subject
	prefix := a.conn().NewInbox() + "." + a.uniqueID()
	control, err := a.conn().SubscribeSync(prefix + ".>")
	if err != nil {
		return // the connection is closed
	}
	defer func() { _ = control.Unsubscribe() }()
	size := oneOf(a, 1, 2, 4, 8, 16)
	flow := oneOf(a, 1, 3, 10)
	for i, step := 1, start; i <= size; i, step = i+1, add {
		if i == size {
			step = commit
		}
		m := a.newMessage(s)
		// nats-server's getFastBatch parses this as INBOX.BATCH-ID.FLOW.GAP-MODE.SEQUENCE.OPERATION.$FI.
		m.Reply = fmt.Sprintf("%s.%d.fail.%d.%d.$FI", prefix, flow, i, step)
		afterInbox := m.Reply[strings.LastIndex(prefix, "."):]
		a.sendFast(ctx, m, afterInbox, control, step == commit)
	}
}

// sendFast publishes one message of a fast batch, and waits for the final ack on control if the message commits the
// batch. reply is the part of m's reply subject after the inbox.
func (a *actor) sendFast(ctx context.Context, m *nats.Msg, reply string, control *nats.Subscription, commits bool) {
	op := a.newOp(history.Sent, m)
	op.Wire.Reply = reply
	a.client.Do(ctx, op, requestTimeout, func(ctx context.Context) error {
		if err := a.conn().PublishMsg(m); err != nil || !commits {
			return err
		}
		return a.awaitFinalAck(ctx, control, op)
	})
}

// awaitFinalAck adds a fast batch's final ack to op. It skips the control messages, which have a "type" field.
func (a *actor) awaitFinalAck(ctx context.Context, control *nats.Subscription, op *history.Op) error {
	for {
		answer, err := control.NextMsgWithContext(ctx)
		if err != nil {
			return fmt.Errorf("no final ack: %v", err) //nolint:errorlint // "no responders" may mean an earlier message
		}
		if !strings.Contains(string(answer.Data), `"type":`) {
			op.Wire.Answers = []history.Message{a.recordedReply(answer)}
			_, _ = a.handlePubAck(answer)
			return nil
		}
	}
}
