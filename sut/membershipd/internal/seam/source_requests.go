package seam

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// ownReply begins the reply subject of a stream's own requests. Its deliveries and backups have others.
const ownReply = "$JSC.R."

// AmendSourceRequests shows amend each consumer that the stream is about to request from one of its sources. copied is
// the origin's sequence up to which this leader has got, or 0. The stream is locked then. amend reports whether it has
// changed the consumer.
func (m Machine) AmendSourceRequests(
	amend func(consumer *server.ConsumerConfig, source *server.StreamSource, copied uint64) bool) {
	out := *streamOut.of(m.stream)
	if out == nil {
		return
	}
	outQueue.onPush(*outItems.of(out), func(item *jsPubMsg, _ uint64) {
		msg, _ := Read(outMsg.of(item), nil)
		if !strings.HasPrefix(*outReply.of(item), ownReply) {
			return
		}
		var request server.CreateConsumerRequest
		if json.Unmarshal(msg.Body, &request) != nil || !request.Config.Direct {
			return
		}
		source := m.sourceOf(request)
		if source == nil {
			return
		}
		state := (*streamSources.of(m.stream))[*sourceKey.of(source)]
		if state != nil && amend(&request.Config, source, *sourceSeq.of(state)) {
			msg.Body, _ = json.Marshal(request) // cannot fail
			msg.whole = slices.Concat(msg.Header, msg.Body)
		}
	})
}

// sourceOf returns nil for the request of a mirror. Only the consumer's name tells two sources of one origin apart.
func (m Machine) sourceOf(request server.CreateConsumerRequest) *server.StreamSource {
	sources := m.Config().Sources
	for _, s := range sources {
		if s.Name == request.Stream && strings.HasPrefix(request.Config.Name, "JS_SRC_"+sourceHash(m.stream, s, sources)) {
			return s
		}
	}
	return nil
}
