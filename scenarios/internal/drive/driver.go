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

// Driver makes the requests of one [Spec].
type Driver struct {
	Spec
	Values *Values
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	Exec   func(ctx context.Context, service, line string) error
	// Published is told of each message that was sent, and of its ack if a stream has it.
	Published func(at int64, m *nats.Msg, ack *jetstream.PubAck)

	js       jetstream.JetStream
	toStream atomic.Bool

	mu       sync.Mutex
	accepted bool // since [Driver.Forget]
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
	op := history.Op{Client: d.Name, Kind: history.Call, Target: history.TargetDriven, Key: d.String(),
		Outcome: history.OK}
	var v value
	if d.Unique() {
		v, op.Value = d.Values.next(strings.Contains(d.templates(), idVariable))
	}
	rec.Invoke(&op)
	var err error
	switch one := d.with(v); {
	case d.Unique() && v == "":
		err = errors.New("the run has used its million unique values: lower the rate")
	case one.HTTP != "":
		err = d.overHTTP(ctx, one)
	case one.Run != "":
		err = d.Exec(ctx, one.In, one.Run)
	default:
		err = d.overNATS(ctx, one, op.Invoke)
	}
	if err != nil {
		op.Outcome, op.Err = history.Unknown, workload.Shorten(err.Error()) // it may have its effect all the same
	}
	rec.Complete(&op)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.accepted, d.failure = d.accepted || err == nil || errors.Is(err, errNoAck), op.Err
}

// Forget begins the time that [Driver.Failing] is about.
func (d *Driver) Forget() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.accepted = false
}

// Failing tells why no request was accepted, or returns "".
func (d *Driver) Failing() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.accepted {
		return ""
	}
	return "no request of '" + d.Name + "' is accepted: " + cmp.Or(d.failure, "none has an answer")
}

func (d *Driver) overHTTP(ctx context.Context, s Spec) error {
	method, target := s.methodAndURL()
	req, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(s.Body))
	if err != nil {
		return errors.New("the request is not valid") // err has the URL
	}
	if json.Valid([]byte(s.Body)) {
		req.Header.Set("Content-Type", "application/json")
	} else if s.Body != "" {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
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
	if resp.StatusCode/100 != 2 {
		return errors.New(resp.Status)
	}
	_, err = io.Copy(io.Discard, resp.Body) // an early close would cancel the handler
	return err
}

// errNoAck is the outcome of a message that was sent, and that NATS does not promise to deliver.
var errNoAck = errors.New("no stream has its subject")

func (d *Driver) overNATS(ctx context.Context, s Spec, began int64) error {
	m := nats.NewMsg(s.Publish + s.Request)
	m.Data = []byte(s.Body)
	for name, value := range s.Headers {
		m.Header.Set(name, value)
	}
	switch {
	case s.Request != "":
		answer, err := d.js.Conn().RequestMsgWithContext(ctx, m)
		if err == nil && answer.Header.Get("Nats-Service-Error-Code") != "" {
			return errors.New("service error " + answer.Header.Get("Nats-Service-Error-Code"))
		}
		return err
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
