//go:build long

package backupmodel

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// This file has the clients. Each client repeats one behavior on one stream, and records what it is told.

const (
	requestTimeout = 2 * time.Second

	messageCount       = 300 // at the start
	messageBurst       = 5   // asynchronous publishes in flight
	messagesPerSubject = 20
	keyBurst           = 50 // enough to overwrite some keys while a snapshot is read
	objectCount        = 30
	// Only one key or object in deletableShare is ever deleted, so that the others exist throughout every command.
	deletableShare = 4

	payloadSize     = 1000
	chunksPerObject = 3
)

// A behavior is something that a client does again and again.
type behavior struct {
	name  string
	kinds []kind
	pause time.Duration
	step  func(*client, context.Context)
}

var (
	messageKinds = []kind{limitsStream, workQueue}
	bucketKinds  = []kind{bucket, historyBucket}
)

var behaviors = []behavior{
	{"publish", messageKinds, 30 * time.Millisecond, (*client).publish},
	{"delete", messageKinds, 30 * time.Millisecond, (*client).deleteMessage},
	{"purge", messageKinds, 300 * time.Millisecond, (*client).purgeSubject},
	{"ack", messageKinds, 30 * time.Millisecond, (*client).work},
	{"overwrite", []kind{bucket}, 5 * time.Millisecond, (*client).overwriteKeys},
	{"overwrite", []kind{historyBucket}, 100 * time.Millisecond, (*client).overwriteKeys},
	{"delete-key", bucketKinds, 50 * time.Millisecond, (*client).deleteKey},
	{"put-object", []kind{objectStore}, 10 * time.Millisecond, (*client).overwriteObject},
	{"delete-object", []kind{objectStore}, 200 * time.Millisecond, (*client).deleteObject},
	{"update", kinds, 700 * time.Millisecond, (*client).update},
	{"declare", kinds, 700 * time.Millisecond, (*client).declare},
}

// A client is used by one goroutine.
type client struct {
	*stream

	random  *rand.Rand
	removed map[string]bool // the targets of this client's confirmed deletions and purges
}

func newClient(s *stream, seed uint64) *client {
	return &client{stream: s, random: rand.New(rand.NewPCG(seed, 0)), removed: map[string]bool{}}
}

// start repeats b until stop is called. stop waits for the request in flight.
func (c *client) start(ctx context.Context, b behavior) (stop func()) {
	running, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() {
		for await.Sleep(running, time.Duration(c.random.Int64N(2*int64(b.pause)))) {
			c.do(ctx, b.step)
		}
	})
	return func() {
		cancel()
		done.Wait()
	}
}

func (c *client) do(ctx context.Context, step func(*client, context.Context)) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	step(c, ctx)
}

// fill writes the stream's first messages, keys or objects.
func (c *client) fill(ctx context.Context) {
	var writes []request
	switch c.kind {
	case limitsStream, workQueue:
		for range messageCount {
			writes = append(writes, c.nextMessage())
		}
	case bucket, historyBucket:
		for key := range c.keyCount() {
			writes = append(writes, c.nextValue(key))
		}
	case objectStore:
		for object := range objectCount {
			c.do(ctx, func(c *client, ctx context.Context) { c.putObject(ctx, object) })
		}
	}
	c.publishAsync(writes)
}

// outcomeOf classifies the result of a single request.
func outcomeOf(err error) outcome {
	var apiErr *jetstream.APIError
	switch {
	case err == nil:
		return confirmed
	case errors.As(err, &apiErr), errors.Is(err, nats.ErrNoResponders), errors.Is(err, jetstream.ErrNoStreamResponse):
		return refused
	}
	return unknown
}

// outcomeOfBroadcast is outcomeOf for an API request, which every node receives. A node that sees no meta leader
// responds "temporarily unavailable", although a stream leader that still sees one executes the same request.
func outcomeOfBroadcast(err error) outcome {
	const temporarilyUnavailable = 10008
	if apiErr, ok := errors.AsType[*jetstream.APIError](err); ok && apiErr.ErrorCode == temporarilyUnavailable {
		return unknown
	}
	return outcomeOf(err)
}

