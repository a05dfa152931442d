package fence

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file is the daemon's side of a fence. Every node receives each JetStream API request, and the node that would
// act on it refuses it instead:
//
//	meta leader      stream updates, and the creation, update, pause and deletion of consumers
//	stream leader    message deletions and purges
//
// The meta leader checks and proposes under one lock, and sees its own proposals, so no client's request can take
// effect after the update that sets a fence. The stream leader learns of the fence later, and may have accepted work
// until then. The command therefore asks it to [Settle] before it copies the stream.
//
// Deleting the whole stream stays possible. The command notices that, and an operator needs a way out.

const (
	settleTimeout      = 2 * time.Second // the command asks again
	settlePollInterval = time.Millisecond
	// reservationTimeout is how long a reservation lasts without a renewal. It is short, because the command may have
	// been killed.
	reservationTimeout = 15 * time.Second
)

type streamName struct{ account, stream string }

type enforcer struct {
	srv         *server.Server
	assignments *seam.Assigner // nil outside a cluster

	configMu      sync.Mutex               // held from the check of a configuration change until it is proposed
	reservedUntil map[streamName]time.Time // guarded by configMu

	removalsMu sync.Mutex
	removals   map[streamName]int // deletions and purges that have passed the check, and may not be proposed yet
}

// Enforce makes a running server refuse clients' changes to fenced streams. A check is only valid if the server handles
// the request right afterwards, so call Enforce before installing any handler that delays requests.
func Enforce(ctx context.Context, srv *server.Server) error {
	e := &enforcer{srv: srv, assignments: seam.AssignerOf(srv), reservedUntil: map[streamName]time.Time{},
		removals: map[streamName]int{}}
	if srv.JetStreamIsClustered() && e.assignments == nil {
		return nil // the server is shutting down
	}
	return errors.Join(
		e.intercept(server.JSApiStreamCreate, e.checkedBy(e.checkCreate)),
		e.intercept(server.JSApiStreamUpdate, e.handleUpdate),
		e.intercept(server.JSApiStreamDelete, e.checkedBy(e.checkDelete)),
		e.intercept(server.JSApiConsumerCreate, e.checkedBy(e.checkConsumerCreate)),
		e.intercept(server.JSApiConsumerCreateEx, e.checkedBy(e.checkConsumerCreate)),
		e.intercept(server.JSApiDurableCreate, e.checkedBy(e.checkConsumerCreate)),
		e.intercept(server.JSApiConsumerDelete, e.checkedBy(e.checkConsumerChange)),
		e.intercept(server.JSApiConsumerPause, e.checkedBy(e.checkConsumerChange)),
		e.intercept(server.JSApiMsgDelete, e.handleRemoval),
		e.intercept(server.JSApiStreamPurge, e.handleRemoval),
		e.intercept(server.JSApiStreamInfo, func(r request) { e.handleInfo(ctx, r) }),
	)
}

// A request is an API call for one stream.
type request struct {
	*seam.Call

	name    streamName
	purpose Purpose // "" for a client's request
}

// intercept installs a handler for an API subject whose first wildcard is the stream name.
func (e *enforcer) intercept(api string, handle func(request)) error {
	nameAt := strings.Index(api, "*")
	return seam.Intercept(e.srv, api, func(c *seam.Call) {
		stream, _, _ := strings.Cut(c.Subject[nameAt:], ".")
		handle(request{Call: c, name: streamName{c.Account.Name, stream}, purpose: Purpose(c.Header(Header))})
	})
}

func (r request) refuse(why string) { r.Refuse(server.NewJSStreamOfflineReasonError(errors.New(why))) }

// config returns the stream's newest configuration that this node knows, or an empty one if there is no such stream.
func (e *enforcer) config(name streamName) *server.StreamConfig {
	config := &server.StreamConfig{}
	if e.assignments != nil {
		e.assignments.WithAssignment(name.account, name.stream, func(a seam.Assignment) { config = a.Config })
	} else if replica, ok := seam.FindStream(e.srv, name.account, name.stream); ok {
		*config = replica.Config()
	}
	return config
}

