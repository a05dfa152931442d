package generate

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// This file gives streams and buckets skewed traffic. Each has three kinds of subjects:
//
//   - one hot subject, which is overwritten all the time;
//   - cold subjects, which are written once and later removed;
//   - settled subjects, which are written at the start and stay.
//
// Uniform traffic on a few subjects replaces all messages of a stream within a few blocks. The store then deletes its
// old blocks, and with them every trace of a removal that it recorded wrongly. With skewed traffic, a cold message is
// soon the last live one of its block, so its removal empties a block in the middle of the store. No client writes
// that subject again, so a message that returns after a crash is still there for the audit.
//
// The audit reads the streams back after the faults, and a model of JetStream's rules then checks all recorded replies.
// That is why the requests here ignore errors. A block is one message file of the server's file store.

// churn is the name of the feature.
const churn = "churn"

// hotKey is the suffix of the hot subject of every stream and bucket.
const hotKey = "a.1"

// churnArea returns the feature, its operations and its hooks. The weights are relative probabilities. It needs the
// feature "blocks", which makes blocks small (smallBlockSize), so that a few messages fill one.
func churnArea() area {
	cold := &coldSubjects{byStream: map[string][]coldSubject{}}
	write := func(a *actor, ctx context.Context, s stream) { cold.write(ctx, a, s) }
	remove := func(a *actor, ctx context.Context, s stream) { cold.remove(ctx, a, s) }
	return area{
		features: []Feature{{Name: churn, Weight: 4, Needs: []string{"blocks"},
			Doc: "one subject is overwritten all the time, and others are written once and later removed"}},
		operations: []operation{
			{name: "write cold subject", feature: churn, weight: 4, do: onRandomStream(stream.acceptsChurn, write)},
			{name: "remove cold subject", feature: churn, weight: 12, do: onRandomStream(stream.acceptsChurn, remove)},
		},
		onNewConfig: shapeForChurn, setup: cold.setUp, deleted: cold.forget,
	}
}

// shapeForChurn lets a stream overwrite and roll up messages. Half of the streams get one replica: then no Raft log
// repeats a removal after a crash, and no peer corrects the store.
func shapeForChurn(a *actor, c *config) {
	if !a.featureEnabled(churn) {
		return
	}
	c.MaxMsgsPerSubject = cmp.Or(c.MaxMsgsPerSubject, a.churnLimit())
	c.AllowRollup = true
	if a.oneIn(2) {
		c.Replicas = 1
	}
}

func (s stream) acceptsChurn() bool { return s.takesPlainPublishes() || isBucket(s) }

// churnLimit picks a max_msgs_per_subject with room for a cold subject's messages and their rollup. A lower limit
// would evict those messages before the rollup removes them.
func (a *actor) churnLimit() int64 { return oneOf[int64](a, 3, 5) }

// choosesHotSubject decides whether a request goes to the hot subject, as 15 of 16 do with churn.
func (a *actor) choosesHotSubject() bool { return a.featureEnabled(churn) && !a.oneIn(16) }

// subjectOf fills the wildcard of a stream's first subject with a key such as "a.1".
func subjectOf(s stream, key string) string {
	_, lastToken, _ := strings.Cut(key, ".")
	return strings.NewReplacer(">", key, "*", lastToken).Replace(s.Subjects[0])
}

// newSubject returns a subject of a stream that no other request has used.
func (a *actor) newSubject(s stream, kind string) string {
	return subjectOf(s, "a."+kind+strconv.FormatUint(a.idCounter.Add(1), 10))
}

// overwriteHot writes about the given number of bytes to the hot subject, in more messages than any churnLimit
// keeps.
func (a *actor) overwriteHot(ctx context.Context, s stream, bytes int) {
	messages := make([]*nats.Msg, 6)
	for i := range messages {
		messages[i] = &nats.Msg{Subject: subjectOf(s, hotKey), Data: padded(a.uniqueID(), bytes/len(messages))}
	}
	a.publishAll(ctx, messages)
}

