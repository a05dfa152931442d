package tap

import (
	"cmp"
	"encoding/json"
	"math"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

// This file records the changes that the application makes to streams and consumers: configuration
// updates, purges and deletions. The checkers need them to tell a message that the application
// removed from one that the cluster lost. Removals are parsed from requests; updates are inferred
// by comparing the configurations in successive API replies.
//
// The tap is a proxy between the user's application and the nodes, and the history is its record for the checkers.
// Times are nanoseconds on the history's clock.

// maxRequestDelay is the longest time that an unconfirmed purge or message deletion is assumed to
// need to take effect.
const maxRequestDelay = int64(30 * time.Second)

// An observation is a stream's or consumer's state in one API reply.
type observation struct {
	at      int64
	config  string
	created time.Time
}

// An objectKey names a stream (consumer is "") or one of its consumers.
type objectKey struct{ stream, consumer string }

func (t *Tap) observeStream(info *jetstream.StreamInfo) {
	t.observe(objectKey{stream: info.Config.Name}, observation{config: StreamConfig(info)})
}

func (t *Tap) observeConsumer(info *jetstream.ConsumerInfo) {
	t.observe(objectKey{info.Stream, info.Name}, observation{config: consumerConfig(info), created: info.Created})
}

// observe records a configuration update if o's configuration differs from the last observation.
// For a consumer, a new creation time means that it was deleted and recreated in between. t.mu must
// be held.
func (t *Tap) observe(o objectKey, current observation) {
	last := t.lastObserved[o]
	current.at = t.opts.Recorder.Now()
	t.lastObserved[o] = current
	// Seen says that the change certainly happened between From and To, here the two observations. The first
	// observation of an object counts as an update, which gives the checkers its configuration.
	change := history.Change{Kind: history.ChangeDeleted, Stream: o.stream, Consumer: o.consumer, From: last.at,
		To: current.at, Seen: true}
	recreated := last.config != "" && !current.created.Equal(last.created)
	if recreated {
		t.recordChange(change)
	}
	if recreated || current.config != last.config {
		change.Kind, change.After = history.ChangeEdited, current.config
		t.recordChange(change)
	}
}

func (t *Tap) recordChange(c history.Change) {
	fits := c.Consumer == "" // record stream changes even in a full history: they explain missing messages
	if !fits {
		fits = t.reserveEntry() // false once the history has reached its size limit
	}
	if fits {
		t.opts.Recorder.Traffic(history.Traffic{Kind: history.AppChange, Stream: c.Stream, Change: &c})
	}
}

// StreamConfig returns a stream's configuration as the history stores it: JSON without metadata or
// description.
func StreamConfig(info *jetstream.StreamInfo) string {
	c := info.Config
	c.Metadata, c.Description = nil, ""
	text, _ := json.Marshal(c) // it was decoded from JSON
	return string(text)
}

func consumerConfig(info *jetstream.ConsumerInfo) string {
	c := info.Config
	c.Metadata = nil
	text, _ := json.Marshal(c) // it was decoded from JSON
	return string(text)
}

// parseRemoval returns the change that an API request would make if it is a purge or a deletion,
// and otherwise nil.
func parseRemoval(call string, payload []byte) *history.Change {
	var request struct {
		Seq    uint64
		Filter string
	}
	// Split a call such as STREAM.PURGE.ORDERS before its last token. That token is the stream, except in
	// CONSUMER.DELETE.ORDERS.worker, where it is the consumer.
	i := strings.LastIndexByte(call, '.') + 1
	c := &history.Change{Kind: history.ChangePurged, Stream: clip(call[i:]), Seen: true} // clip shortens long names
	switch call[:i] {
	case "STREAM.DELETE.":
		c.Kind = history.ChangeDeleted
	case "STREAM.PURGE.":
		_ = json.Unmarshal(payload, &request) // an empty request purges everything
		c.Subject = clip(request.Filter)
		c.LastSeq = cmp.Or(request.Seq, math.MaxInt64) - 1 // a purge keeps Seq itself; without Seq it has no bound
	case "STREAM.MSG.DELETE.":
		_ = json.Unmarshal(payload, &request) // the server rejects invalid JSON
		c.FirstSeq, c.LastSeq = request.Seq, request.Seq
	default:
		stream, deletes := strings.CutPrefix(call[:i], "CONSUMER.DELETE.")
		if !deletes {
			return nil
		}
		c.Kind = history.ChangeDeleted
		c.Consumer = c.Stream // the last token
		c.Stream = clip(strings.TrimSuffix(stream, "."))
	}
	return c
}

// recordRemoval records a removal request that was not rejected. confirmed reports whether the server replied with
// success. t.mu must be held.
//
// An unconfirmed deletion of a stream or consumer is not Seen: it may take effect at any later time, or never. An
// unconfirmed purge only gets a later end, because its range says what it may have removed, not what it must have.
func (t *Tap) recordRemoval(request *history.Traffic, confirmed bool) {
	c := *request.Change
	c.From, c.To = request.At, t.opts.Recorder.Now()
	if c.Kind == history.ChangeDeleted {
		c.Seen = confirmed
		t.lastObserved[objectKey{c.Stream, c.Consumer}] = observation{at: request.At} // forget its configuration
	} else if !confirmed {
		c.To = request.At + maxRequestDelay
	}
	t.recordChange(c)
}

// handleAPIReply records what the reply to a JetStream API request shows: a removal, or a consumer's or stream's
// configuration.
func (c *conn) handleAPIReply(request *history.Traffic, reply *frame) {
	var consumer jetstream.ConsumerInfo
	var stream jetstream.StreamInfo
	var outcome struct {
		Success bool
		Error   jetstream.APIError
	}
	switch {
	case request.Change != nil: // parseRemoval has recognized the request
		_ = json.Unmarshal(reply.payload, &outcome) // a status has no payload
		// A status (no responders) or a 4xx error means that nothing was removed.
		if reply.status() == "" && outcome.Error.Code/100 != 4 {
			c.tap.recordRemoval(request, outcome.Success)
		}
	case json.Unmarshal(reply.payload, &consumer) == nil && consumer.Name != "":
		c.record(consumerState(c.newTraffic(history.AppConsumer), &consumer))
		c.tap.observeConsumer(&consumer)
		c.trackPushConsumer(consumer.Config.DeliverSubject, lane{consumer.Stream, consumer.Name})
	case json.Unmarshal(reply.payload, &stream) == nil && stream.Config.Name != "":
		c.tap.observeStream(&stream)
	}
}
