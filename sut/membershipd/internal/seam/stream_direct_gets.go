package seam

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// This file lets the daemon decide which replica of a stream answers a direct get.
//
// nats-server subscribes each replica to direct gets, in one queue group, and answers from the local store. It
// subscribes in several places, but always only if the stream's field for that subscription is nil. So we fill those
// fields first: with a subscription whose callback checks the leadership, or with a placeholder where the replica must
// not subscribe. An expression such as *streamRaft.of(s) is a private field of the server (layout.go), and functions
// such as queueSubscribe are the server's own (links.go).

// directGetQueue is the server's queue group for direct gets. Nodes of earlier releases are members too.
const directGetQueue = "_sys_"

// A DirectGet is a client's request that has passed the checks of the client's permissions.
type DirectGet struct {
	Subject, Reply string
	Body           []byte
}

// A DirectGetPolicy says how one stream replica handles direct gets.
type DirectGetPolicy struct {
	// Subscribe makes a replica of a replicated stream receive the stream's direct gets.
	Subscribe bool
	// AnyReplica lets a follower answer from its own store, once it has caught up.
	AnyReplica bool
	// AnswerForOrigin lets a mirror that has mirror_direct answer the direct gets of its origin.
	AnswerForOrigin bool
	// Divert gets each request that the replica may not answer at once. It must not block.
	Divert func(Machine, DirectGet)
}

// A directGetRouter applies a DirectGetPolicy to one replica.
type directGetRouter struct {
	stream *stream
	// state is read for each request. That runs in a connection's read loop, which must not wait for the stream's lock.
	state    atomic.Pointer[routerState]
	caughtUp atomic.Bool // the replica has been up to date at least once

	// The stream's lock guards the remaining fields.
	stopped bool             // by Member.StopDirectGets
	subs    [2]*subscription // the subscriptions that the router made, in the order of streamDirectGets
}

type routerState struct {
	DirectGetPolicy

	node         server.RaftNode // nil if the stream is not replicated, or its Raft group has not started
	unreplicated bool
}

var (
	// directGetRouters maps a *stream to its *directGetRouter, until the stream stops.
	directGetRouters sync.Map
	// reservedSubscription is the placeholder in a field for which the policy allows no subscription.
	reservedSubscription = newSubscription()
	// inlineClient stands for the sender of a diverted request. The server's handlers only read it. To them, it is a
	// local client that sent no header, so they answer in the calling goroutine.
	inlineClient = newClient()
)

// routerOf returns the stream's router, or nil if it has none.
func routerOf(s *stream) *directGetRouter {
	if r, ok := directGetRouters.Load(s); ok {
		return r.(*directGetRouter)
	}
	return nil
}

// RoutesDirectGets reports whether [Machine.RouteDirectGets] has been called for this replica.
func (m Machine) RoutesDirectGets() bool { return routerOf(m.stream) != nil }

// RouteDirectGets applies a policy to the replica. Call it again whenever the stream's Raft node or configuration has
// changed, because the server clears its fields when an update turns allow_direct or mirror_direct off.
func (m Machine) RouteDirectGets(policy DirectGetPolicy) error {
	streamLock.of(m.stream).Lock()
	defer streamLock.of(m.stream).Unlock()
	if m.Closed() {
		return nil
	}
	r := routerOf(m.stream)
	if r == nil {
		r = &directGetRouter{stream: m.stream, stopped: directGetsStopped(m.stream)}
		directGetRouters.Store(m.stream, r)
		go func() {
			<-m.Done()
			directGetRouters.Delete(m.stream)
		}()
	}
	node := *streamRaft.of(m.stream)
	r.state.Store(&routerState{DirectGetPolicy: policy, node: node, unreplicated: node == nil && m.Config().Replicas <= 1})
	return r.updateSubscriptions()
}

// directGetsStopped reports whether Member.StopDirectGets is in effect. The caller must hold the stream's lock.
func directGetsStopped(s *stream) bool {
	if r := routerOf(s); r != nil {
		return r.stopped
	}
	return *streamDirectGets[0].of(s) == noSubscription
}

// updateSubscriptions makes the stream's subscriptions match the policy. The caller must hold the stream's lock.
func (r *directGetRouter) updateSubscriptions() error {
	if r.stopped {
		Member{stream: r.stream}.replaceDirectGetSubs(noSubscription)
		return nil
	}
	state, config := r.state.Load(), configOf(r.stream)
	own, forOrigin := streamDirectGets[:len(r.subs)], streamDirectGets[len(r.subs):]
	var err error
	switch {
	case state.unreplicated: // the only replica is always up to date, so the server's own subscriptions will do
		if r.release(own) && config.AllowDirect {
			err = subscribeToDirect(r.stream)
		}
	case state.node == nil: // the policy is applied again when the Raft group starts
	case state.Subscribe:
		err = r.subscribe(config.Name)
	default:
		r.reserve(own)
	}
	if !state.AnswerForOrigin {
		r.reserve(forOrigin)
	} else if r.release(forOrigin) && config.MirrorDirect {
		err = errors.Join(err, subscribeToMirrorDirect(r.stream))
	}
	return err
}

