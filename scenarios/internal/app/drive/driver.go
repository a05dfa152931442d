package drive

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file sends a driver's requests. A driver gives the user's application work by repeating one request ([Spec]):
// an HTTP request, a NATS publish or request, or a shell command.
//
// Each request is recorded as an operation in the history, from which the checkers later judge the run. If the template
// has ${ID} or ${NUMBER}, each request carries a unique value from [Values], so that its effects can be traced. The
// driver counts a request as accepted if it succeeded, or if it is a core NATS publish that was sent (errNoAck). A
// [PermanentError] is a failure that a retry would not fix.

// Request timeouts.
const (
	natsTimeout = 10 * time.Second
	// httpAndCommandTimeout is longer than most applications' internal timeouts. After such a
	// timeout an application may report success for a request that it lost, and the driver must see
	// that.
	httpAndCommandTimeout = 35 * time.Second
)

const formType = "application/x-www-form-urlencoded"

// Driver sends the requests that one [Spec] describes.
type Driver struct {
	Spec
	Values *Values
	// Dial opens the connections for HTTP requests.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Exec runs a command line in a Compose service, or on the host if service is "".
	Exec func(ctx context.Context, service, line string, stdout io.Writer) error
	// Published is called after each successful publish, with the time at which the request began.
	// ack is nil if no stream was found for the subject.
	Published func(at int64, m *nats.Msg, ack *jetstream.PubAck)

	js          jetstream.JetStream
	streamFound atomic.Bool

	mu        sync.Mutex
	accepted  int // requests accepted since the last [Driver.ResetAccepted]
	lastError string
}

// Work sends requests at the configured rate until ctx is done, and then waits for the requests in
// flight. It returns the number of requests skipped because too many were in flight.
func (d *Driver) Work(ctx context.Context, e *workload.Env) (skipped int, err error) {
	timeout := httpAndCommandTimeout
	if d.Publish+d.Request != "" {
		c, err := e.Connect(ctx, d.Name, 0) // starts at the first node, and fails over
		if err != nil {
			return 0, err
		}
		defer c.Close()
		d.js, timeout = c.JS, natsTimeout
	}
	// pace.Open starts each request on schedule, without waiting for the earlier ones. A request in flight outlives ctx,
	// so that it gets a real outcome.
	return pace.Open(ctx, pace.New(cmp.Or(d.Rate, defaultRate)), func(int) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		defer cancel()
		d.request(ctx, e.Recorder)
	}), nil
}

// request sends one request and records it in the history.
func (d *Driver) request(ctx context.Context, rec *history.Recorder) {
	var v value
	var recordedValue string // v as the history has it: in the form of ${ID} if the template uses that
	if d.HasUniqueValue() {
		v, recordedValue = d.Values.next(strings.Contains(d.templates(), idVariable))
	}
	op := d.invoke(rec, recordedValue)
	var err error
	if d.HasUniqueValue() && v == "" {
		err = errors.New("the run has used its million unique values: lower the rate")
	} else {
		_, err = d.send(ctx, d.expand(v.id(), string(v)), op.Invoke)
	}
	complete(rec, op, err)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastError = op.Err
	if err == nil || errors.Is(err, errNoAck) {
		d.accepted++
	}
}

// invoke records the start of a request. Its outcome is success unless complete is given an error.
func (d *Driver) invoke(rec *history.Recorder, value string) *history.Op {
	op := &history.Op{Client: d.Name, Kind: history.Call, Target: history.TargetDriven, Key: d.String(), Value: value,
		Outcome: history.OK}
	rec.Invoke(op)
	return op
}

func complete(rec *history.Recorder, op *history.Op, err error) {
	if err != nil {
		op.Outcome, op.Err = history.Unknown, workload.Shorten(err.Error()) // it may still have had an effect
	}
	rec.Complete(op)
}

// send sends s, whose variables are already expanded. began is the request's start on the history's clock.
func (d *Driver) send(ctx context.Context, s Spec, began int64) (result response, err error) {
	switch {
	case s.HTTP != "":
		err = d.sendHTTP(ctx, s, &result)
	case s.Run != "":
		err = d.Exec(ctx, s.In, s.Run, &result)
	default:
		err = d.sendNATS(ctx, s, began, &result)
	}
	return result, err
}