// An apiResponse has the fields of JetStream API responses that the test reads.
type apiResponse struct {
	Error              *jetstream.APIError
	Streams, Consumers []string
}

// callAPI sends a JetStream API request. Unlike some methods of nats.go, it keeps the type of an API error.
func callAPI(ctx context.Context, js jetstream.JetStream, endpoint, body string) (response apiResponse, _ error) {
	reply, err := js.Conn().RequestWithContext(ctx, jetstream.DefaultAPIPrefix+endpoint, []byte(body))
	if err != nil {
		return response, err
	}
	if err := json.Unmarshal(reply.Data, &response); err != nil || response.Error == nil {
		return response, err
	}
	return response, response.Error
}

// payload returns the value and a newline, padded with bytes that a snapshot cannot compress.
func (c *client) payload(value string) []byte {
	data := []byte(value + "\n")
	for len(data) < payloadSize {
		data = append(data, byte(c.random.Uint32()))
	}
	return data
}

func (c *client) messageSubject(n int64) string { return fmt.Sprint(c.name, ".", n/messagesPerSubject) }
func (c *client) keySubject(key int) string     { return fmt.Sprint("$KV.", c.keys.Bucket(), ".", key) }

func (c *client) nextMessage() request {
	n := c.writes.Add(1)
	return messageWrite(c.messageSubject(n), fmt.Sprint(n))
}

func (c *client) nextValue(key int) request {
	return keyWrite(c.keySubject(key), fmt.Sprint(c.writes.Add(1)))
}

// publishAsync sends all writes before it waits for their acks. The first alias of each write is its subject.
func (c *client) publishAsync(writes []request) {
	var pending sync.WaitGroup
	for _, w := range writes {
		w.start = now()
		future, err := c.js.PublishAsync(w.aliases[0], c.payload(w.value))
		if err != nil {
			c.add(w, unknown)
			continue
		}
		pending.Go(func() {
			select {
			case ack := <-future.Ok():
				c.lastSeq.Store(int64(ack.Sequence))
				w.aliases = append(w.aliases, sequenceAlias(ack.Sequence))
				c.add(w, confirmed)
			case w.err = <-future.Err():
				c.add(w, outcomeOf(w.err))
			}
		})
	}
	pending.Wait()
}

func (c *client) publish(context.Context) {
	var writes []request
	for range messageBurst {
		writes = append(writes, c.nextMessage())
	}
	c.publishAsync(writes)
}

func (c *client) overwriteKeys(context.Context) {
	var writes []request
	for range keyBurst {
		writes = append(writes, c.nextValue(c.random.IntN(c.keyCount())))
	}
	c.publishAsync(writes)
}

// erase removes a target at most once, because a second removal would hide that a command has undone the first.
func (c *client) erase(ctx context.Context, target, endpoint, body string) {
	if c.removed[target] {
		return
	}
	r := request{action: erase, target: target, start: now()}
	_, r.err = callAPI(ctx, c.js, endpoint+c.name, body)
	c.add(r, outcomeOfBroadcast(r.err))
	c.removed[target] = r.err == nil
}

func (c *client) deleteMessage(ctx context.Context) {
	seq := 1 + uint64(c.random.Int64N(c.lastSeq.Load()+1))
	c.erase(ctx, sequenceAlias(seq), "STREAM.MSG.DELETE.", fmt.Sprintf(`{"seq":%d,"no_erase":true}`, seq))
}

func (c *client) purgeSubject(ctx context.Context) {
	subject := c.messageSubject(c.random.Int64N(c.writes.Load()))
	c.erase(ctx, subject, "STREAM.PURGE.", fmt.Sprintf(`{"filter":%q}`, subject))
}