// frozenStage returns the stage of a stream whose fence is enforced, and Serving for any other stream.
func frozenStage(config *server.StreamConfig) Stage {
	if _, stamp := CutStamp(config.Description, config.Metadata); stamp.Frozen {
		return stamp.Stage
	}
	return Serving
}

// stageOf is like frozenStage, but a reserved name without a stream counts as Restoring. The upload does not take
// configMu, so it can create the stream between the check of a request and its handling. An update that was let through
// because there was no stream would then lift the new stream's fence.
func (e *enforcer) stageOf(name streamName, config *server.StreamConfig) Stage {
	if config.Name == "" && time.Now().Before(e.reservedUntil[name]) {
		return Restoring
	}
	return frozenStage(config)
}

// A check returns why a request for the stream with this configuration is refused, or "".
type check func(request, *server.StreamConfig) string

// checkedBy returns a handler for a request on which the meta leader acts. The other nodes run the check too, and drop
// a request that fails it, because they might be the leader by the time that the server looks at it.
func (e *enforcer) checkedBy(refusal check) func(request) {
	return func(r request) {
		e.configMu.Lock()
		defer e.configMu.Unlock()
		switch why := refusal(r, e.config(r.name)); {
		case why == "":
			r.Proceed()
		case e.assignments == nil || e.srv.JetStreamIsLeader():
			r.refuse(why)
		}
	}
}

// handleUpdate handles a stream update, or a request that sets or ends a reservation.
func (e *enforcer) handleUpdate(r request) {
	if r.purpose != Reserve && r.purpose != Release {
		e.checkedBy(e.checkUpdate)(r)
		return
	}
	e.configMu.Lock()
	defer e.configMu.Unlock()
	if r.purpose == Release {
		delete(e.reservedUntil, r.name)
	} else {
		e.reservedUntil[r.name] = time.Now().Add(reservationTimeout)
	}
}

// checkCreate keeps a client that declares its stream from taking a reserved name, unless the stream is open.
func (e *enforcer) checkCreate(r request, current *server.StreamConfig) string {
	if time.Now().After(e.reservedUntil[r.name]) {
		delete(e.reservedUntil, r.name)
		return ""
	}
	if isOpen := current.Name != "" && frozenStage(current) == Serving; isOpen || r.purpose != "" {
		return ""
	}
	return Restoring.Explain()
}

func (e *enforcer) checkDelete(r request, current *server.StreamConfig) string {
	if r.purpose == Replace && current.Name != "" && frozenStage(current) != Replacing {
		return "it is no longer fenced for a replacement"
	}
	return ""
}

func (e *enforcer) checkUpdate(r request, current *server.StreamConfig) string {
	stage := e.stageOf(r.name, current)
	switch {
	case r.purpose != "", stage == Serving:
		return ""
	case stage == Left && keepsFence(current, r.Body): // this fence stays, so the stream must remain manageable
		return ""
	}
	return stage.Explain()
}

// keepsFence reports whether an update leaves the subjects and the stamp as they are.
func keepsFence(current *server.StreamConfig, update []byte) bool {
	var next server.StreamConfig
	return json.Unmarshal(update, &next) == nil && next.Description == current.Description &&
		slices.Equal(next.Subjects, current.Subjects)
}

func (e *enforcer) checkConsumerCreate(r request, current *server.StreamConfig) string {
	stage := e.stageOf(r.name, current)
	if stage == Serving || r.purpose != "" {
		return ""
	}
	var create server.CreateConsumerRequest
	if json.Unmarshal(r.Body, &create) == nil && !Covers(&create.Config) {
		return ""
	}
	return stage.Explain()
}

