package generate

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// This file has the random operations that read a stream's info and messages. The results are mostly discarded, because
// the actor (a test client) records every reply in the history, which is checked after the run.

// msgGetRequest is the request body of STREAM.MSG.GET and DIRECT.GET.
type msgGetRequest struct {
	Seq       uint64    `json:"seq,omitempty"`
	LastFor   string    `json:"last_by_subj,omitempty"`
	NextFor   string    `json:"next_by_subj,omitempty"`
	StartTime time.Time `json:"start_time,omitzero"`
	Batch     int       `json:"batch,omitempty"`
	MaxBytes  int       `json:"max_bytes,omitempty"`
	MultiLast []string  `json:"multi_last,omitempty"`
	UpToSeq   uint64    `json:"up_to_seq,omitempty"`
	UpToTime  time.Time `json:"up_to_time,omitzero"`
}

// streamInfoRequest is the request body of STREAM.INFO.
type streamInfoRequest struct {
	Deleted  bool   `json:"deleted_details,omitempty"`
	Subjects string `json:"subjects_filter,omitempty"`
}

func readFeatures() []Feature {
	return []Feature{
		{Name: "direct_batch", Doc: "clients read batches, and the last messages of many subjects", Since: v211,
			Needs: []string{"allow_direct"}},
		{Name: "lists", Doc: "clients list the streams, and read the account's usage"},
	}
}

func readOperations() []operation {
	direct := func(s stream) bool { return s.AllowDirect }
	return []operation{
		{name: "stream info", weight: 5, do: onRandomStream(everyStream, func(a *actor, ctx context.Context, s stream) {
			_, _ = a.streamInfo(ctx, s.Name,
				streamInfoRequest{Deleted: a.oneIn(2), Subjects: oneOf(a, "", ">", a.randomFilter(s))})
		})},
		{name: "get", weight: 8, do: onRandomStream(everyStream, func(a *actor, ctx context.Context, s stream) {
			_, _ = a.get(ctx, s.Name, a.randomQuery(s))
		})},
		{name: "direct get", feature: "allow_direct", weight: 10, do: onRandomStream(direct, (*actor).directGet)},
		{name: "direct batch", feature: "direct_batch", weight: 6, do: onRandomStream(direct, (*actor).directBatch)},
		{name: "list", feature: "lists", weight: 5, do: func(ctx context.Context, a *actor) {
			_ = a.api(ctx, oneOf(a, "STREAM.NAMES", "STREAM.LIST", "INFO"), nil)
		}},
	}
}

// streamInfo requests a stream's info, and updates the cache from the reply.
func (a *actor) streamInfo(ctx context.Context, name string, d streamInfoRequest) (jetstream.StreamInfo, error) {
	info, err := call[jetstream.StreamInfo](ctx, a, "STREAM.INFO."+name, encode(d))
	if err == nil {
		a.changeCachedStream(name, func(s *stream) {
			s.StreamConfig = info.Config
			s.firstSeq = info.State.FirstSeq
			s.lastSeq = info.State.LastSeq
		})
	} else if errorCode(err) == jetstream.JSErrCodeStreamNotFound {
		a.uncacheStream(name)
	}
	return info, err
}

// get reads a message from the stream leader and returns its sequence.
func (a *actor) get(ctx context.Context, name string, q msgGetRequest) (uint64, error) {
	found, err := call[struct{ Message struct{ Seq uint64 } }](ctx, a, "STREAM.MSG.GET."+name, encode(q))
	return found.Message.Seq, err
}

// randomQuery returns a request for one message, by a random time, sequence, literal subject or filter of s.
func (a *actor) randomQuery(s stream) msgGetRequest {
	if a.versionAtLeast(v211) && a.oneIn(8) {
		return msgGetRequest{StartTime: a.randomRecentTime()}
	}
	return oneOf(a, msgGetRequest{Seq: a.randomSequence(s)}, msgGetRequest{LastFor: a.randomSubject(s)},
		msgGetRequest{LastFor: a.randomFilter(s)},
		msgGetRequest{Seq: a.randomSequence(s), NextFor: a.randomFilter(s)})
}

// randomRecentTime returns a random time in the past, on average one second ago.
func (a *actor) randomRecentTime() time.Time {
	return time.Now().UTC().Add(-time.Duration(a.rand.ExpFloat64() * float64(time.Second)))
}

// directGet sends a DIRECT.GET, sometimes in the short form that names a subject and asks for its last message.
func (a *actor) directGet(ctx context.Context, s stream) {
	if a.oneIn(4) {
		a.request(ctx, a.apiMsg("DIRECT.GET."+s.Name+"."+a.randomSubject(s), nil))
		return
	}
	a.request(ctx, a.apiMsg("DIRECT.GET."+s.Name, encode(a.randomQuery(s))))
}

// directBatch sends a batched DIRECT.GET, and reads replies until a status message ends the batch.
func (a *actor) directBatch(ctx context.Context, s stream) {
	filters := []string{a.randomFilter(s), a.randomFilter(s)}[:1+a.rand.IntN(2)] // one or two
	q := oneOf(a,
		msgGetRequest{Seq: a.randomSequence(s), NextFor: oneOf(a, ">", filters[0]), MaxBytes: oneOf(a, 0, 0, 300)},
		msgGetRequest{StartTime: a.randomRecentTime(), NextFor: filters[0]},
		msgGetRequest{MultiLast: filters, UpToSeq: oneOf(a, 0, a.randomSequence(s))},
		msgGetRequest{MultiLast: filters, UpToTime: a.randomRecentTime()})
	q.Batch = oneOf(a, 2, 5, 20)
	a.requestMany(ctx, a.apiMsg("DIRECT.GET."+s.Name, encode(q)), requestTimeout, func(m *nats.Msg) bool {
		return script.ServerStatus(m) == ""
	})
}