// reserve ends the subscriptions in these fields, and keeps the server from subscribing again.
func (r *directGetRouter) reserve(fields []field[stream, *subscription]) {
	for _, f := range fields {
		replaceSubscription(r.stream, f, reservedSubscription)
	}
}

// release removes the placeholders from these fields, and reports whether there were any.
func (r *directGetRouter) release(fields []field[stream, *subscription]) (released bool) {
	for _, f := range fields {
		if isPlaceholder(*f.of(r.stream)) {
			*f.of(r.stream) = nil
			released = true
		}
	}
	return released
}

// subscribe puts the router's subscriptions in place of the server's. The new subscription begins before the old one
// ends, so that no request finds the stream without a responder.
func (r *directGetRouter) subscribe(name string) error {
	subjects := [len(r.subs)]string{
		fmt.Sprintf(server.JSDirectMsgGetT, name), fmt.Sprintf(server.JSDirectGetLastBySubjectT, name, ">")}
	for i, subject := range subjects {
		if r.subs[i] != nil && r.subs[i] == *streamDirectGets[i].of(r.stream) {
			continue
		}
		// Like the server, use jsRequestHandler, which drops a reply subject that would address JetStream itself.
		sub, err := queueSubscribe(r.stream, subject, directGetQueue, jsRequestHandler(r.handle))
		if err != nil {
			return fmt.Errorf("subscribe to %s: %w", subject, err)
		}
		r.subs[i] = sub
		replaceSubscription(r.stream, streamDirectGets[i], sub)
	}
	return nil
}

// handle is the callback of the router's subscriptions.
func (r *directGetRouter) handle(_ *subscription, sender *client, _ *server.Account, subject, reply string,
	raw []byte) {
	state := r.state.Load()
	leads := state.unreplicated || state.node != nil && state.node.Leader()
	mayAnswer := leads || state.AnyReplica && r.caughtUp.Load()
	header, body := splitMessage(sender, raw)
	// The server ignores a request without a reply subject, and rejects one that requires a newer API, without reading.
	if mayAnswer || reply == "" || requiresNewerAPI(header) {
		answerDirectGet(r.stream, sender, subject, reply, raw)
		return
	}
	state.Divert(Machine{r.stream}, DirectGet{Subject: subject, Reply: reply, Body: bytes.Clone(body)})
}

// answerDirectGet passes a request to the server's handler for its subject.
func answerDirectGet(s *stream, sender *client, subject, reply string, raw []byte) {
	// The subject is $JS.API.DIRECT.GET.<stream>, optionally followed by the subject whose last message is wanted.
	if strings.Count(subject, ".") > strings.Count(server.JSDirectMsgGetT, ".") {
		processDirectGetLast(s, nil, sender, nil, subject, reply, raw)
	} else {
		processDirectGet(s, nil, sender, nil, subject, reply, raw)
	}
}

// AnswerDirectGet answers a request from this replica's store, whether or not the replica leads. It returns false,
// and does not answer, if the replica has stopped or [Member.StopDirectGets] is in effect.
func (m Machine) AnswerDirectGet(get DirectGet) bool {
	streamLock.of(m.stream).RLock()
	stopped := directGetsStopped(m.stream)
	streamLock.of(m.stream).RUnlock()
	if stopped || m.Closed() {
		return false
	}
	answerDirectGet(m.stream, inlineClient, get.Subject, get.Reply, get.Body)
	return true
}

// MayAnswerAsFollower reports whether the policy has AnyReplica and the replica has caught up with its leader at least
// once. Before that, a new replica would report that stored messages do not exist.
func (m Machine) MayAnswerAsFollower() bool {
	r := routerOf(m.stream)
	if r == nil {
		return false
	}
	state := r.state.Load()
	if state == nil || !state.AnyReplica || state.node == nil {
		return false
	}
	if state.node.Current() && !m.CatchingUp() {
		r.caughtUp.Store(true)
	}
	return r.caughtUp.Load()
}

// CatchingUp reports whether the replica is fetching messages that the Raft log no longer has.
func (m Machine) CatchingUp() bool { return streamCatchingUp.of(m.stream).Load() }

// RefuseDirectGet responds with the status that clients report as "no responders".
func (m Machine) RefuseDirectGet(get DirectGet) {
	response := newOutMsg()
	*outSubject.of(response) = get.Reply
	*outHeader.of(response) = []byte("NATS/1.0 503\r\n\r\n")
	outQueue.deliver(*outItems.of(*streamOut.of(m.stream)), response)
}