// writeSettled writes the messages that are never removed. In most streams they outweigh everything that a run
// removes, because membershipd compacts a store within seconds once half of it is garbage. The other streams test
// that compaction.
func (a *actor) writeSettled(ctx context.Context, s stream) {
	const large, count = 250_000, 4
	sizes := []int{0} // one message without padding
	if s.MaxBytes <= 0 && s.Storage == jetstream.FileStorage && !a.oneIn(4) {
		sizes = append(sizes, slices.Repeat([]int{large}, count)...)
	}
	for _, size := range sizes {
		_, _ = a.publish(ctx, &nats.Msg{Subject: a.newSubject(s, "settled"), Data: padded(a.uniqueID(), size)})
	}
}

// A coldSubject is a subject that may have messages, with the sequences that the server acknowledged.
type coldSubject struct {
	name      string
	sequences []uint64
}

// coldSubjects remembers the cold subjects that no client has removed yet.
type coldSubjects struct {
	mu       sync.Mutex
	byStream map[string][]coldSubject
}

// setUp gives a few streams their settled subjects and their first cold subjects. That cannot wait for the run: a
// stream whose max_bytes was lifted writes large blocks after its first restart.
func (c *coldSubjects) setUp(ctx context.Context, a *actor) error {
	const maxStreams, coldAtStart = 4, 16
	if !a.featureEnabled(churn) {
		return nil
	}
	// createWithBlockSize gets small blocks by creating a stream with a low max_bytes, which an update then removes.
	// Wait until the model can be sure that the update has taken effect.
	await.Sleep(ctx, inFlightWait)
	streams := slices.DeleteFunc(a.allStreams(), func(s stream) bool { return !s.acceptsChurn() })
	for _, i := range a.rand.Perm(len(streams))[:min(len(streams), maxStreams)] {
		a.writeSettled(ctx, streams[i])
		for range coldAtStart {
			c.write(ctx, a, streams[i])
		}
	}
	return ctx.Err()
}

// write publishes to a new cold subject, and fills the rest of the block with overwrites. The server compacts a block
// that is mostly garbage, so the size of the cold messages decides whether their block stays as it was written.
func (c *coldSubjects) write(ctx context.Context, a *actor, s stream) {
	subject := coldSubject{name: a.newSubject(s, "cold")}
	size := 0
	if s.MaxBytes <= 0 { // a few large messages would reach the limit
		size = oneOf(a, 0, 20_000, 20_000)
	}
	count := oneOf(a, 1, 2, 2, 2) // the server reports the removal of one message and of several in different ways
	for range count {
		if ack, err := a.publish(ctx, &nats.Msg{Subject: subject.name, Data: padded(a.uniqueID(), size/count)}); err == nil {
			subject.sequences = append(subject.sequences, ack.Sequence)
		}
	}
	a.overwriteHot(ctx, s, smallBlockSize-size)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.byStream[s.Name] = append(c.byStream[s.Name], subject)
}

// remove removes the messages of a cold subject with a rollup, a purge or single deletes. The server records each kind
// of removal in its own way. It may also refuse the request, which the model checks too.
func (c *coldSubjects) remove(ctx context.Context, a *actor, s stream) {
	subject, ok := c.take(a, s.Name)
	if !ok {
		return
	}
	switch kind := a.rand.IntN(4); {
	case kind < 2 && s.AllowRollup:
		_, _ = a.publish(ctx, &nats.Msg{Subject: subject.name, Data: []byte(a.uniqueID()),
			Header: nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}}})
	case kind == 2 && !s.DenyDelete:
		noErase := !a.oneIn(3)
		for _, seq := range subject.sequences {
			_ = a.deleteMessage(ctx, s, seq, noErase)
		}
	default:
		a.purgeSubject(ctx, s, subject.name, 0)
	}
}

// take picks a cold subject of a stream, and forgets it.
func (c *coldSubjects) take(a *actor, stream string) (coldSubject, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	subjects := c.byStream[stream]
	if len(subjects) == 0 {
		return coldSubject{}, false
	}
	i := a.rand.IntN(len(subjects))
	taken := subjects[i]
	c.byStream[stream] = slices.Delete(subjects, i, i+1)
	return taken, true
}

func (c *coldSubjects) forget(stream string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byStream, stream)
}
