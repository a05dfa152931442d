package faults

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	attemptBound = 5 * time.Second // for the answer to one request, as the nats command has it
	answerBound  = time.Minute     // for all attempts; an election takes up to ten seconds
	effectBound  = time.Minute     // from the answer until a probe sees the effect
	copyBound    = 5 * time.Minute // for actions that wait until streams are copied or recovered
	retryPause   = 250 * time.Millisecond
	probePause   = 100 * time.Millisecond
)

// Operator is what the actions of one run share.
type Operator struct {
	// Connect opens a connection. Each call should try another node first.
	Connect  func(ctx context.Context, as Login) (Conn, error)
	Recorder *history.Recorder // gets a [history.Change] for all that happens to streams and consumers
	// Waiting is told of each wait for an effect, and done of its end. It may be nil.
	Waiting func(what string, limit time.Duration) (done func())

	mu       sync.Mutex
	backups  map[string]*backup
	settings map[cluster.NodeID]cluster.Settings // of the nodes that were reloaded
}

// Login says as whom, and where, an action connects.
type Login struct {
	Account     string // "" for the usual one
	System      bool   // the system account instead
	Credentials string // the path of a file with a user's JWT and key, instead of both
	At          string // a cluster; "" for those that are no leaves
}

// Conn is a client's connection. An error that wraps [ErrRefused] is final; others may pass.
type Conn interface {
	// Request makes one attempt, and returns the body of the answer.
	Request(ctx context.Context, subject string, body []byte) ([]byte, error)
	// Download calls start with a new subject, and returns the snapshot that a server sends there.
	Download(ctx context.Context, start func(subject string) error) ([]byte, error)
	Close()
}

// console is one action's access to the cluster.
type console struct {
	Call
	needs    []cluster.Capability
	requires Requirements
	resends  bool // the request is sent even if it changes nothing

	cluster cluster.Cluster
	inForce *overlaps // the faults of the run; nil without an Injector
	conns   map[Login]Conn
	last    Observation // of the latest probe
	held    bool        // the goal held before the action
	misses  int         // requests in a row that failed
}

type probeFunc func(ctx context.Context) (Observation, error)

func observed(seen bool, format string, args ...any) (Observation, error) {
	return Observation{InForce: seen, Detail: fmt.Sprintf(format, args...)}, nil
}

// object names the target: "ORDERS/ship", an account or "meta".
func (c *console) object() string {
	return cmp.Or(strings.TrimSuffix(c.Target.Stream+"/"+c.Target.Consumer, "/"), c.Target.Account, "meta")
}

// sites returns the clusters of the JetStream domain that the action works in.
func (c *console) sites() []cluster.Site {
	t := c.cluster.Spec().Layout()
	site, _ := t.Site(c.Target.Cluster)
	if len(c.Victims) > 0 {
		site, _ = t.SiteOf(c.Victims[0])
	}
	for _, group := range t.MetaGroups() {
		if group[0].Domain == cmp.Or(c.Target.Domain, site.Domain) {
			return group
		}
	}
	return t.Hubs()
}

// user is the login for the target's account. It connects within the target's domain.
func (c *console) user() Login {
	as := Login{Account: c.Target.Account}
	if site := c.sites()[0]; site.LeafOf != "" {
		as.At = site.Name
	}
	return as
}

func (c *console) system() Login { return Login{System: true, At: c.user().At} }

func (c *console) server() cluster.Server { return c.cluster.Spec().Build.Kind.Server() }

func (c *console) conn(ctx context.Context, as Login) (Conn, error) {
	if conn := c.conns[as]; conn != nil {
		return conn, nil
	}
	conn, err := c.Operator.Connect(ctx, as)
	if err != nil {
		return nil, err
	}
	if c.conns == nil {
		c.conns = map[Login]Conn{}
	}
	c.conns[as] = conn
	return conn, nil
}

func (c *console) hangUp() {
	for _, conn := range c.conns {
		conn.Close()
	}
	c.conns = nil
}

// apiError is the error in an answer of the JetStream API.
type apiError struct {
	Code        int    `json:"err_code"`
	Description string `json:"description"`
}

// Codes of the JetStream API.
const (
	codeNoConsumer = 10014
	codeNoMessage  = 10037
	codeNoStream   = 10059
)

// passingCodes mean that the cluster has no leader, that a group is offline, or that another change
// is under way.
var passingCodes = []int{10004, 10008, 10009, 10118, 10119, 10124, 10202, 10226}

func (e *apiError) Error() string {
	if e.Code == 0 {
		return e.Description
	}
	return fmt.Sprintf("%s (error %d)", e.Description, e.Code)
}

func hasCode(err error, codes ...int) bool {
	e, ok := errors.AsType[*apiError](err)
	return ok && slices.Contains(codes, e.Code)
}

