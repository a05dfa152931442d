package calls

import (
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file takes a direct get from a follower to the stream leader (see direct_gets.go for why).
//
// The follower sends the request to the leader's node in the system account. The leader responds straight to the
// client, and tells the follower whether it did. The follower keeps the request until then, and retries if the leader
// declines or is replaced. So an election delays a read, but does not fail it. The client's permissions were checked
// when its node accepted the request, and the response reaches the client by the usual path.
//
// A leader whose contents are in doubt, for example after a restart, answers no direct gets (package leadership). It
// delegates the request instead: the follower answers once it has applied the log up to the leader's commit index,
// which covers every acknowledged write.
//
// The messages go to readsSubject plus the receiver's Raft peer ID. Their fields are separated by spaces:
//
//	get <id> <sender's peer ID> <account> <stream> <subject> <reply subject> <body>
//	answered <id>
//	declined <id>
//	delegated <id> <commit index>

const (
	readsSubject = "unibus.reads."

	verbGet       = "get"
	verbAnswered  = "answered"
	verbDeclined  = "declined"
	verbDelegated = "delegated"

	// leaderWait is how long a request waits for a leader. It is below nats.go's default timeout of 5 s, so that the
	// client learns that the stream is unavailable.
	leaderWait = 4 * time.Second
	// leaderPollInterval is how often a waiting request looks for a new leader.
	leaderPollInterval = 20 * time.Millisecond
	// drainWait is how long a stopping node waits for the requests that it holds.
	drainWait = 500 * time.Millisecond
	// earlierReleaseDelay is how long a reachable node must lack the subscription to readsSubject to count as an
	// earlier release. The subscriptions of a new route do not arrive all at once.
	earlierReleaseDelay = 250 * time.Millisecond

	// maxHeldBytes limits the memory for the requests that one node holds. Each counts as its size plus
	// requestOverhead, which stands for its goroutine.
	maxHeldBytes    = 256 << 20
	requestOverhead = 4 << 10
)

// A readForwarder forwards one node's direct gets to stream leaders, and answers the direct gets of other nodes.
type readForwarder struct {
	srv *server.Server
	log *slog.Logger

	listenOnce sync.Once
	self       string // this node's Raft peer ID; set by listen

	accounts  sync.Map // has the name of each account in which a replica routes its direct gets
	draining  atomic.Bool
	heldBytes atomic.Int64
	deafSince sync.Map // maps a peer ID to the time.Time since which that node is reachable but not subscribed
	subjects  sync.Map // caches subjectOf, which each forwarded request needs three times
	verdicts  verdictTable
}

// listen subscribes to the other nodes' messages, unless it has done so before.
func (f *readForwarder) listen() {
	f.listenOnce.Do(func() {
		f.self = f.srv.Node()
		if err := seam.SubscribeSystem(f.srv, f.subjectOf(f.self), f.receive); err != nil && f.srv.Running() {
			f.log.Warn("this node cannot receive the direct gets that followers forward", "error", err)
		}
	})
}

// divert takes over a request that a local replica may not answer at once. It does not block.
func (f *readForwarder) divert(name streamName, replica seam.Machine, get seam.DirectGet) {
	size := len(get.Subject) + len(get.Reply) + len(get.Body)
	if !f.reserve(size) {
		replica.RefuseDirectGet(get)
		return
	}
	go func() {
		defer f.release(size)
		began := time.Now()
		deadline := began.Add(leaderWait)
		attempt := func() bool {
			if f.tryToAnswer(name, replica, get, deadline) || replica.Closed() {
				return true
			}
			// The client has probably gone. Double the wait, or its many requests would keep the leader busy declining.
			if !f.knowsInbox(name.Account, get.Reply) {
				<-time.After(min(time.Since(began), time.Until(deadline)))
			}
			return false
		}
		if !pollUntil(deadline, attempt) {
			replica.RefuseDirectGet(get)
		}
	}()
}

// reserve counts a request of the given size against maxHeldBytes until release is called. It returns false if the
// request does not fit.
func (f *readForwarder) reserve(size int) bool {
	if f.heldBytes.Add(int64(requestOverhead+size)) > maxHeldBytes {
		f.release(size)
		return false
	}
	return true
}

func (f *readForwarder) release(size int) { f.heldBytes.Add(-int64(requestOverhead + size)) }

// subjectOf returns the subject on which a node receives forwarded requests and verdicts.
func (f *readForwarder) subjectOf(peer string) string {
	subject, ok := f.subjects.Load(peer)
	if !ok {
		subject, _ = f.subjects.LoadOrStore(strings.Clone(peer), readsSubject+peer)
	}
	return subject.(string)
}

// tryToAnswer makes one attempt to have a request answered, and reports whether it succeeded.
func (f *readForwarder) tryToAnswer(name streamName, replica seam.Machine, get seam.DirectGet,
	deadline time.Time) bool {
	node := replica.Node()
	if leadsStream(replica, node) || replica.MayAnswerAsFollower() {
		return replica.AnswerDirectGet(get)
	}
	if node == nil {
		return false
	}
	leader := node.GroupLeader()
	switch {
	case leader == "" || leader == f.self: // a new leader first applies its log
		return false
	case f.srv.SystemAccount().SubscriptionInterest(f.subjectOf(leader)):
		f.deafSince.Delete(leader)
		verdict := f.forward(name, get, node, leader, deadline)
		if verdict.verb == verbDelegated {
			return awaitApplied(node, verdict.commit, deadline) && !replica.CatchingUp() && replica.AnswerDirectGet(get)
		}
		return verdict.verb == verbAnswered
	case f.runsEarlierRelease(leader):
		// That leader takes no forwarded requests. Until it is upgraded, answer as its own release would.
		return !replica.CatchingUp() && replica.AnswerDirectGet(get)
	default:
		return false
	}
}

// leadsStream reports whether a replica has every acknowledged write. node is its Raft node, which a replicated stream
// lacks while it starts or restarts its Raft group.
func leadsStream(replica seam.Machine, node server.RaftNode) bool {
	if node == nil {
		return replica.Config().Replicas <= 1
	}
	return node.Leader()
}

// awaitApplied waits until a Raft node has applied its log up to index. It returns false at the deadline.
func awaitApplied(node server.RaftNode, index uint64, deadline time.Time) bool {
	return pollUntil(deadline, func() bool {
		_, _, applied := node.Progress()
		return applied >= index
	})
}

// pollUntil calls done every leaderPollInterval until it returns true. It returns false once the deadline has passed.
func pollUntil(deadline time.Time, done func() bool) bool {
	for !done() {
		if time.Now().After(deadline) {
			return false
		}
		<-time.After(leaderPollInterval)
	}
	return true
}

// runsEarlierRelease tells why a node is not subscribed to readsSubject: true if its release does not forward direct
// gets, and false if it is down or cut off.
func (f *readForwarder) runsEarlierRelease(peer string) bool {
	if !seam.Reachable(f.srv, peer) {
		f.deafSince.Delete(peer)
		return false
	}
	since, _ := f.deafSince.LoadOrStore(peer, time.Now())
	return time.Since(since.(time.Time)) >= earlierReleaseDelay
}

// forward sends a request to the leader, and returns the leader's verdict. It gives up at the deadline, or when another
// leader is known. It never resends to a leader that is merely slow, because the client would get two responses.
func (f *readForwarder) forward(name streamName, get seam.DirectGet, node server.RaftNode, leader string,
	deadline time.Time) readVerdict {
	w := f.verdicts.expect()
	defer f.verdicts.forget(w)
	seam.PublishSystem(f.srv, f.subjectOf(leader),
		readMessage(verbGet, w.id, f.self, name.Account, name.Stream, get.Subject, get.Reply, string(get.Body)))
	for {
		select {
		case verdict := <-w.arrived:
			return verdict
		case <-w.poll.C:
			current := node.GroupLeader()
			replaced := current != "" && current != leader
			if replaced || node.State() == server.Closed || time.Now().After(deadline) {
				// A leader that has just handed over may have answered, so let its verdict arrive.
				select {
				case verdict := <-w.arrived:
					return verdict
				case <-time.After(leaderPollInterval):
					return readVerdict{}
				}
			}
		}
	}
}

// readMessage encodes a message to another node.
func readMessage(verb string, id uint64, fields ...string) []byte {
	const maxIDDigits = 20 // of a uint64
	separators := 1 + len(fields)
	size := len(verb) + maxIDDigits + separators
	for _, field := range fields {
		size += len(field)
	}
	message := append(append(make([]byte, 0, size), verb...), ' ')
	message = strconv.AppendUint(message, id, 10)
	for _, field := range fields {
		message = append(append(message, ' '), field...)
	}
	return message
}

// receive handles a message from another node. It runs in a route's read loop, and so must not block.
func (f *readForwarder) receive(message []byte) {
	verb, rest, _ := strings.Cut(string(message), " ")
	idField, rest, _ := strings.Cut(rest, " ")
	id, err := strconv.ParseUint(idField, 10, 64)
	if err != nil {
		return
	}
	switch verb {
	case verbGet:
		if request, ok := parseForwardedGet(rest); ok {
			go f.answerForwarded(id, request)
		}
	case verbAnswered, verbDeclined:
		f.verdicts.deliver(id, readVerdict{verb: verb})
	case verbDelegated:
		if commit, err := strconv.ParseUint(rest, 10, 64); err == nil {
			f.verdicts.deliver(id, readVerdict{verb: verb, commit: commit})
		}
	}
}

// A forwardedGet is a direct get that another node has forwarded.
type forwardedGet struct {
	sender string // the peer ID of the node that waits for the verdict
	stream streamName
	get    seam.DirectGet
}

// parseForwardedGet decodes the fields of a get message after its ID. It returns false if a field is missing.
func parseForwardedGet(fields string) (request forwardedGet, ok bool) {
	for _, field := range []*string{
		&request.sender, &request.stream.Account, &request.stream.Stream, &request.get.Subject, &request.get.Reply,
	} {
		if *field, fields, ok = strings.Cut(fields, " "); !ok {
			return forwardedGet{}, false
		}
	}
	request.get.Body = []byte(fields)
	return request, true
}

// answerForwarded answers another node's request if this node leads the stream, and sends that node the verdict.
func (f *readForwarder) answerForwarded(id uint64, request forwardedGet) {
	seam.PublishSystem(f.srv, f.subjectOf(request.sender), f.answerAsLeader(id, request.stream, request.get))
}

// answerAsLeader answers a forwarded request if it may, and returns the message with the verdict.
func (f *readForwarder) answerAsLeader(id uint64, name streamName, get seam.DirectGet) []byte {
	if replica, ok := seam.FindStream(f.srv, name.Account, name.Stream); ok {
		switch node := replica.Node(); {
		case !leadsStream(replica, node), !f.knowsInbox(name.Account, get.Reply):
		case replica.AnswerDirectGet(get):
			return readMessage(verbAnswered, id)
		case node != nil && !replica.Closed():
			_, commit, _ := node.Progress()
			return readMessage(verbDelegated, id, strconv.FormatUint(commit, 10))
		}
	}
	return readMessage(verbDeclined, id)
}

// knowsInbox reports whether this node can deliver a response to the reply subject. A forwarded request travels on
// another route than the client's subscription to its inbox, and can overtake it. A response would then be dropped, so
// the leader declines and the follower retries.
func (f *readForwarder) knowsInbox(accountName, reply string) bool {
	account, err := f.srv.LookupAccount(accountName)
	return err == nil && account.SubscriptionInterest(reply)
}

// awaitIdle waits until this node holds no request, but at most for drainWait.
func (f *readForwarder) awaitIdle() {
	pollUntil(time.Now().Add(drainWait), func() bool { return f.heldBytes.Load() == 0 })
}
