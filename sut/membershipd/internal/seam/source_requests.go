package seam

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strings"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// ownReply begins the reply subject of a stream's own requests. Its deliveries and backups have others.
const ownReply = "$JSC.R."

// AmendSourceRequests shows amend each consumer that the stream is about to request from one of its sources. copied is
// the origin's sequence up to which this leader has got, or 0. The stream is locked then. amend reports whether it has
// changed the consumer.
func (m Machine) AmendSourceRequests(
	amend func(consumer *server.ConsumerConfig, source *server.StreamSource, copied uint64) bool) error {
	var errs []error
	stream := structure{m.fields().Type(), &errs}
	outer, inner := stream.pointer("outq"), stream.follow("outq").pointer("ipQueue")
	sends := findQueue(stream.follow("outq").follow("ipQueue"))
	reply, content := find[string](sends.item, "reply"), find[server.StoreMsg](sends.item, "StoreMsg")
	msg := structure{reflect.TypeFor[server.StoreMsg](), &errs}
	header, body, whole := find[[]byte](msg, "hdr"), find[[]byte](msg, "msg"), find[[]byte](msg, "buf")
	running, copied := stream.container("sources", reflect.Map), find[uint64](stream.follow("sources"), "sseq")
	key := find[string](structure{reflect.TypeFor[server.StreamSource](), &errs}, "iname")
	if err := errors.Join(errs...); err != nil || *outer.of(m.stream) == nil {
		return err
	}
	sends.onPush(*inner.of(*outer.of(m.stream)), func(item unsafe.Pointer, _ uint64) {
		msg := unsafe.Pointer(content.of(item))
		if !strings.HasPrefix(*reply.of(item), ownReply) {
			return
		}
		var request server.CreateConsumerRequest
		if json.Unmarshal(*body.of(msg), &request) != nil || !request.Config.Direct {
			return
		}
		source := m.sourceOf(request)
		if source == nil {
			return
		}
		state := running.in(m.stream).MapIndex(reflect.ValueOf(*key.of(unsafe.Pointer(source))))
		if state.IsValid() && amend(&request.Config, source, *copied.of(state.UnsafePointer())) {
			*body.of(msg), _ = json.Marshal(request) // cannot fail
			*whole.of(msg) = slices.Concat(*header.of(msg), *body.of(msg))
		}
	})
	return nil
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

//go:linkname sourceHash github.com/nats-io/nats-server/v2/server.(*stream).createSourcingConsumerHash
func sourceHash(stream unsafe.Pointer, source *server.StreamSource, all []*server.StreamSource) string
