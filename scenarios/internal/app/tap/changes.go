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

// lateArrival is how long after it was sent a purge without an answer is taken to arrive at the latest.
const lateArrival = int64(30 * time.Second)

// sighting is a stream or a consumer in an answer of the servers.
type sighting struct {
	at      int64
	config  string
	created time.Time
}

// object is a stream, or one of its consumers.
type object struct{ stream, consumer string }

// seeStream and seeConsumer record a change if the configuration is another than the application saw
// last. The lock is held.
func (t *Tap) seeStream(info *jetstream.StreamInfo) {
	t.see(object{stream: info.Config.Name}, sighting{config: StreamConfig(info)})
}

func (t *Tap) seeConsumer(info *jetstream.ConsumerInfo) {
	t.see(object{info.Stream, info.Name}, sighting{config: consumerConfig(info), created: info.Created})
}

func (t *Tap) see(o object, now sighting) {
	last := t.seen[o]
	now.at = t.opts.Recorder.Now()
	t.seen[o] = now
	change := history.Change{Kind: history.ChangeDeleted, Stream: o.stream, Consumer: o.consumer, From: last.at,
		To: now.at, Seen: true}
	again := last.config != "" && !now.created.Equal(last.created)
	if again {
		t.recordChange(change)
	}
	if again || now.config != last.config {
		change.Kind, change.After = history.ChangeEdited, now.config
		t.recordChange(change)
	}
}

func (t *Tap) recordChange(c history.Change) {
	fits := c.Consumer == "" // a full record must still explain what streams lack
	if !fits {
		fits = t.reserve()
	}
	if fits {
		t.opts.Recorder.Traffic(history.Traffic{Kind: history.AppChange, Stream: c.Stream, Change: &c})
	}
}

// StreamConfig is the configuration of a stream as the record has it.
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

// removal returns what a request may remove, or nil.
func removal(call string, payload []byte) *history.Change {
	var request struct {
		Seq    uint64
		Filter string
	}
	i := strings.LastIndexByte(call, '.') + 1
	c := &history.Change{Kind: history.ChangePurged, Stream: clip(call[i:]), Seen: true}
	switch call[:i] {
	case "STREAM.DELETE.":
		c.Kind = history.ChangeDeleted
	case "STREAM.PURGE.":
		_ = json.Unmarshal(payload, &request) // without one it purges all
		c.Subject, c.LastSeq = clip(request.Filter), cmp.Or(request.Seq, math.MaxInt64)-1
	case "STREAM.MSG.DELETE.":
		_ = json.Unmarshal(payload, &request) // the server judges it
		c.FirstSeq, c.LastSeq = request.Seq, request.Seq
	default:
		stream, deletes := strings.CutPrefix(call[:i], "CONSUMER.DELETE.")
		if !deletes {
			return nil
		}
		c.Kind, c.Stream, c.Consumer = history.ChangeDeleted, clip(strings.TrimSuffix(stream, ".")), c.Stream
	}
	return c
}

// endRemoval records a request of [removal] that was not refused. The lock is held.
func (t *Tap) endRemoval(x *history.Traffic, confirmed bool) {
	c := *x.Change
	c.From, c.To = x.At, t.opts.Recorder.Now()
	if c.Kind == history.ChangeDeleted {
		c.Seen, t.seen[object{c.Stream, c.Consumer}] = confirmed, sighting{at: x.At}
	} else if !confirmed {
		c.To = x.At + lateArrival
	}
	t.recordChange(c)
}

// answerRequest looks at an answer of the JetStream API.
func (c *conn) answerRequest(x *history.Traffic, f *frame) {
	var consumer jetstream.ConsumerInfo
	var stream jetstream.StreamInfo
	var outcome struct {
		Success bool
		Error   jetstream.APIError
	}
	switch {
	case x.Change != nil:
		_ = json.Unmarshal(f.payload, &outcome) // a status has no payload
		if f.status() == "" && outcome.Error.Code/100 != 4 {
			c.tap.endRemoval(x, outcome.Success)
		}
	case json.Unmarshal(f.payload, &consumer) == nil && consumer.Name != "":
		c.record(consumerState(c.traffic(history.AppConsumer), &consumer))
		c.tap.seeConsumer(&consumer)
		c.expectPushes(consumer.Config.DeliverSubject, lane{consumer.Stream, consumer.Name})
	case json.Unmarshal(f.payload, &stream) == nil && stream.Config.Name != "":
		c.tap.seeStream(&stream)
	}
}