// ResetAccepted resets the count of accepted requests, which [Driver.AcceptedCount] and [Driver.FailureReason] use.
func (d *Driver) ResetAccepted() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.accepted = 0
}

// AcceptedCount returns the number of requests accepted since the last [Driver.ResetAccepted]. A core NATS
// publish counts as accepted once it is sent.
func (d *Driver) AcceptedCount() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.accepted
}

// FailureReason explains why no request has been accepted since the last [Driver.ResetAccepted], or returns ""
// if one has.
func (d *Driver) FailureReason() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.accepted > 0 {
		return ""
	}
	return "no request of '" + d.Name + "' is accepted: " + cmp.Or(d.lastError, "none has an answer")
}

// sendHTTP sends the request without following redirects. Any status other than 2xx or 5xx is a
// [PermanentError].
func (d *Driver) sendHTTP(ctx context.Context, s Spec, result *response) error {
	method, target := s.methodAndURL()
	req, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(s.Body))
	if err != nil {
		return PermanentError{"the request is not valid"} // err contains the URL, which may hold secrets
	}
	if json.Valid([]byte(s.Body)) {
		req.Header.Set("Content-Type", "application/json")
	} else if s.Body != "" {
		req.Header.Set("Content-Type", formType)
	}
	if password, ok := req.URL.User.Password(); ok {
		req.SetBasicAuth(req.URL.User.Username(), password)
	}
	for name, value := range s.Headers {
		req.Header.Set(name, value)
	}
	req.Host = cmp.Or(req.Header.Get("Host"), req.Host)
	// Disable keep-alives: net/http may silently retry a request on a reused connection.
	resp, err := (&http.Transport{DialContext: d.Dial, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }() // read-only
	result.status, result.header = resp.StatusCode, resp.Header
	_, err = io.Copy(result, resp.Body) // read it all; closing early would cancel the server's handler
	switch resp.StatusCode / 100 {
	case 2:
		return err
	case 5:
		return errors.New(resp.Status)
	}
	return PermanentError{resp.Status}
}

// errNoAck is returned for a core NATS publish. The message was sent, but delivery is not
// guaranteed, so the history records its outcome as unknown.
var errNoAck = errors.New("no stream has its subject")

func (d *Driver) sendNATS(ctx context.Context, s Spec, began int64, result *response) error {
	m := nats.NewMsg(s.Publish + s.Request)
	m.Data = []byte(s.Body)
	for name, value := range s.Headers {
		m.Header.Set(name, value)
	}
	switch {
	case !isSubject(m.Subject):
		return PermanentError{"the subject is not valid with the values of 'setup'"}
	case s.Request != "": // otherwise it is a publish
		return d.requestReply(ctx, m, result)
	case d.hasStream(ctx, m.Subject):
		ack, err := d.js.PublishMsg(ctx, m, jetstream.WithRetryAttempts(0))
		if err == nil {
			d.Published(began, m, ack)
		}
		return err
	}
	if err := d.js.Conn().PublishMsg(m); err != nil {
		return err
	}
	d.Published(began, m, nil)
	return errNoAck
}

func (d *Driver) requestReply(ctx context.Context, m *nats.Msg, result *response) error {
	reply, err := d.js.Conn().RequestMsgWithContext(ctx, m)
	if err != nil {
		return err
	}
	result.header, result.body = http.Header{}, reply.Data
	for name := range reply.Header {
		result.header.Set(name, reply.Header.Get(name))
	}
	if code := reply.Header.Get("Nats-Service-Error-Code"); code != "" {
		return PermanentError{"service error " + code}
	}
	return nil
}

// hasStream reports whether a stream captures the subject. Only a positive result is cached,
// because the application may create its stream late.
func (d *Driver) hasStream(ctx context.Context, subject string) bool {
	if !d.streamFound.Load() {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := d.js.StreamNameBySubject(ctx, subject)
		d.streamFound.CompareAndSwap(false, err == nil)
	}
	return d.streamFound.Load()
}
