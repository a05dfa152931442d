package seam

import (
	"encoding/json"
	"errors"
	"io"
	"math"
	"reflect"
	"slices"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// This file has the parts of nats-server that the daemon needs to answer a STREAM.SNAPSHOT request in the server's
// place (package snapshot). An expression such as *accountSubs.of(a) is a private field of the server (fields.go).

var (
	accountSubs    = find[server.Account, *server.Sublist]("sl")
	snapshotErrors = find[server.SnapshotResult, chan error]("errCh")
	createSnapshot = findCreateSnapshot()
)

// findCreateSnapshot looks up the function with which the server writes a snapshot's archive. It is an exported method
// of a private type, so reflection can call it.
func findCreateSnapshot() reflect.Value {
	type signature = func(*jetStream, server.StreamStore, time.Duration, bool, *streamAssignment) (
		*server.SnapshotResult, error)
	method, ok := reflect.PointerTo(typeOf[jetStream]()).MethodByName("CreateStreamSnapshotV2")
	if !ok || !standsFor(reflect.TypeFor[signature](), method.Type) {
		layoutErrors = append(layoutErrors, errors.New("no method jetStream.CreateStreamSnapshotV2 of the expected type"))
	}
	return method.Func
}

// A ConsumerArchive starts a snapshot of the server's own that has some of a stream's consumers, and no messages. The
// caller must close archive. Once archive has ended, failed delivers the snapshot's error, or nil.
type ConsumerArchive func() (archive io.ReadCloser, failed <-chan error)

// ConsumerArchives divides the stream's consumers among at most limit archives. In a cluster the server asks one
// consumer leader after another for its state, so several archives can be read in parallel to save time.
func (m Machine) ConsumerArchives(limit int) (archives []ConsumerArchive) {
	js, assigned := *streamJS.of(m.stream), streamAssigned.readLocked(streamLock, m.stream)
	if assigned == nil { // not clustered
		return []ConsumerArchive{m.consumerArchive(nil)}
	}
	jsLock.of(js).RLock()
	defer jsLock.of(js).RUnlock()
	var parts []*streamAssignment
	next := 0
	for name, consumer := range *saConsumers.of(assigned) {
		if next == len(parts) {
			part := copyStreamAssignment(assigned)
			*saConsumers.of(part) = map[string]*consumerAssignment{}
			parts = append(parts, part)
			archives = append(archives, m.consumerArchive(part))
		}
		(*saConsumers.of(parts[next]))[name] = consumer
		next = (next + 1) % limit
	}
	return archives
}

func (m Machine) consumerArchive(assigned *streamAssignment) ConsumerArchive {
	return func() (io.ReadCloser, <-chan error) {
		const noDeadline, withConsumers = time.Duration(0), true
		signature := createSnapshot.Type()
		results := createSnapshot.Call([]reflect.Value{
			reflect.NewAt(signature.In(0).Elem(), unsafe.Pointer(*streamJS.of(m.stream))),
			reflect.ValueOf(withoutMessages{m.Store()}),
			reflect.ValueOf(noDeadline),
			reflect.ValueOf(withConsumers),
			reflect.NewAt(signature.In(4).Elem(), unsafe.Pointer(assigned)),
		})
		if err, failed := reflect.TypeAssert[error](results[1]); failed {
			failure := make(chan error, 1)
			failure <- err
			return io.NopCloser(io.MultiReader()), failure
		}
		result, _ := reflect.TypeAssert[*server.SnapshotResult](results[0])
		return result.Reader, *snapshotErrors.of(result)
	}
}

// withoutMessages makes a store look empty to the server's snapshot.
type withoutMessages struct{ server.StreamStore }

// FastState reports the highest possible sequence, because the server limits each consumer's state to LastSeq.
func (withoutMessages) FastState(state *server.StreamState) {
	*state = server.StreamState{FirstSeq: math.MaxUint64, LastSeq: math.MaxUint64 - 1}
}

// Send publishes a message through the stream's queue of outgoing messages. It copies header and body.
func (m Machine) Send(subject, reply string, header, body []byte) {
	out := newOutMsg()
	*outSubject.of(out), *outReply.of(out) = subject, reply
	msg, _ := Read(outMsg.of(out), nil)
	msg.whole = slices.Concat(header, body)
	msg.Header, msg.Body = msg.whole[:len(header):len(header)], msg.whole[len(header):]
	outQueue.deliver(*outItems.of(*streamOut.of(m.stream)), out)
}

// Subscriptions returns the list of an account's subscriptions, including those on other servers of the cluster.
func Subscriptions(account *server.Account) *server.Sublist { return *accountSubs.of(account) }

// Sender returns the client that has sent the request, as advisories show it.
func (c *Call) Sender() *server.ClientInfo {
	if c.sender == nil {
		return nil
	}
	sender := *c.sender
	sender.Jwt, sender.Alternates = "", nil
	return &sender
}

// RefuseSnapshot is like [Call.Refuse], but the response has the type of a response to STREAM.SNAPSHOT.
func (c *Call) RefuseSnapshot(why *server.ApiError) {
	answer, _ := json.Marshal(server.ApiResponse{Type: server.JSApiStreamSnapshotResponseType, Error: why}) // cannot fail
	sendAPIErrResponse(c.srv, c.sender, c.Account, c.Subject, c.reply, string(c.Body), string(answer))
}

// Advise publishes an advisory in the account that the request came from.
func (c *Call) Advise(subject string, advisory []byte) error {
	return sendInternalAccountMsg(c.srv, c.Account, subject, advisory)
}
