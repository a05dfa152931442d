package workload

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

// This file records refusals: calls that a healthy server rejects because of a setting, a limit or a permission.
//
// With a user's configuration, the server may reject something that a test client depends on, such as creating a
// consumer. Without a record of that, the run would look like an outage. Each client therefore tracks whether each
// kind of call was last accepted or refused, and records an event when that changes. Errors that a fault or a race
// can cause, such as timeouts, leave the status unchanged.
//
// The events go to the run's history, the record that the checkers examine afterwards. A history.Op is one
// recorded client operation, and its target is a stream or a bucket.

// Names of calls in refusal events. A recorded operation normally uses its kind as the name.
const (
	callConnect        = "connect"
	callSubject        = "publish or subscribe"
	callCreateConsumer = "create a consumer"
	callDownload       = "download an object"
	callCreateStream   = "create a stream"
	callPull           = "pull"
)

// clientLimits are the refusals for which nats.go has sentinel errors.
var clientLimits = []error{nats.ErrMaxPayload, nats.ErrMaxConnectionsExceeded, nats.ErrMaxAccountConnectionsExceeded,
	nats.ErrMaxSubscriptionsExceeded, nats.ErrPermissionViolation, jetstream.ErrBadRequest}

// protocolLimits are the refusals that can only be recognized by their text.
var protocolLimits = []string{"Exceeded MaxRequest", nats.MAX_CONNECTIONS_ERR, "maximum control line exceeded"}

// A callKey identifies a kind of call and the stream or bucket that it is made on.
type callKey struct{ name, target string }

// A callStatus says whether the server last accepted or refused a call. It is zero before the first response.
type callStatus int

const (
	callAccepted callStatus = iota + 1
	callRefused
)

// A callTracker holds the status of one client's calls.
type callTracker struct {
	mu       sync.Mutex
	last     map[callKey]callStatus
	optional []string // subjects on which a permission violation is not a refusal
}

// recordCallResult notes the result of a call that the test depends on. It records an event when the call starts to be
// refused, and another, with an empty answer, when it is accepted again.
func (c *Client) recordCallResult(name, target string, err error) {
	c.calls.mu.Lock()
	defer c.calls.mu.Unlock()
	k := callKey{name: name, target: target}
	previous, current := c.calls.last[k], callAccepted
	var answer string
	if err != nil {
		current = callRefused
		answer = k.refusalReason(err, previous)
		if answer == "" {
			return // neither accepted nor refused
		}
	}
	if c.calls.last == nil {
		c.calls.last = map[callKey]callStatus{}
	}
	c.calls.last[k] = current
	if (previous == callRefused) != (current == callRefused) {
		c.env.Recorder.Event(history.Refusal{Client: c.Name, Call: name, Target: target, Answer: Shorten(answer)}.Event())
	}
}

// recordOpResult calls recordCallResult for the kinds of operation that are expected to succeed. Other kinds may
// deliberately test what the server refuses.
func (c *Client) recordOpResult(op *history.Op, err error) {
	switch op.Kind {
	case history.Make: // tracked without a target, because the target may differ each time
		c.recordCallResult(callCreateStream, "", err)
	case history.Publish, history.Append, history.Schedule, history.Put, history.Create, history.Update, history.Delete,
		history.Get, history.Direct, history.Send, history.Drop, history.Pause, history.Purge, history.Edit:
		c.recordCallResult(string(op.Kind), op.Target, err)
	}
}

// refusalReason returns the server's reason if err is a refusal, and "" if a fault or a race could have caused err.
func (k callKey) refusalReason(err error, previous callStatus) string {
	if api, ok := errors.AsType[*jetstream.APIError](err); ok && api != nil {
		if !k.isRefusedBy(api, previous) {
			return ""
		}
		return fmt.Sprintf("%s (error %d)", api.Description, api.ErrorCode)
	}
	is := func(limit error) bool { return errors.Is(err, limit) }
	says := func(limit string) bool { return strings.Contains(err.Error(), limit) }
	if slices.ContainsFunc(clientLimits, is) || slices.ContainsFunc(protocolLimits, says) {
		return strings.TrimPrefix(err.Error(), "nats: ")
	}
	return ""
}

