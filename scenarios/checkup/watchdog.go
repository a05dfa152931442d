package checkup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// This file implements request timeouts. A fixed timeout does not work, because a large response
// over a slow network can take minutes. Instead, a request times out when the whole connection has
// received no data for a while. A request also fails as soon as the server reports a permissions
// violation for it, since no response will follow.

const (
	maxResponseTime = 10 * time.Minute // after this, incoming data no longer extends a request's timeout
	maxPingSize     = 64               // exceeds the size of a PING, even with TLS; PINGs are not progress
)

var (
	errTimeout = errors.New("no answer")
	errDenied  = errors.New("the user is not allowed to publish")
	errNoInbox = errors.New("the user is not allowed to subscribe to replies; does it need --inbox-prefix?")
)

// watchdog observes one connection and cancels the requests that will not get a response.
type watchdog struct {
	mu         sync.Mutex
	lastReadAt time.Time                           // when data other than a PING last arrived
	denied     map[string]error                    // permission errors by subject; "" applies to all subjects
	waiting    map[*context.CancelCauseFunc]string // the subjects of the pending requests, by cancel function
}

func newWatchdog() *watchdog {
	return &watchdog{denied: map[string]error{}, waiting: map[*context.CancelCauseFunc]string{}}
}

// requestContext returns the context for a request on subject, and a function that must be called
// when the request is over. The context is cancelled when the connection has been idle for
// idleTimeout, or when the request is denied; [context.Cause] tells which.
func (w *watchdog) requestContext(
	ctx context.Context, subject string, idleTimeout time.Duration,
) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := errors.Join(w.denied[""], w.denied[subject]); err != nil {
		cancel(err)
	}
	w.waiting[&cancel] = subject
	start := time.Now()
	var timer *time.Timer
	timer = time.AfterFunc(idleTimeout, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		left := time.Until(w.lastReadAt.Add(idleTimeout))
		if left > 0 && time.Since(start) < maxResponseTime && ctx.Err() == nil {
			timer.Reset(left)
			return
		}
		cancel(fmt.Errorf("%w for %s", errTimeout, idleTimeout.Round(time.Millisecond)))
	})
	return ctx, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.waiting, &cancel)
		timer.Stop()
		cancel(nil)
	}
}

// onError is the connection's asynchronous error handler. It cancels the requests that a
// permissions violation affects, and remembers the violation for later requests. A violation that
// is not about a publish is taken to concern the inbox subscription, which affects every request.
func (w *watchdog) onError(_ *nats.Conn, _ *nats.Subscription, err error) {
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return
	}
	subject, cause := "", errNoInbox
	if _, rest, ok := strings.Cut(err.Error(), "Publish to "); ok {
		if subject, err = strconv.Unquote(rest); err != nil {
			return // the subject is unknown, so the request will time out instead
		}
		cause = fmt.Errorf("%w to %s", errDenied, subject)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.denied[subject] = cause
	for cancel, requestSubject := range w.waiting {
		if subject == "" || subject == requestSubject {
			(*cancel)(cause)
		}
	}
}

// watch wraps the result of a dial, so that the watchdog sees the connection's reads.
func (w *watchdog) watch(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	return watchedConn{c, w}, nil
}

type watchedConn struct {
	net.Conn
	watchdog *watchdog
}

func (c watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > maxPingSize {
		c.watchdog.mu.Lock()
		c.watchdog.lastReadAt = time.Now()
		c.watchdog.mu.Unlock()
	}
	return n, err
}

type watchedDialer struct {
	nats.CustomDialer
	watchdog *watchdog
}

func (d watchedDialer) Dial(network, address string) (net.Conn, error) {
	return d.watchdog.watch(d.CustomDialer.Dial(network, address))
}

// attach is a [nats.Option] that installs the watchdog. It wraps the dialer, so it must come after
// any option that sets one.
func (w *watchdog) attach(o *nats.Options) error {
	if o.CustomDialer == nil {
		o.CustomDialer = &net.Dialer{Timeout: o.Timeout}
	}
	o.CustomDialer = watchedDialer{o.CustomDialer, w}
	o.AsyncErrorCB = w.onError
	return nil
}