// checkConsumerChange checks the deletion or pause of a consumer, whose name ends the subject.
func (e *enforcer) checkConsumerChange(r request, current *server.StreamConfig) string {
	stage := frozenStage(current)
	// The consumers of a stream that has moved are of no further use, and revoking a permission may delete them.
	if stage == Serving || stage == Left || r.purpose != "" {
		return ""
	}
	if consumer, exists := e.consumer(r.name, r.Stream()); !exists || !Covers(&consumer) {
		return ""
	}
	return stage.Explain()
}

// consumer returns a consumer's configuration.
func (e *enforcer) consumer(name streamName, consumer string) (config server.ConsumerConfig, exists bool) {
	if e.assignments != nil {
		config, exists = e.assignments.Consumers(name.account, name.stream)[consumer]
	} else if replica, ok := seam.FindStream(e.srv, name.account, name.stream); ok {
		replica.Consumers().WithConsumer(consumer, func(l seam.Ledger) { config, exists = *l.Config(), true })
	}
	return config, exists
}

// handleRemoval handles a message deletion or a purge. Like checkedBy, it lets only the leader respond.
func (e *enforcer) handleRemoval(r request) {
	replica, ok := seam.FindStream(e.srv, r.name.account, r.name.stream)
	if !ok || r.purpose != "" {
		r.Proceed()
		return
	}
	stage, done := e.beginRemoval(r.name, replica)
	defer done()
	switch {
	case stage == Serving:
		r.Proceed()
	case r.AnswersFor(r.name.stream):
		r.refuse(stage.Explain())
	}
}

// beginRemoval returns the replica's stage. If that is Serving, the removal is counted until done is called. Both
// happen under one lock, so a removal either sees the fence or delays the settlement.
func (e *enforcer) beginRemoval(name streamName, replica seam.Machine) (_ Stage, done func()) {
	e.removalsMu.Lock()
	defer e.removalsMu.Unlock()
	if stage := frozenStage(new(replica.Config())); stage != Serving {
		return stage, func() {}
	}
	e.removals[name]++
	return Serving, func() {
		e.removalsMu.Lock()
		defer e.removalsMu.Unlock()
		if e.removals[name]--; e.removals[name] == 0 {
			delete(e.removals, name)
		}
	}
}

func (e *enforcer) isRemoving(name streamName) bool {
	e.removalsMu.Lock()
	defer e.removalsMu.Unlock()
	return e.removals[name] > 0
}

// handleInfo answers a [Settle] request on the stream leader. The other nodes stay silent if the stream exists, because
// the server's usual response would mean that the fence is not enforced.
func (e *enforcer) handleInfo(ctx context.Context, r request) {
	if r.purpose != Settle {
		r.Proceed()
		return
	}
	replica, ok := seam.FindStream(e.srv, r.name.account, r.name.stream)
	switch {
	case ok && r.AnswersFor(r.name.stream):
		go func() {
			body, _ := json.Marshal(Settlement{Enforced: true, Settled: e.settle(ctx, r.name, replica)}) // cannot fail
			r.Respond(body)
		}()
	case e.config(r.name).Name == "":
		r.Proceed() // the meta leader says that there is no such stream
	}
}

// settle waits until the fenced replica has applied the work that it accepted before the fence.
func (e *enforcer) settle(ctx context.Context, name streamName, replica seam.Machine) bool {
	if frozenStage(new(replica.Config())) == Serving {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	allProposed := func() bool { return !e.isRemoving(name) && replica.PendingArrivals() == 0 }
	if !await.Until(ctx, settlePollInterval, allProposed) {
		return false
	}
	// The write lock waits for a group commit. It also holds back the stream's sources, whose proposals might never end.
	replica.WriteLock().Lock()
	defer replica.WriteLock().Unlock()
	node := replica.Node()
	if node == nil {
		return true
	}
	return await.Until(ctx, settlePollInterval, func() bool { return seam.ProposalsApplied(node) }) && node.Leader()
}
