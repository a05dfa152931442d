package workload

import (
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

// This file records the calls that a healthy server refuses, because of a setting, a limit or a permission.

// Calls that are no recorded operations.
const (
	callConnect        = "connect"
	callSubject        = "publish or subscribe"
	callCreateConsumer = "create a consumer"
	callDownload       = "download an object"
	callCreateStream   = "create a stream"
	callPull           = "pull"
)

// clientLimits are the refusals that nats.go has errors for.
var clientLimits = []error{nats.ErrMaxPayload, nats.ErrMaxConnectionsExceeded, nats.ErrMaxAccountConnectionsExceeded,
	nats.ErrMaxSubscriptionsExceeded, nats.ErrPermissionViolation, jetstream.ErrBadRequest}

// protocolLimits are those to which the protocol gives a text and no code.
var protocolLimits = []string{"Exceeded MaxRequest", nats.MAX_CONNECTIONS_ERR, "maximum control line exceeded"}

type call struct{ name, target string }

// standing is what the server last made of a call. It is zero before the first answer.
type standing int

const (
	callAccepted standing = iota + 1
	callRefused
)

// calls are those of one client.
type calls struct {
	mu       sync.Mutex
	last     map[call]standing
	optional []string // subjects that the client can do without
}

// needs notes how a call ended that the test cannot do without. It records each change of its standing.
func (c *Client) needs(name, target string, err error) {
	c.calls.mu.Lock()
	defer c.calls.mu.Unlock()
	k := call{name, target}
	was, now, answer := c.calls.last[k], callAccepted, ""
	if err != nil {
		if now, answer = callRefused, k.refusal(err, was); answer == "" {
			return
		}
	}
	if c.calls.last == nil {
		c.calls.last = map[call]standing{}
	}
	c.calls.last[k] = now
	if (was == callRefused) != (now == callRefused) {
		c.env.Recorder.Event(history.Refusal{Client: c.Name, Call: name, Target: target, Answer: Shorten(answer)}.Event())
	}
}

// needsOp is needs for the operations that are meant to succeed. The others may test what the server refuses.
func (c *Client) needsOp(op *history.Op, err error) {
	switch op.Kind {
	case history.Make: // each has another target
		c.needs(callCreateStream, "", err)
	case history.Publish, history.Append, history.Schedule, history.Put, history.Create, history.Update, history.Delete,
		history.Get, history.Direct, history.Send, history.Drop, history.Pause, history.Purge, history.Edit:
		c.needs(string(op.Kind), op.Target, err)
	}
}

// refusal returns the server's words, or "" for an error that a fault or a race can cause.
func (k call) refusal(err error, was standing) string {
	if api, ok := errors.AsType[*jetstream.APIError](err); ok && api != nil {
		if !k.isRefusedBy(api, was) {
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

// isRefusedBy takes the status 400 for a refusal, and lists the exceptions (server/errors.json).
func (k call) isRefusedBy(api *jetstream.APIError, was standing) bool {
	const (
		noPeers, writeInFlight, batchIncomplete, otherStream    = 10005, 10164, 10176, 10225
		moving, changingMembers, reconfiguring                  = 10124, 10202, 10226
		consumerInUse, streamInUse, stillActive, consumerExists = 10013, 10058, 10105, 10148
		noMemory, noStorage, invalidConfig, notClustered        = 10028, 10047, 10052, 10074
		consumerFailed, purgeFailed, rollupFailed               = 10012, 10110, 10111
		wrongLastID, sealed                                     = 10070, 10109
	)
	switch api.ErrorCode {
	case noPeers, writeInFlight, batchIncomplete, otherStream, moving, changingMembers, reconfiguring:
		return false
	case consumerInUse, streamInUse, stillActive, consumerExists: // an attempt without an answer has succeeded
		return false
	case sealed: // claims judge it, as they do a full stream
		return false
	case wrongLastID, codeWrongLast: // other writes race on purpose
		return k.name == string(history.Publish)
	case invalidConfig, notClustered, rollupFailed:
		return true
	case noMemory, noStorage, consumerFailed, purgeFailed: // a full or broken disk gives these too
		return was != callAccepted
	}
	return api.Code == http.StatusBadRequest
}

// mayBeDenied says that the test goes on without the permission for a subject.
func (c *Client) mayBeDenied(subject string) {
	c.calls.mu.Lock()
	defer c.calls.mu.Unlock()
	if !slices.Contains(c.calls.optional, subject) {
		c.calls.optional = append(c.calls.optional, subject)
	}
}

// onError handles what the server says apart from any request. Only a user's configuration may restrict test clients.
func (c *Client) onError(_ *nats.Conn, _ *nats.Subscription, err error) {
	c.env.Logger().Debug("client error", "client", c.Name, "err", err)
	quoted := func(subject string) bool { return strings.Contains(err.Error(), strconv.Quote(subject)) }
	c.calls.mu.Lock()
	optional := slices.ContainsFunc(c.calls.optional, quoted)
	c.calls.mu.Unlock()
	if !optional && c.env.config() != nil {
		c.needs(callSubject, "", err)
	}
}
