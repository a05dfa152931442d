package checkup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// maxInFlight bounds the requests of one source that wait for an answer.
const maxInFlight = 32

// readOnly lists the calls of the JetStream API that a checkup may make.
var readOnly = []string{
	"INFO", "STREAM.NAMES", "STREAM.LIST", "STREAM.INFO", "STREAM.MSG.GET", "DIRECT.GET",
	"CONSUMER.NAMES", "CONSUMER.LIST", "CONSUMER.INFO",
}

var errNotReadOnly = errors.New("the call is not known to be read-only")

// listWait is how long the meta leader waits for silent streams or consumers before it sends a list.
const listWait = 4 * time.Second

// Codes of an [apiError].
const (
	codeUnavailable          = 10008
	codeNoConsumer           = 10014
	codeNotEnabledForAccount = 10039
	codeNoStream             = 10059
	codeNotEnabled           = 10076
)

func refusedWith(err error, code int) bool {
	refusal, ok := errors.AsType[*apiError](err)
	return ok && refusal.Code == code
}

// apiError is a server's refusal.
type apiError struct {
	Code        int    `json:"err_code"`
	Description string `json:"description"`
}

func (e *apiError) Error() string { return e.Description }

// accountAPI is the read-only part of an account's JetStream API. It is safe for concurrent use.
type accountAPI struct {
	conn       Connection
	slots      chan struct{}
	unanswered atomic.Int32 // lists
}

func newAccountAPI(c Connection) *accountAPI {
	return &accountAPI{conn: c, slots: make(chan struct{}, maxInFlight)}
}

// request makes a call, such as "DIRECT.GET.ORDERS", and returns the answer as it is.
func (a *accountAPI) request(ctx context.Context, call, body string) (*nats.Msg, error) {
	subject := cmp.Or(a.conn.api, "$JS.API") + "." + call
	if !slices.ContainsFunc(readOnly, func(r string) bool { return strings.HasPrefix(call+".", r+".") }) {
		return nil, fmt.Errorf("%s: %w", subject, errNotReadOnly)
	}
	a.slots <- struct{}{}
	defer func() { <-a.slots }()
	m := &nats.Msg{Subject: subject, Data: []byte(body)}
	if !strings.HasPrefix(call, "STREAM.LIST") && !strings.HasPrefix(call, "CONSUMER.LIST") {
		return a.conn.request(ctx, m, 0)
	}
	if a.unanswered.Load() >= maxInFlight { // thousands more would take long, and add to its trouble
		return nil, errors.New("not asked, since the meta leader has stopped answering")
	}
	answer, err := a.conn.request(ctx, m, listWait)
	if errors.Is(err, errSilent) {
		a.unanswered.Add(1)
	}
	return answer, err
}

// call makes a call that is answered in JSON. A refusal is an [*apiError].
func (a *accountAPI) call(ctx context.Context, call, body string, answer any) error {
	msg, err := a.request(ctx, call, body)
	if err != nil {
		return err
	}
	var refusal struct {
		Error *apiError `json:"error"`
	}
	if json.Unmarshal(msg.Data, &refusal) == nil && refusal.Error != nil {
		return refusal.Error
	}
	return json.Unmarshal(msg.Data, answer)
}

// each calls f for all items, for maxInFlight of them at a time. It stops when ctx ends.
func each[T any](ctx context.Context, items []T, f func(*T)) {
	var next atomic.Int64
	var wg sync.WaitGroup
	for range min(maxInFlight, len(items)) {
		wg.Go(func() {
			for i := next.Add(1); i <= int64(len(items)) && ctx.Err() == nil; i = next.Add(1) {
				f(&items[i-1])
			}
		})
	}
	wg.Wait()
}
