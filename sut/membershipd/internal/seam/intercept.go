package seam

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Call is a request to the JetStream API. Every node of the cluster gets it, and one leader answers.
// Its methods may be called later, from any goroutine. Without one of them, this node drops it.
type Call struct {
	Account *server.Account
	Subject string
	Body    []byte // a handler may replace it before Proceed

	srv    *server.Server
	reply  string
	sender *server.ClientInfo
	next   func(body []byte)
}

// Proceed runs the next handler, at last the one of nats-server.
func (c *Call) Proceed() { c.next(c.Body) }

// Refuse answers with an error. Only the node that would have answered may call it.
func (c *Call) Refuse(why *server.ApiError) {
	answer, _ := json.Marshal(server.ApiResponse{Type: server.JSApiSystemResponseType, Error: why}) // cannot fail
	sendAPIErrResponse(c.srv, c.sender, c.Account, c.Subject, c.reply, string(c.Body), string(answer))
}

// apiHandler is a msgHandler of nats-server.
type apiHandler func(sub, client unsafe.Pointer, account *server.Account, subject, reply string, raw []byte)

// Intercept puts handle before the present handler of a subject such as server.JSApiStreamUpdate.
// JetStream must run. handle runs in one of the few workers of the API, so it must not block.
func Intercept(srv *server.Server, subject string, handle func(*Call)) error {
	var errs []error
	js := structure{reflect.TypeFor[server.Account](), &errs}.follow("js").follow("js")
	list := find[*server.Sublist](js, "apiSubs")
	level := js.follow("apiSubs").follow("root")
	node := level.follow("nodes")
	level.pointer("pwc")
	level.pointer("fwc")
	node.pointer("next")
	subs := node.container("psubs", reflect.Map)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	sub := structure{subs.field.Type.Key().Elem(), &errs}
	callback := offset[apiHandler](sub.field("icb", func(t reflect.Type) bool {
		return t.String() == "server.msgHandler" && t.NumIn() == reflect.TypeFor[apiHandler]().NumIn()
	}).Offset)
	name, clone := find[[]byte](sub, "subject"), clientCloner(sub.follow("client"))
	running := jetStreamOf(srv)
	if running == nil {
		errs = append(errs, server.NewJSNotEnabledError())
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}

	// Workers read a subscription without a lock. So another one takes its place, in one step.
	handlers := *list.of(running)
	handlers.Lock()
	defer handlers.Unlock()
	at := sublistNode(handlers, subject)
	if at == nil || subs.in(at).Len() != 1 {
		return fmt.Errorf("%w: %s has no handler of %s", ErrServer, server.VERSION, subject)
	}
	set, wrapper := subs.in(at), reflect.New(sub.t)
	*name.of(wrapper.UnsafePointer()) = []byte(subject)
	*callback.of(wrapper.UnsafePointer()) = callback.of(set.MapKeys()[0].UnsafePointer()).after(handle, srv, clone)
	set.Clear()
	set.SetMapIndex(wrapper, reflect.ValueOf(struct{}{}))
	return nil
}

func (h apiHandler) after(handle func(*Call), srv *server.Server, clone cloner) apiHandler {
	return func(sub, client unsafe.Pointer, system *server.Account, subject, reply string, raw []byte) {
		sender, account, header, body, err := getRequestInfo(srv, client, raw)
		if err != nil {
			h(sub, client, system, subject, reply, raw) // it reports the error
			return
		}
		client = clone(client)
		handle(&Call{Account: account, Subject: subject, Body: body, srv: srv, reply: reply, sender: sender,
			next: func(body []byte) { h(sub, client, system, subject, reply, slices.Concat(header, body)) }})
	}
}

// cloner copies the client of an API worker, which the worker uses again for its next request.
type cloner func(client unsafe.Pointer) unsafe.Pointer

func clientCloner(client structure) cloner {
	srv, kind := find[*server.Server](client, "srv"), find[int](client, "kind")
	parsed := client.container("parseState", reflect.Struct)
	return func(from unsafe.Pointer) unsafe.Pointer {
		to := reflect.New(client.t).UnsafePointer()
		*srv.of(to), *kind.of(to) = *srv.of(from), *kind.of(from)
		parsed.in(to).Set(parsed.in(from))
		return to
	}
}

// sublistNode returns nil if the list does not have exactly that subject.
func sublistNode(list *server.Sublist, subject string) unsafe.Pointer {
	var node reflect.Value
	level := reflect.ValueOf(list).Elem().FieldByName("root").Elem()
	for token := range strings.SplitSeq(subject, ".") {
		switch token {
		case "*":
			node = level.FieldByName("pwc")
		case ">":
			node = level.FieldByName("fwc")
		default:
			node = level.FieldByName("nodes").MapIndex(reflect.ValueOf(token))
		}
		if !node.IsValid() || node.IsNil() {
			return nil
		}
		level = node.Elem().FieldByName("next").Elem()
	}
	return node.UnsafePointer()
}

//go:linkname getRequestInfo github.com/nats-io/nats-server/v2/server.(*Server).getRequestInfo
func getRequestInfo(srv *server.Server, client unsafe.Pointer, raw []byte) (
	sender *server.ClientInfo, account *server.Account, header, body []byte, err error)

//go:linkname sendAPIErrResponse github.com/nats-io/nats-server/v2/server.(*Server).sendAPIErrResponse
func sendAPIErrResponse(srv *server.Server, sender *server.ClientInfo, account *server.Account,
	subject, reply, request, response string)