// work fetches messages and acknowledges most of them, so that the consumer has gaps above its ack floor. Like erase,
// it does not repeat a confirmed ack.
func (c *client) work(ctx context.Context) {
	// An ack counts from the fetch, since an ack for a delivery by a replaced stream means nothing to its successor.
	start := now()
	const idlePoll = 200 * time.Millisecond // an empty or paused queue is no failure
	batch, err := c.worker.Fetch(3, jetstream.FetchMaxWait(idlePoll))
	if err != nil {
		return
	}
	for m := range batch.Messages() {
		value := valueOf(m.Data())
		meta, err := m.Metadata()
		if earlier, _ := c.acks.Load(value); err != nil || earlier == confirmed || c.random.IntN(10) == 0 {
			continue
		}
		o := unknown
		if m.DoubleAck(ctx) == nil {
			o = confirmed
		}
		c.acks.Store(value, o)
		if c.kind == workQueue {
			c.add(request{action: ack, target: sequenceAlias(meta.Sequence.Stream), start: start}, o)
		}
	}
}

// deleteKey deletes or purges a key. Both publish a marker, and a purge also removes the key's earlier revisions.
func (c *client) deleteKey(ctx context.Context) {
	key := c.random.IntN(c.keyCount() / deletableShare)
	marker := keyWrite(c.keySubject(key), absent)
	marker.start = now()
	if c.random.IntN(2) == 0 {
		c.add(marker, outcomeOf(c.keys.Delete(ctx, fmt.Sprint(key))))
		return
	}
	o := outcomeOf(c.keys.Purge(ctx, fmt.Sprint(key)))
	c.add(marker, o)
	c.add(request{action: erase, target: c.keySubject(key), start: marker.start}, o)
}

func (c *client) overwriteObject(ctx context.Context) { c.putObject(ctx, c.random.IntN(objectCount)) }

// putObject writes an object whose chunks are all equal. nats.go resends chunks that found no responders, and may
// reorder them, which would damage any other object without a fault of the server.
func (c *client) putObject(ctx context.Context, object int) {
	name := fmt.Sprint(object)
	w := objectWrite(name, fmt.Sprint(c.writes.Add(1)))
	w.start = now()
	meta := jetstream.ObjectMeta{Name: name, Description: w.value,
		Opts: &jetstream.ObjectMetaOptions{ChunkSize: payloadSize}}
	_, err := c.objects.Put(ctx, meta, bytes.NewReader(bytes.Repeat(c.payload(w.value), chunksPerObject)))
	if err == nil {
		c.add(w, confirmed)
		return
	}
	c.add(w, unknown) // a Put is several requests, so no error shows that it had no effect
	// Plain nats-server stores an object's metadata even if it has refused a chunk.
	if c.plain {
		w.value += unreadable
		c.add(w, unknown)
	}
}

func (c *client) deleteObject(ctx context.Context) {
	name := fmt.Sprint(c.random.IntN(objectCount / deletableShare))
	marker := objectWrite(name, absent)
	marker.start = now()
	o := unknown
	if c.objects.Delete(ctx, name) == nil {
		o = confirmed
	}
	c.add(marker, o)
}

// update sets the stream's original configuration again. The outcome does not matter to the model, because an update
// must not change any item.
func (c *client) update(ctx context.Context) { _, _ = c.js.UpdateStream(ctx, c.config) }

// declare does what many applications do at startup. Unlike update, it creates a stream that is missing.
func (c *client) declare(ctx context.Context) {
	if _, err := c.js.CreateOrUpdateStream(ctx, c.config); err == nil && c.worker != nil {
		_, _ = c.js.CreateOrUpdateConsumer(ctx, c.name, workerConfig)
	}
}

// behaviorsFor returns the behaviors for a kind of stream, except for those that -without names.
func behaviorsFor(k kind) []behavior {
	return slices.DeleteFunc(slices.Clone(behaviors), func(b behavior) bool {
		return !slices.Contains(b.kinds, k) || slices.Contains(strings.Split(*withoutFlag, ","), b.name)
	})
}