// isRefusedBy reports whether a JetStream API error is a refusal, given the call's previous status. In general
// status 400 is a refusal; the cases below are the exceptions. The codes are from nats-server's server/errors.json.
func (k callKey) isRefusedBy(api *jetstream.APIError, previous callStatus) bool {
	const (
		noPeers         = 10005
		consumerFailed  = 10012
		consumerInUse   = 10013
		noMemory        = 10028
		noStorage       = 10047
		invalidConfig   = 10052
		streamInUse     = 10058
		wrongLastID     = 10070
		notClustered    = 10074
		stillActive     = 10105
		sealed          = 10109
		purgeFailed     = 10110
		rollupFailed    = 10111
		moving          = 10124
		consumerExists  = 10148
		writeInFlight   = 10164
		batchIncomplete = 10176
		changingMembers = 10202
		otherStream     = 10225
		reconfiguring   = 10226
	)
	switch api.ErrorCode {
	case noPeers, writeInFlight, batchIncomplete, otherStream, moving, changingMembers, reconfiguring:
		return false // a fault or a concurrent request can cause these
	case consumerInUse, streamInUse, stillActive, consumerExists: // an earlier attempt succeeded without a response
		return false
	case sealed: // left to the checkers, like a full stream
		return false
	// The expected last ID or sequence was wrong. Writes other than plain publishes race on purpose, which causes that.
	case wrongLastID, codeWrongLast:
		return k.name == string(history.Publish)
	case invalidConfig, notClustered, rollupFailed: // refusals, although their status is 500
		return true
	case noMemory, noStorage, consumerFailed, purgeFailed: // a full or broken disk also causes these
		return previous != callAccepted // once the call has worked, assume that the disk is the cause
	}
	return api.Code == http.StatusBadRequest
}

// AllowDenial marks a subject as optional, so that a permission violation on it is not recorded as a refusal.
func (c *Client) AllowDenial(subject string) {
	c.calls.mu.Lock()
	defer c.calls.mu.Unlock()
	if !slices.Contains(c.calls.optional, subject) {
		c.calls.optional = append(c.calls.optional, subject)
	}
}

// permissionViolation returns the permission violation that explains why a request to subject got no response, or
// nil. The server reports a violation on the connection, and not in a response. nats.go keeps that error until another
// replaces it, so the error may be left over from an earlier request. It counts only if it names subject, or the
// subscription on which the connection receives all its responses.
func permissionViolation(nc *nats.Conn, subject string) error {
	err := nc.LastError()
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return nil
	}
	text := err.Error()
	inbox := cmp.Or(nc.Opts.InboxPrefix, "_INBOX")
	inboxDenied := strings.Contains(text, `Subscription to "`+inbox+".") && strings.Contains(text, `.*"`)
	if inboxDenied || strings.Contains(text, "Publish to "+strconv.Quote(subject)) {
		return err
	}
	return nil
}

// onError handles asynchronous errors, such as permission violations. They count as refusals only with a user's
// server configuration, because the harness's own configuration is not meant to restrict test clients.
func (c *Client) onError(_ *nats.Conn, _ *nats.Subscription, err error) {
	c.env.Logger().Debug("client error", "client", c.Name, "err", err)
	quoted := func(subject string) bool { return strings.Contains(err.Error(), strconv.Quote(subject)) }
	c.calls.mu.Lock()
	optional := slices.ContainsFunc(c.calls.optional, quoted)
	c.calls.mu.Unlock()
	if !optional && c.env.userConfig() != nil {
		c.recordCallResult(callSubject, "", err)
	}
}
