package generate

import (
	"context"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// payload is unique in the run.
func (a *actor) payload() []byte {
	switch {
	case a.on("blocks"):
		return padded(a.id(), among(a, 0, 3000, 6000, 11000))
	case a.on("max_bytes"), a.on("max_msg_size"), a.on("compression"):
		return padded(a.id(), among(a, 0, 0, 100, 600))
	}
	return []byte(a.id())
}

// message is a new one for a stream.
func (a *actor) message(s stream) *nats.Msg {
	return &nats.Msg{Subject: a.subject(s), Header: nats.Header{}, Data: a.payload()}
}

func (a *actor) publish(ctx context.Context, m *nats.Msg) (jetstream.PubAck, error) {
	return a.acknowledged(a.request(ctx, m))
}

// acknowledged learns from the answer to a publish.
func (a *actor) acknowledged(answer *nats.Msg) (jetstream.PubAck, error) {
	ack, err := decode[jetstream.PubAck](answer)
	a.learn(ack.Stream, func(s *stream) { s.last = max(s.last, ack.Sequence) })
	return ack, err
}
