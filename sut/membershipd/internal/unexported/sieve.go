package unexported

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// sieve makes a queue of pointers refuse those for which drop is true. drop runs under the lock of the queue. The
// queue must have no limit, and its reader must take all items at once.
func sieve(queue reflect.Value, drop func(item unsafe.Pointer) bool) error {
	var errs []error
	q := structure{queue.Type().Elem(), &errs}
	lock, at := find[sync.Mutex](q, "Mutex"), q.container("ipQueueOpts", reflect.Struct).field.Offset
	options := q.follow("ipQueueOpts")
	limit := find[uint64](options, "msz")
	measure := offset[func(unsafe.Pointer) uint64](options.field("calc", func(t reflect.Type) bool {
		return t.Kind() == reflect.Func && t.In(0).Kind() == reflect.Pointer && t.Out(0).Kind() == reflect.Uint64
	}).Offset)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	p := queue.UnsafePointer()
	lock.of(p).Lock()
	defer lock.of(p).Unlock()
	*limit.of(unsafe.Add(p, at)) = 1
	*measure.of(unsafe.Add(p, at)) = func(item unsafe.Pointer) uint64 {
		if drop(item) {
			return 2
		}
		return 0
	}
	return nil
}

// Answer is a message of the JetStream API to a client.
type Answer struct {
	Account       *server.Account
	Subject, Body string
}

// Send sends an answer that was withheld.
func (a Answer) Send(srv *server.Server) error {
	return sendInternalAccountMsg(srv, a.Account, a.Subject, a.Body)
}

// WithholdAnswers asks withhold about each answer of a type such as server.JSApiStreamCreateResponseType. It replaces
// the function of an earlier call. withhold must not block, nor call the server.
func WithholdAnswers(srv *server.Server, kind string, withhold func(Answer) bool) error {
	queues, err := Field[sync.Map](reflect.ValueOf(srv).Elem(), "ipQueues")
	if err != nil {
		return err
	}
	queue, ok := queues.Load("System sendQ")
	if !ok {
		return nil // the server stops
	}
	var errs []error
	items := structure{reflect.TypeOf(queue).Elem(), &errs}.container("elts", reflect.Slice)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	msg := structure{items.field.Type.Elem().Elem(), &errs}
	sender, account := msg.pointer("c"), find[*server.Account](msg.follow("c"), "acc")
	subject, body := find[string](msg, "sub"), find[any](msg, "msg")
	if err := errors.Join(errs...); err != nil {
		return err
	}
	prefix := fmt.Sprintf(`{"type":%q`, kind)
	return sieve(reflect.ValueOf(queue), func(m unsafe.Pointer) bool {
		text, _ := (*body.of(m)).(string)
		return strings.HasPrefix(text, prefix) && *sender.of(m) != nil &&
			withhold(Answer{*account.of(*sender.of(m)), *subject.of(m), text})
	})
}

//go:linkname sendInternalAccountMsg github.com/nats-io/nats-server/v2/server.(*Server).sendInternalAccountMsg
func sendInternalAccountMsg(srv *server.Server, account *server.Account, subject string, msg any) error
