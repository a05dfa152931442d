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

// This file records the changes that the application makes to streams and consumers: configuration updates, purges and
// deletions. Without them, the checkers would blame the cluster for losing a message that the application removed.
// The tap, a proxy between the user's application and the nodes, parses removals from API requests, and infers updates
// by comparing the configurations in successive API replies.
//
// The tap cannot see the moment at which a change takes effect, so a [history.Change] has an interval. Its flag Seen
// says that the checkers may rely on that interval: whatever the change did, it did between From and To. Without Seen,
// the change may take effect at any time after From, or never.
//
//	change                          From             To                            Seen
//	update, or recreated consumer   previous reply   this reply                    true
//	confirmed purge or deletion     request          reply                         true
//	unconfirmed purge               request          request + maxRequestDelay     true
//	unconfirmed deletion            request          when the tap stops waiting    false
//
// Deleting a single message counts as a purge. Times are nanoseconds on the history's clock.

// maxRequestDelay is the longest time that an unconfirmed purge is assumed to need to take effect.
const maxRequestDelay = int64(30 * time.Second)

// An observation is a stream's or consumer's state in one API reply.
type observation struct {
	at      int64
	config  string
	created time.Time // zero for a stream, so only a consumer can be recognized as recreated

	ephemeral  bool // a consumer that is not durable
	takesAcks  bool // a consumer whose ack policy is not none
	maxDeliver int  // of a consumer; not positive if there is no limit
}

func (t *Tap) observeStream(info *jetstream.StreamInfo) {
	t.observe(streamOrConsumer{stream: info.Config.Name}, observation{config: StreamConfig(info)})
}

func (t *Tap) observeConsumer(info *jetstream.ConsumerInfo) {
	t.observe(streamOrConsumer{stream: info.Stream, consumer: info.Name},
		observation{config: consumerConfig(info), created: info.Created, ephemeral: info.Config.Durable == "",
			takesAcks: info.Config.AckPolicy != jetstream.AckNonePolicy, maxDeliver: info.Config.MaxDeliver})
}

// observe records how a stream or consumer has changed since its last observation. The first observation counts as an
// update, which gives the checkers the configuration. t.mu must be held.
func (t *Tap) observe(object streamOrConsumer, current observation) {
	last := t.lastObserved[object]
	current.at = t.opts.Recorder.Now()
	t.lastObserved[object] = current

	change := history.Change{Stream: object.stream, Consumer: object.consumer, From: last.at, To: current.at, Seen: true}
	recreated := last.config != "" && !current.created.Equal(last.created)
	if recreated {
		change.Kind = history.ChangeDeleted
		t.recordChange(change)
	}
	if recreated || current.config != last.config {
		change.Kind, change.After = history.ChangeEdited, current.config
		t.recordChange(change)
	}
}

// recordChange adds c to the history. A stream's change is recorded even if the history has reached its size limit,
// because it may explain missing messages.
func (t *Tap) recordChange(c history.Change) {
	if c.Consumer == "" || t.reserveEntry() {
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

// parseRemoval returns the change that an API call such as STREAM.PURGE.ORDERS would make, or nil if the call is not a
// purge or a deletion. recordRemoval later fills in From, To and Seen.
func parseRemoval(call string, payload []byte) *history.Change {
	var request struct {
		Seq    uint64
		Filter string
	}
	i := strings.LastIndexByte(call, '.') + 1
	prefix, name := call[:i], clip(call[i:]) // clip shortens long names
	switch prefix {
	case "STREAM.DELETE.":
		return &history.Change{Kind: history.ChangeDeleted, Stream: name}
	case "STREAM.PURGE.":
		_ = json.Unmarshal(payload, &request)             // an empty request purges everything
		lastSeq := cmp.Or(request.Seq, math.MaxInt64) - 1 // a purge keeps Seq itself; without Seq it has no bound
		return &history.Change{Kind: history.ChangePurged, Stream: name, Subject: clip(request.Filter), LastSeq: lastSeq}
	case "STREAM.MSG.DELETE.":
		_ = json.Unmarshal(payload, &request) // the server rejects invalid JSON
		return &history.Change{Kind: history.ChangePurged, Stream: name, FirstSeq: request.Seq, LastSeq: request.Seq}
	}
	if stream, ok := strings.CutPrefix(prefix, "CONSUMER.DELETE."); ok { // CONSUMER.DELETE.ORDERS.worker
		return &history.Change{Kind: history.ChangeDeleted, Stream: clip(strings.TrimSuffix(stream, ".")), Consumer: name}
	}
	return nil
}

// recordRemoval records a purge or deletion that was not rejected. confirmed reports whether the server replied with
// success. t.mu must be held.
func (t *Tap) recordRemoval(request *history.Traffic, confirmed bool) {
	c := *request.Change
	c.From, c.To = request.At, t.opts.Recorder.Now()
	switch c.Kind {
	case history.ChangeDeleted:
		c.Seen = confirmed
		deleted := streamOrConsumer{stream: c.Stream, consumer: c.Consumer}
		t.lastObserved[deleted] = observation{at: request.At} // forget its configuration
	case history.ChangePurged:
		// Seen is safe even if the purge never happened: its range says what it may have removed, not what it must have.
		c.Seen = true
		if !confirmed {
			c.To = request.At + maxRequestDelay
		}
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
		_ = json.Unmarshal(reply.payload, &outcome)                     // a status has no payload
		rejected := reply.status() != "" || outcome.Error.Code/100 == 4 // no responders, or a 4xx error
		if !rejected {
			c.tap.recordRemoval(request, outcome.Success)
		}
	case json.Unmarshal(reply.payload, &consumer) == nil && consumer.Name != "":
		c.record(consumerState(c.newTraffic(history.AppConsumer), &consumer))
		c.tap.observeConsumer(&consumer)
		c.trackPushConsumer(consumer.Config.DeliverSubject,
			streamOrConsumer{stream: consumer.Stream, consumer: consumer.Name})
	case json.Unmarshal(reply.payload, &stream) == nil && stream.Config.Name != "":
		c.tap.observeStream(&stream)
	}
}
