package seam

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// This file intercepts requests to the JetStream API. The server dispatches each request to an internal subscription.
// Intercept replaces that subscription with one that calls our handler first, so repeated calls for a subject build a
// chain that ends in the server's handler.
//
// The subscriptions are kept in a sublist, the server's subject tree: each level maps a token to a node, which has
// subscriptions and the next level. An expression such as *subHandler.of(s) is a private field of the server's value s
// (layout.go), and functions such as getRequestInfo are the server's own (links.go).

// A Call is an intercepted request to the JetStream API. Every node of the cluster receives the request, and the
// responsible leader responds.
//
// The handler may call [Call.Proceed] or [Call.Refuse] after it has returned, from any goroutine. If it calls neither,
// this node drops the request.
type Call struct {
	Account *server.Account
	Subject string
	Body    []byte // a handler may replace it before Proceed

	srv    *server.Server
	header []byte
	reply  string
	sender *server.ClientInfo
	next   func(body []byte)
}

// Stream returns the last token of the subject, which is the stream name in requests such as STREAM.CREATE.
func (c *Call) Stream() string { return c.Subject[strings.LastIndexByte(c.Subject, '.')+1:] }

// Header returns the value of one of the request's headers, or "".
func (c *Call) Header(name string) string { return Header(c.header, name) }

// AnswersFor reports whether this node responds to requests for a stream's leader. It asks the stream's assignment, as
// the server does: a replica that has just been read from disk has no Raft node, and so looks like the only replica.
// A new leader counts only once it has applied its Raft log.
func (c *Call) AnswersFor(stream string) bool {
	return !c.srv.JetStreamIsClustered() || c.Account.JetStreamIsStreamLeader(stream)
}

// Respond answers the request in place of the server. Only the node that would have responded may call it.
func (c *Call) Respond(body []byte) {
	// A nil account stands for the system account, which imports the reply subject.
	_ = sendInternalAccountMsg(c.srv, nil, c.reply, string(body)) // fails only if the server is shutting down
}

// Proceed passes the request to the next handler in the chain. Call it at most once.
func (c *Call) Proceed() { c.next(c.Body) }

// Refuse responds with an error. Only the node that would have responded to the request may call it.
func (c *Call) Refuse(why *server.ApiError) {
	answer, _ := json.Marshal(server.ApiResponse{Type: server.JSApiSystemResponseType, Error: why}) // cannot fail
	sendAPIErrResponse(c.srv, c.sender, c.Account, c.Subject, c.reply, string(c.Body), string(answer))
}

// msgHandler has the signature of nats-server's msgHandler.
type msgHandler func(sub *subscription, c *client, account *server.Account, subject, reply string, raw []byte)

// Intercept makes handle the first handler for an API subject such as server.JSApiStreamUpdate. JetStream must be
// running. handle runs in the API's small worker pool, so it must not block.
func Intercept(srv *server.Server, subject string, handle func(*Call)) error {
	js := serverJS.of(srv).Load()
	if js == nil {
		return server.NewJSNotEnabledError()
	}
	// Workers read a subscription's callback without a lock, so we cannot modify it. Replace the whole subscription
	// under the sublist's lock instead.
	handlers := *jsHandlers.of(js)
	handlers.Lock()
	defer handlers.Unlock()
	subs := subscriptionsOf(handlers, subject)
	if len(subs) != 1 {
		return fmt.Errorf("%w: %s has no handler for %s", ErrServerMismatch, server.VERSION, subject)
	}
	wrapper := newSubscription()
	for previous := range subs { // the only one
		*subSubject.of(wrapper) = []byte(subject)
		*subHandler.of(wrapper) = subHandler.of(previous).precededBy(handle, srv)
	}
	clear(subs)
	subs[wrapper] = struct{}{}
	return nil
}

// subscriptionsOf returns the sublist's own set of subscriptions to exactly this subject, with wildcards taken
// literally. The caller must hold the sublist's lock.
func subscriptionsOf(list *server.Sublist, subject string) map[*subscription]struct{} {
	var found *node
	level := *sublistRoot.of(list)
	for token := range strings.SplitSeq(subject, ".") {
		switch token {
		case "*":
			found = *levelPartialWildcard.of(level)
		case ">":
			found = *levelFullWildcard.of(level)
		default:
			found = (*levelLiterals.of(level))[token]
		}
		if found == nil {
			return nil
		}
		level = *nodeNext.of(found)
	}
	return *nodeSubs.of(found)
}

// requestInfo is the decoded header of an API request.
type requestInfo struct {
	sender  *server.ClientInfo
	account *server.Account
	header  []byte
}

// decodedRequests passes a requestInfo down the handler chain, so that our handlers decode each request only once. It
// maps the *client that carries the request to its *requestInfo.
var decodedRequests sync.Map

func decodeRequest(srv *server.Server, c *client, raw []byte) (*requestInfo, error) {
	if e, passed := decodedRequests.Load(c); passed {
		return e.(*requestInfo), nil
	}
	sender, account, header, _, err := getRequestInfo(srv, c, raw)
	return &requestInfo{sender: sender, account: account, header: header}, err
}

// A borrowedClient lets a Call use the client of an API worker, which holds the request's parse state. The worker
// reuses that client for its next request, so a Call that proceeds after its handler has returned needs a copy. A
// client is large, so the copy is made only in that case.
type borrowedClient struct {
	mu     sync.Mutex
	client *client
	used   bool
}

func (l *borrowedClient) use(f func(*client)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.used = true
	f(l.client)
}

// giveBack returns the client to the worker. It waits for a use that is in progress, and makes the copy if the client
// has not been used yet.
func (l *borrowedClient) giveBack() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if worker := l.client; !l.used {
		l.client = newClient()
		copyRequest(l.client, worker)
	}
}

// precededBy returns a handler that calls handle, and runs h when the Call proceeds.
func (h msgHandler) precededBy(handle func(*Call), srv *server.Server) msgHandler {
	return func(sub *subscription, worker *client, system *server.Account, subject, reply string, raw []byte) {
		info, err := decodeRequest(srv, worker, raw)
		if err != nil {
			h(sub, worker, system, subject, reply, raw) // the server's handler reports the error
			return
		}
		borrowed := &borrowedClient{client: worker}
		defer borrowed.giveBack()
		next := func(body []byte) {
			borrowed.use(func(c *client) {
				decodedRequests.Store(c, info)
				defer decodedRequests.Delete(c)
				h(sub, c, system, subject, reply, slices.Concat(info.header, body))
			})
		}
		handle(&Call{Account: info.account, Subject: subject, Body: raw[len(info.header):], srv: srv, reply: reply,
			header: info.header, sender: info.sender, next: next})
	}
}
