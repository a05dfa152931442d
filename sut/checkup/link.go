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

const (
	longestWait = 10 * time.Minute // for one answer, even if bytes trickle in
	pingSize    = 64               // more than a PING takes, also in TLS; a PING is no part of an answer
)

var (
	errSilent  = errors.New("no answer")
	errDenied  = errors.New("the user may not publish")
	errNoInbox = errors.New("the user may not subscribe to answers; does it need --inbox-prefix?")
)

// link decides how long an answer is worth waiting for: as long as bytes arrive, since a large
// answer over a slow network takes its time, and no longer once the server has denied the request.
type link struct {
	mu      sync.Mutex
	heard   time.Time
	denied  map[string]error // by subject; "" stands for all
	waiting map[*context.CancelCauseFunc]string
}

func newLink() *link {
	return &link{denied: map[string]error{}, waiting: map[*context.CancelCauseFunc]string{}}
}

// await returns the context for a request. Its cause says why it has ended.
func (l *link) await(ctx context.Context, subject string, silence time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := errors.Join(l.denied[""], l.denied[subject]); err != nil {
		cancel(err)
	}
	l.waiting[&cancel] = subject
	start := time.Now()
	var timer *time.Timer
	timer = time.AfterFunc(silence, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if left := time.Until(l.heard.Add(silence)); left > 0 && time.Since(start) < longestWait && ctx.Err() == nil {
			timer.Reset(left)
			return
		}
		cancel(fmt.Errorf("%w for %s", errSilent, silence.Round(time.Millisecond)))
	})
	return ctx, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.waiting, &cancel)
		timer.Stop()
		cancel(nil)
	}
}

// onError ends the requests that a server denies. It does not answer them, but sends an error.
func (l *link) onError(_ *nats.Conn, _ *nats.Subscription, err error) {
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return
	}
	subject, cause := "", errNoInbox
	if _, rest, ok := strings.Cut(err.Error(), "Publish to "); ok {
		if subject, err = strconv.Unquote(rest); err != nil {
			return // the request runs into its timeout
		}
		cause = fmt.Errorf("%w to %s", errDenied, subject)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.denied[subject] = cause
	for cancel, to := range l.waiting {
		if subject == "" || subject == to {
			(*cancel)(cause)
		}
	}
}

// watch makes the link hear what a new connection receives.
func (l *link) watch(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	return watchedConn{c, l}, nil
}

type watchedConn struct {
	net.Conn
	link *link
}

func (c watchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > pingSize {
		c.link.mu.Lock()
		c.link.heard = time.Now()
		c.link.mu.Unlock()
	}
	return n, err
}

type watchedDialer struct {
	nats.CustomDialer
	link *link
}

func (d watchedDialer) Dial(network, address string) (net.Conn, error) {
	return d.link.watch(d.CustomDialer.Dial(network, address))
}

// attach is an option of a NATS connection. It comes after any that sets a dialer.
func (l *link) attach(o *nats.Options) error {
	if o.CustomDialer == nil {
		o.CustomDialer = &net.Dialer{Timeout: o.Timeout}
	}
	o.CustomDialer, o.AsyncErrorCB = watchedDialer{o.CustomDialer, l}, l.onError
	return nil
}
