package seam

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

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

// Stream returns the name in a call whose subject ends with it, as those below STREAM do.
func (c *Call) Stream() string { return c.Subject[strings.LastIndexByte(c.Subject, '.')+1:] }

// Proceed runs the next handler, at last the one of nats-server. Call it at most once.
func (c *Call) Proceed() { c.next(c.Body) }

// Refuse answers with an error. Only the node that would have answered may call it.
func (c *Call) Refuse(why *server.ApiError) {
	answer, _ := json.Marshal(server.ApiResponse{Type: server.JSApiSystemResponseType, Error: why}) // cannot fail
	sendAPIErrResponse(c.srv, c.sender, c.Account, c.Subject, c.reply, string(c.Body), string(answer))
}

// apiHandler is a msgHandler of nats-server.
type apiHandler func(sub *subscription, c *client, account *server.Account, subject, reply string, raw []byte)

// Intercept puts handle before the present handler of a subject such as server.JSApiStreamUpdate.
// JetStream must run. handle runs in one of the few workers of the API, so it must not block.
func Intercept(srv *server.Server, subject string, handle func(*Call)) error {
	js := serverJS.of(srv).Load()
	if js == nil {
		return server.NewJSNotEnabledError()
	}
	// Workers read a subscription without a lock. So another one takes its place, in one step.
	handlers := *jsHandlers.of(js)
	handlers.Lock()
	defer handlers.Unlock()
	subs := subscriptionsOf(handlers, subject)
	if len(subs) != 1 {
		return fmt.Errorf("%w: %s has no handler of %s", ErrServer, server.VERSION, subject)
	}
	wrapper := newSubscription()
	for own := range subs {
		*subSubject.of(wrapper), *subHandler.of(wrapper) = []byte(subject), subHandler.of(own).after(handle, srv)
	}
	clear(subs)
	subs[wrapper] = struct{}{}
	return nil
}

// subscriptionsOf returns those of exactly that subject.
func subscriptionsOf(list *server.Sublist, subject string) map[*subscription]struct{} {
	var found *node
	level := *sublistRoot.of(list)
	for token := range strings.SplitSeq(subject, ".") {
		switch token {
		case "*":
			found = *levelAnyToken.of(level)
		case ">":
			found = *levelAnyRest.of(level)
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

// An envelope is the decoded header of a request.
type envelope struct {
	sender  *server.ClientInfo
	account *server.Account
	header  []byte
}

// envelopes takes an envelope from one handler to the next, by the client that holds the request.
var envelopes sync.Map

func envelopeOf(srv *server.Server, c *client, raw []byte) (*envelope, error) {
	if e, passed := envelopes.Load(c); passed {
		return e.(*envelope), nil
	}
	sender, account, header, _, err := getRequestInfo(srv, c, raw)
	return &envelope{sender, account, header}, err
}

// A loan lets a call use the client of a worker, which needs it again for its next request. A client is large, so
// only a call that proceeds later gets a copy.
type loan struct {
	mu     sync.Mutex
	client *client
	used   bool
}

func (l *loan) use(f func(*client)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.used = true
	f(l.client)
}

// end waits for a use that has begun.
func (l *loan) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if worker := l.client; !l.used {
		l.client = newClient()
		copyRequest(l.client, worker)
	}
}

func (h apiHandler) after(handle func(*Call), srv *server.Server) apiHandler {
	return func(sub *subscription, worker *client, system *server.Account, subject, reply string, raw []byte) {
		e, err := envelopeOf(srv, worker, raw)
		if err != nil {
			h(sub, worker, system, subject, reply, raw) // it reports the error
			return
		}
		lent := &loan{client: worker}
		defer lent.end()
		next := func(body []byte) {
			lent.use(func(c *client) {
				envelopes.Store(c, e)
				defer envelopes.Delete(c)
				h(sub, c, system, subject, reply, slices.Concat(e.header, body))
			})
		}
		handle(&Call{Account: e.account, Subject: subject, Body: raw[len(e.header):], srv: srv, reply: reply,
			sender: e.sender, next: next})
	}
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
func WithholdAnswers(srv *server.Server, kind string, withhold func(Answer) bool) {
	queue, ok := serverQueues.of(srv).Load(sendQueueName)
	if !ok {
		return // the server stops
	}
	prefix := fmt.Sprintf(`{"type":%q`, kind)
	sendQueue.sieve(pointerIn[ipQueue[*pubMsg]](queue), func(m *pubMsg) bool {
		text, _ := (*sendBody.of(m)).(string)
		if !strings.HasPrefix(text, prefix) || *sendClient.of(m) == nil {
			return false
		}
		return withhold(Answer{*clientAccount.of(*sendClient.of(m)), *sendSubject.of(m), text})
	})
}

const sendQueueName = "System sendQ"
