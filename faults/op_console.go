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
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file implements how operator actions, such as a purge or a stream update (see op.go), talk to a cluster that may
// be suffering from other faults. Each layer builds on the previous one:
//
//   - requestOnce makes a single request.
//   - sendWithRetry retries the request until the server accepts or rejects it.
//   - apply also waits for the effect, and records the change in the history for the checkers.
//
// There are three kinds of error. ErrRefused means that the server rejected the request, and
// errNoEffect that the cluster did not respond or act in time. Any other error is treated as
// transient and retried.
//
// A probe reads the cluster's state once, and sets Observation.InForce if the action's goal holds. The history is the
// run's record, from which the checkers later work out which messages may be gone.

const (
	requestTimeout = 5 * time.Second // for one request; the nats CLI's default
	retryTimeout   = time.Minute     // for all retries; an election takes up to ten seconds
	effectTimeout  = time.Minute     // from the response until a probe sees the effect
	copyTimeout    = 5 * time.Minute // for actions that wait until streams are copied or recovered
	retryInterval  = 250 * time.Millisecond
	probeInterval  = 100 * time.Millisecond
)

// Operator holds the state that all operator actions of one run share.
type Operator struct {
	// Connect opens a connection. Successive calls should start with different nodes, so that a
	// retry avoids a node that has failed.
	Connect  func(ctx context.Context, as Login) (Conn, error)
	Recorder *history.Recorder // receives a [history.Change] for each stream or consumer change
	// Waiting, if not nil, is called when an action starts to wait for its effect. The function
	// that it returns is called when the wait ends.
	Waiting func(what string, limit time.Duration) (done func())

	mu       sync.Mutex
	backups  map[string]*backup                  // the latest backup of each stream, by backupKey
	settings map[cluster.NodeID]cluster.Settings // the current settings of each reloaded node
}

// Login specifies the identity and the cluster with which an action connects.
type Login struct {
	Account     string // "" for the default account
	System      bool   // use the system account instead of Account
	Credentials string // path of a file with a user's JWT and key; overrides Account and System
	At          string // the cluster to connect to; "" for any cluster that is not a leaf
}

// Conn is a client connection. An error that wraps [ErrRefused] is permanent; other errors may be
// transient.
type Conn interface {
	// Request sends a request once and returns the response body.
	Request(ctx context.Context, subject string, body []byte) ([]byte, error)
	// Download calls start with a new subject and returns the stream snapshot that the server
	// delivers to it.
	Download(ctx context.Context, start func(subject string) error) ([]byte, error)
	Close()
}

// console is one operator action's session with the cluster. Operations embed it.
type console struct {
	Call // the step's Target, and its Victims: the nodes that the target selected

	needs      []cluster.Capability // what the backend must support
	requires   Requirements         // what the test plan must provide
	alwaysSend bool                 // send the request even if the goal already holds

	cluster         cluster.Cluster
	activeFaults    *overlapTracker // the run's active faults; nil without an Injector
	conns           map[Login]Conn
	lastObservation Observation // the initial probe, then the latest one that saw the effect
	goalAlreadyMet  bool        // the goal held before the action
	failedRequests  int         // consecutive transient request failures
}

type probeFunc func(ctx context.Context) (Observation, error)

// probeResult builds a probe's result. seen says whether the action's goal holds.
func probeResult(seen bool, format string, args ...any) (Observation, error) {
	return Observation{InForce: seen, Detail: fmt.Sprintf(format, args...)}, nil
}

// targetName returns the target's name for messages: "ORDERS", "ORDERS/ship", an account, or "meta".
func (c *console) targetName() string {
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
	return t.Hubs() // the clusters that are not leaf nodes
}

// userLogin returns the login for the target's account in the target's JetStream domain. If that domain is on leaf
// nodes, the login connects to them.
func (c *console) userLogin() Login {
	as := Login{Account: c.Target.Account}
	if site := c.sites()[0]; site.LeafOf != "" {
		as.At = site.Name
	}
	return as
}

func (c *console) systemLogin() Login { return Login{System: true, At: c.userLogin().At} }

func (c *console) server() cluster.Server { return c.cluster.Spec().Build.Kind.Server() }

// conn returns the cached connection for a login, and connects if there is none.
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

func (c *console) closeConns() {
	for _, conn := range c.conns {
		conn.Close()
	}
	c.conns = nil
}

// apiError is the error object in a JetStream API response.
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

// transientCodes are the JetStream API error codes that are worth retrying:
//
//	10004         incomplete results
//	10008, 10009  JetStream is unavailable, or the server is not the leader
//	10118, 10119  the stream or the consumer is offline
//	10124, 10226  a stream move or reconfiguration is in progress
//	10202         a membership change is in progress
var transientCodes = []int{10004, 10008, 10009, 10118, 10119, 10124, 10202, 10226}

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
	as       Login
	subject  string
	body     any           // []byte is sent verbatim, nil as an empty body, anything else as JSON
	response any           // the JSON response is decoded into it; nil to discard the response
	timeout  time.Duration // 0 means requestTimeout
}

