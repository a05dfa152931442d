package seam

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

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
	sends := findQueue(structure{reflect.TypeOf(queue).Elem(), &errs})
	msg := sends.item
	sender, account := msg.pointer("c"), find[*server.Account](msg.follow("c"), "acc")
	subject, body := find[string](msg, "sub"), find[any](msg, "msg")
	if err := errors.Join(errs...); err != nil {
		return err
	}
	prefix := fmt.Sprintf(`{"type":%q`, kind)
	sends.sieve(reflect.ValueOf(queue).UnsafePointer(), func(m unsafe.Pointer) bool {
		text, _ := (*body.of(m)).(string)
		return strings.HasPrefix(text, prefix) && *sender.of(m) != nil &&
			withhold(Answer{*account.of(*sender.of(m)), *subject.of(m), text})
	})
	return nil
}

//go:linkname sendInternalAccountMsg github.com/nats-io/nats-server/v2/server.(*Server).sendInternalAccountMsg
func sendInternalAccountMsg(srv *server.Server, account *server.Account, subject string, msg any) error