// request is one call of a server's API.
type request struct {
	as      Login
	subject string
	body    any           // []byte is sent as it is, nil is empty, all else is sent as JSON
	answer  any           // is filled from the JSON of the answer; nil for none
	within  time.Duration // 0 means attemptBound
}

// api makes a request to the JetStream API about the target, such as "STREAM.INFO".
func (c *console) api(method string, body, answer any) request {
	subject := "$JS.API." + method + "." + c.Target.Stream
	if c.Target.Consumer != "" && strings.HasPrefix(method, "CONSUMER.") {
		subject += "." + c.Target.Consumer
	}
	return request{as: c.user(), subject: subject, body: body, answer: answer}
}

// ask makes one attempt. After an error that may pass, the next attempt goes to another node.
func (c *console) ask(ctx context.Context, r request) (err error) {
	defer func() {
		if err == nil || errors.Is(err, ErrRefused) {
			c.misses = 0
			return
		}
		c.misses++
		c.hangUp()
	}()
	body, raw := r.body.([]byte)
	if !raw && r.body != nil {
		if body, err = json.Marshal(r.body); err != nil {
			return refusef("cannot encode the request: %v", err)
		}
	}
	conn, err := c.conn(ctx, r.as)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(r.within, attemptBound))
	defer cancel()
	answer, err := conn.Request(ctx, r.subject, body)
	if err != nil {
		return fmt.Errorf("%s: %w", r.subject, err)
	}
	return readAnswer(answer, r.answer)
}

func readAnswer(answer []byte, into any) error {
	var failed struct{ Error *apiError }
	switch {
	case len(answer) == 0 && into == nil:
		return nil
	case json.Unmarshal(answer, &failed) != nil:
		return refusef("the server says: %.200s", answer)
	case failed.Error != nil && slices.Contains(passingCodes, failed.Error.Code):
		return failed.Error
	case failed.Error != nil:
		return fmt.Errorf("%w: the server says: %w", ErrRefused, failed.Error)
	case into == nil:
		return nil
	}
	return decodeExactly(answer, into)
}

// retry calls try until it succeeds or is refused, for answerBound at most.
func (c *console) retry(ctx context.Context, try func() error) error {
	for until := time.Now().Add(answerBound); ; {
		err := try()
		switch {
		case err == nil || errors.Is(err, ErrRefused):
			return err
		case time.Now().After(until):
			return fmt.Errorf("%w: the cluster did not answer within %v: %w", errNoEffect, answerBound, err)
		case !await.Sleep(ctx, retryPause):
			return ctx.Err()
		}
	}
}

// send makes a request until the cluster accepts it. A request without an answer may have taken
// effect, so send probes before it repeats one.
func (c *console) send(ctx context.Context, r request, probe probeFunc) error {
	again := false
	seen := func() bool {
		o, err := probe(ctx)
		return err == nil && o.InForce && !c.held
	}
	return c.retry(ctx, func() error {
		if again && seen() {
			return nil
		}
		err := c.ask(ctx, r)
		if (again || isMissing(err)) && errors.Is(err, ErrRefused) && seen() {
			return nil
		}
		again = true
		return err
	})
}

// await probes until it sees the effect. A probe ends the wait with errNoEffect or ErrRefused.
func (c *console) await(ctx context.Context, within time.Duration, probe probeFunc) error {
	if c.Operator != nil && c.Operator.Waiting != nil {
		defer c.Operator.Waiting("the action to take effect", within)()
	}
	for until := time.Now().Add(within); ; {
		o, err := probe(ctx)
		switch {
		case errors.Is(err, ErrRefused) || errors.Is(err, errNoEffect):
			return err
		case err != nil:
			o.Detail = err.Error()
		case o.InForce:
			c.last = o
			return nil
		}
		if time.Now().After(until) {
			return fmt.Errorf("%w: after %v, %s", errNoEffect, within, o.Detail)
		}
		if !await.Sleep(ctx, probePause) {
			return ctx.Err()
		}
	}
}

// apply sends a request, waits for its effect, and records the change unless the server refused it.
// probe may complete the change.
func (c *console) apply(ctx context.Context, r request, probe probeFunc, change *history.Change) error {
	return c.recording(ctx, change, effectBound, probe, func() error { return c.send(ctx, r, probe) })
}

// recording is apply for a change that needs more than one request, or more time.
func (c *console) recording(ctx context.Context, change *history.Change, within time.Duration, probe probeFunc,
	do func() error) error {
	record := c.Operator.Recorder
	change.Account, change.Domain, change.Stream = c.Target.Account, c.Target.Domain, c.Target.Stream
	change.Consumer, change.From = c.Target.Consumer, record.Now()
	err := do()
	if errors.Is(err, ErrRefused) {
		return err
	}
	if err == nil {
		err = c.await(ctx, within, probe)
	}
	change.To, change.Seen = record.Now(), err == nil
	record.Event(change.Event())
	return err
}