// apiRequest builds, but does not send, a JetStream API request for the target. method is, for example,
// "STREAM.INFO".
func (c *console) apiRequest(method string, body, response any) request {
	subject := "$JS.API." + method + "." + c.Target.Stream
	if c.Target.Consumer != "" && strings.HasPrefix(method, "CONSUMER.") {
		subject += "." + c.Target.Consumer
	}
	return request{as: c.userLogin(), subject: subject, body: body, response: response}
}

// requestOnce sends r once. After a transient error it closes the connections, so that the next attempt
// goes to another node.
func (c *console) requestOnce(ctx context.Context, r request) (err error) {
	defer func() {
		if err == nil || errors.Is(err, ErrRefused) {
			c.failedRequests = 0
			return
		}
		c.failedRequests++
		c.closeConns()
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
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(r.timeout, requestTimeout))
	defer cancel()
	response, err := conn.Request(ctx, r.subject, body)
	if err != nil {
		return fmt.Errorf("%s: %w", r.subject, err)
	}
	return decodeAPIResponse(response, r.response)
}

// decodeAPIResponse decodes a response into the value that into points to. A malformed response, or
// an API error that is not in transientCodes, is returned as ErrRefused.
func decodeAPIResponse(response []byte, into any) error {
	var failed struct{ Error *apiError }
	switch {
	case len(response) == 0 && into == nil:
		return nil
	case json.Unmarshal(response, &failed) != nil:
		return refusef("the server says: %.200s", response)
	case failed.Error != nil && slices.Contains(transientCodes, failed.Error.Code):
		return failed.Error
	case failed.Error != nil:
		return fmt.Errorf("%w: the server says: %w", ErrRefused, failed.Error)
	case into == nil:
		return nil
	}
	return decodeWithNumbers(response, into)
}

// retry calls try until it succeeds or returns ErrRefused. It gives up with errNoEffect after
// retryTimeout.
func (c *console) retry(ctx context.Context, try func() error) error {
	for deadline := time.Now().Add(retryTimeout); ; {
		err := try()
		switch {
		case err == nil || errors.Is(err, ErrRefused):
			return err
		case time.Now().After(deadline):
			return fmt.Errorf("%w: the cluster did not answer within %v: %w", errNoEffect, retryTimeout, err)
		case !await.Sleep(ctx, retryInterval):
			return ctx.Err()
		}
	}
}

// sendWithRetry retries r until the cluster accepts or rejects it.
//
// A request whose response was lost may still have taken effect, so the goal is probed before each retry.
// For the same reason a rejection counts as success if it answers a retry, or says "not found", and
// the probe sees the goal: the second attempt to delete a stream fails because the first one
// worked. The probe proves nothing if the goal held before the action, and is then ignored.
func (c *console) sendWithRetry(ctx context.Context, r request, probe probeFunc) error {
	isRetry := false
	seen := func() bool {
		o, err := probe(ctx)
		return err == nil && o.InForce && !c.goalAlreadyMet
	}
	return c.retry(ctx, func() error {
		if isRetry && seen() {
			return nil
		}
		err := c.requestOnce(ctx, r)
		mayBeDone := isRetry || isMissing(err)
		if mayBeDone && errors.Is(err, ErrRefused) && seen() {
			return nil
		}
		isRetry = true
		return err
	})
}

// awaitEffect polls probe until it sees the effect, and returns errNoEffect if that takes longer than
// timeout. It always probes at least once. A probe can end the wait early by returning errNoEffect
// or ErrRefused; its other errors are retried.
func (c *console) awaitEffect(ctx context.Context, timeout time.Duration, probe probeFunc) error {
	if c.Operator != nil && c.Operator.Waiting != nil {
		defer c.Operator.Waiting("the action to take effect", timeout)()
	}
	for deadline := time.Now().Add(timeout); ; {
		o, err := probe(ctx)
		switch {
		case errors.Is(err, ErrRefused) || errors.Is(err, errNoEffect):
			return err
		case err != nil:
			o.Detail = err.Error()
		case o.InForce:
			c.lastObservation = o
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("%w: after %v, %s", errNoEffect, timeout, o.Detail)
		}
		if !await.Sleep(ctx, probeInterval) {
			return ctx.Err()
		}
	}
}

// apply sends r, waits for its effect, and records change in the history unless the server rejected
// the request. probe may fill in fields of change.
func (c *console) apply(ctx context.Context, r request, probe probeFunc, change *history.Change) error {
	return c.applyFunc(ctx, change, effectTimeout, probe, func() error { return c.sendWithRetry(ctx, r, probe) })
}

// applyFunc is like apply, for a change that needs several requests or a different timeout. do
// makes the requests. A change that timed out is recorded too, with Seen false, because it may have
// taken effect.
func (c *console) applyFunc(ctx context.Context, change *history.Change, timeout time.Duration, probe probeFunc,
	do func() error) error {
	recorder := c.Operator.Recorder
	change.Account = c.Target.Account
	change.Domain = c.Target.Domain
	change.Stream = c.Target.Stream
	change.Consumer = c.Target.Consumer
	change.From = recorder.Now()
	err := do()
	if errors.Is(err, ErrRefused) {
		return err
	}
	if err == nil {
		err = c.awaitEffect(ctx, timeout, probe)
	}
	change.To = recorder.Now()
	change.Seen = err == nil
	recorder.Event(change.Event())
	return err
}
