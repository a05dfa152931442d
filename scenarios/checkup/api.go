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

// This file is the package's only access to the JetStream API. Every request passes through
// accountAPI.request, which rejects the calls that are not on the read-only list.

// maxInFlight limits the concurrent requests of an accountAPI, and the goroutines of [inParallel].
const maxInFlight = 32

// readOnlyCalls lists the JetStream API calls that a checkup may make.
var readOnlyCalls = []string{
	"INFO", "STREAM.NAMES", "STREAM.LIST", "STREAM.INFO", "STREAM.MSG.GET", "DIRECT.GET",
	"CONSUMER.NAMES", "CONSUMER.LIST", "CONSUMER.INFO",
}

var errNotReadOnly = errors.New("the call is not known to be read-only")

// listGatherTimeout is how long the meta leader waits for streams or consumers that do not respond
// before it answers a list request without them.
const listGatherTimeout = 4 * time.Second

// JetStream error codes, as found in [apiError].
const (
	codeUnavailable          = 10008
	codeNoConsumer           = 10014
	codeNoMessage            = 10037
	codeNotEnabledForAccount = 10039
	codeNoStream             = 10059
	codeNotEnabled           = 10076
)

// hasErrorCode reports whether err is an [*apiError] with the given code.
func hasErrorCode(err error, code int) bool {
	apiErr, ok := errors.AsType[*apiError](err)
	return ok && apiErr.Code == code
}

// apiError is the error object in a server's JSON response.
type apiError struct {
	Code        int    `json:"err_code"`
	Description string `json:"description"`
}

func (e *apiError) Error() string { return e.Description }

// accountAPI is the read-only part of an account's JetStream API. It is safe for concurrent use.
type accountAPI struct {
	conn          Connection
	slots         chan struct{} // semaphore of size maxInFlight
	timedOutLists atomic.Int32  // number of list requests that have timed out
}

func newAccountAPI(c Connection) *accountAPI {
	return &accountAPI{conn: c, slots: make(chan struct{}, maxInFlight)}
}

// request makes an API call, such as "DIRECT.GET.ORDERS", and returns the raw response.
func (a *accountAPI) request(ctx context.Context, call, body string) (*nats.Msg, error) {
	subject := cmp.Or(a.conn.apiPrefix, "$JS.API") + "." + call
	if !slices.ContainsFunc(readOnlyCalls, func(r string) bool { return strings.HasPrefix(call+".", r+".") }) {
		return nil, fmt.Errorf("%s: %w", subject, errNotReadOnly)
	}
	a.slots <- struct{}{}
	defer func() { <-a.slots }()
	msg := &nats.Msg{Subject: subject, Data: []byte(body)}
	if !strings.HasPrefix(call, "STREAM.LIST") && !strings.HasPrefix(call, "CONSUMER.LIST") {
		return a.conn.request(ctx, msg, 0)
	}
	// There can be thousands of consumer lists to read. Once the meta leader has stopped responding,
	// waiting for each would take very long and add to its load.
	if a.timedOutLists.Load() >= maxInFlight {
		return nil, errors.New("request not sent, because the meta leader has stopped responding")
	}
	answer, err := a.conn.request(ctx, msg, listGatherTimeout)
	if errors.Is(err, errTimeout) {
		a.timedOutLists.Add(1)
	}
	return answer, err
}

// call makes an API call and decodes its JSON response into answer. If the server responds with an
// error, call returns it as an [*apiError].
func (a *accountAPI) call(ctx context.Context, call, body string, answer any) error {
	msg, err := a.request(ctx, call, body)
	if err != nil {
		return err
	}
	var response struct {
		Error *apiError `json:"error"`
	}
	if json.Unmarshal(msg.Data, &response) == nil && response.Error != nil {
		return response.Error
	}
	return json.Unmarshal(msg.Data, answer)
}

// inParallel calls f for every item, at most maxInFlight at a time, and waits for the calls to
// return. Once ctx is done, the remaining items are skipped.
func inParallel[T any](ctx context.Context, items []T, f func(*T)) {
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
