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
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/scenarios/workload/pace"
)

// Bounds of a request. None is repeated, so an effect that is there twice is the application's.
const (
	natsTimeout = 10 * time.Second
	// otherTimeout outlasts those of most applications, after which one may accept a request that it has lost.
	otherTimeout = 35 * time.Second
)

const formType = "application/x-www-form-urlencoded"

// Driver makes the requests of one [Spec].
type Driver struct {
	Spec
	Values *Values
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	Exec   func(ctx context.Context, service, line string, stdout io.Writer) error
	// Published is told of each message that was sent, and of its ack if a stream has it.
	Published func(at int64, m *nats.Msg, ack *jetstream.PubAck)

	js       jetstream.JetStream
	toStream atomic.Bool

	mu       sync.Mutex
	accepted int // since [Driver.Forget]
	failure  string
}

// Work makes requests until ctx ends, and waits for those in flight. It counts those that it left out,
// because too many were in flight.
func (d *Driver) Work(ctx context.Context, e *workload.Env) (skipped int, err error) {
	timeout := otherTimeout
	if d.Publish+d.Request != "" {
		c, err := e.Connect(ctx, d.Name, 0)
		if err != nil {
			return 0, err
		}
		defer c.Close()
		d.js, timeout = c.JS, natsTimeout
	}
	return pace.Open(ctx, pace.New(cmp.Or(d.Rate, defaultRate)), func(int) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		defer cancel()
		d.request(ctx, e.Recorder)
	}), nil
}

func (d *Driver) request(ctx context.Context, rec *history.Recorder) {
	var v value
	var name string
	if d.Unique() {
		v, name = d.Values.next(strings.Contains(d.templates(), idVariable))
	}
	op := d.invoke(rec, name)
	var err error
	if d.Unique() && v == "" {
		err = errors.New("the run has used its million unique values: lower the rate")
	} else {
		_, err = d.send(ctx, d.with(v.id(), string(v)), op.Invoke)
	}
	complete(rec, op, err)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failure = op.Err
	if err == nil || errors.Is(err, errNoAck) {
		d.accepted++
	}
}

func (d *Driver) invoke(rec *history.Recorder, value string) *history.Op {
	op := &history.Op{Client: d.Name, Kind: history.Call, Target: history.TargetDriven, Key: d.String(), Value: value,
		Outcome: history.OK}
	rec.Invoke(op)
	return op
}

func complete(rec *history.Recorder, op *history.Op, err error) {
	if err != nil {
		op.Outcome, op.Err = history.Unknown, workload.Shorten(err.Error()) // it may have its effect all the same
	}
	rec.Complete(op)
}

func (d *Driver) send(ctx context.Context, s Spec, began int64) (a answer, err error) {
	switch {
	case s.HTTP != "":
		err = d.overHTTP(ctx, s, &a)
	case s.Run != "":
		err = d.Exec(ctx, s.In, s.Run, &a)
	default:
		err = d.overNATS(ctx, s, began, &a)
	}
	return a, err
}

// Forget begins the time that [Driver.Failing] is about.
func (d *Driver) Forget() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.accepted = 0
}

// Accepted counts the requests that succeeded in that time.
func (d *Driver) Accepted() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.accepted
}

// Failing tells why no request was accepted, or returns "".
func (d *Driver) Failing() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.accepted > 0 {
		return ""
	}
	return "no request of '" + d.Name + "' is accepted: " + cmp.Or(d.failure, "none has an answer")
}

func (d *Driver) overHTTP(ctx context.Context, s Spec, a *answer) error {
	method, target := s.methodAndURL()
	req, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(s.Body))
	if err != nil {
		return Refusal{"the request is not valid"} // err has the URL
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
	// On a connection that it has kept, the transport may repeat a request by itself.
	resp, err := (&http.Transport{DialContext: d.Dial, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }() // read-only
	a.status, a.header = resp.StatusCode, resp.Header
	_, err = io.Copy(a, resp.Body) // an early close would cancel the handler
	switch resp.StatusCode / 100 {
	case 2:
		return err
	case 5:
		return errors.New(resp.Status)
	}
	return Refusal{resp.Status}
}

// errNoAck is the outcome of a message that was sent, and that NATS does not promise to deliver.
var errNoAck = errors.New("no stream has its subject")

func (d *Driver) overNATS(ctx context.Context, s Spec, began int64, a *answer) error {
	m := nats.NewMsg(s.Publish + s.Request)
	m.Data = []byte(s.Body)
	for name, value := range s.Headers {
		m.Header.Set(name, value)
	}
	switch {
	case !isSubject(m.Subject):
		return Refusal{"the subject is not valid with the values of 'setup'"}
	case s.Request != "":
		return d.ask(ctx, m, a)
	case d.isStored(ctx, m.Subject):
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

func (d *Driver) ask(ctx context.Context, m *nats.Msg, a *answer) error {
	reply, err := d.js.Conn().RequestMsgWithContext(ctx, m)
	if err != nil {
		return err
	}
	a.header, a.body = http.Header{}, reply.Data
	for name := range reply.Header {
		a.header.Set(name, reply.Header.Get(name))
	}
	if code := reply.Header.Get("Nats-Service-Error-Code"); code != "" {
		return Refusal{"service error " + code}
	}
	return nil
}

// isStored asks until a stream has the subject: the application may create one late.
func (d *Driver) isStored(ctx context.Context, subject string) bool {
	if !d.toStream.Load() {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := d.js.StreamNameBySubject(ctx, subject)
		d.toStream.CompareAndSwap(false, err == nil)
	}
	return d.toStream.Load()
}
