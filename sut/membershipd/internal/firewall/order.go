package firewall

import (
	"bytes"
	"context"
	"hash/maphash"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
)

// This file keeps a connection's asynchronous publishes in order while a stream has no leader.
//
// Only a stream's leader subscribes to its subjects, so nats-server answers "no responders" during an election. nats.go
// sends such a publish again after 250 ms, with the same reply subject, and later publishes overtake it. Nothing else
// makes nats.go resend. The order is therefore safe if the firewall knows of every "no responders", and lets no retry
// pass that was overtaken. Three rules achieve that:
//
//  1. Hold. If a stream has no leader, the firewall stops reading from the connection until there is one, for at most
//     holdLimit. Nothing can overtake the publish, and the backlog stays in the client and in TCP's buffers. Most
//     elections end here, and the client notices only a delay.
//  2. Mute. The leader can vanish between the firewall's check and the server's routing, and the server's "no
//     responders" would then cause a retry that the firewall does not know of. So the server does not send that answer
//     for asynchronous publishes. A publish in this short window gets no reply, like the publishes just before it,
//     which were on their way to the former leader.
//  3. Bounce. If the hold times out, or no stream has the subject, the firewall answers "no responders" itself, and
//     remembers the publish's position on the connection. The retry passes only if no later publish to the stream has
//     passed. Otherwise it gets a JetStream error, which nats.go does not retry.
//
// For example, in an election that outlasts the hold:
//
//	publish 1, 2     no leader   bounced
//	retry of 1       leader      passes
//	publish 3        leader      passes
//	retry of 2       leader      refused, because 3 has passed
//
// Only nats.go's asynchronous publishes are held or bounced. A synchronous publisher waits for each result, so its
// retries keep their order, and holding it would delay the connection's other traffic for no gain.

const (
	// holdLimit exceeds the 500 ms for which nats.go retries. Pings wait behind a held publish, so it must stay well
	// below the 2 s after which package client leaves a silent node.
	holdLimit = time.Second
	// holdPause follows a hold that timed out. Without a quorum, a connection would otherwise wait once per stream.
	holdPause   = 10 * time.Second
	maxHoldPoll = 16 * time.Millisecond

	// A connection remembers a bounced publish for bounceMemory, and refuses further publishes instead of bouncing them
	// if it has maxBounced. To make room, it forgets the publishes to subjects without a stream after minBounceMemory.
	// That is enough for nats.go's defaults: 4000 pending publishes, each retried after 250 ms.
	maxBounced      = 1 << 15
	bounceMemory    = time.Minute
	minBounceMemory = 2 * time.Second
	// maxPassedSubjects limits outage.passed.
	maxPassedSubjects = 1 << 10

	asyncTokenLen = 6 // see isAsyncPublish
)

// A Router is one connection's view of nats-server's routing. Its methods are called from the goroutine that reads the
// connection.
type Router interface {
	// HasInterest reports whether a stream leader, or any other subscriber, would get a message with this subject.
	HasInterest(subject string) bool
	// StreamOf returns the name and the subjects of the stream that captures subject, even if it has no leader. The
	// name is "" if this node knows no such stream.
	StreamOf(subject string) (name string, subjects []string)
	// MuteNoResponders sets whether the server omits "no responders" for the messages that it parses from now on.
	MuteNoResponders(muted bool)
	// NoResponders and Refuse answer a publish in place of the server.
	NoResponders(reply string) error
	Refuse(reply string, why *server.ApiError) error
}

// isAsyncPublish recognizes a publish of nats.go's PublishAsync by its reply subject, which ends with two tokens of six
// characters. The reply subject of a request ends with tokens of 22 and 8 characters.
//
// The reply subject must be in the client's inbox, because the firewall may publish a status there, which the client
// could not publish elsewhere itself (see mayAsk).
func (r *Rules) isAsyncPublish(m message) bool {
	last := len(m.reply) - asyncTokenLen - 1
	first := last - asyncTokenLen - 1
	hasAsyncReply := first > 0 && m.reply[first] == '.' && m.reply[last] == '.'
	return hasAsyncReply && mayBeStored(m.subject) && (r.Everything || r.owns(m.reply))
}

// mayBeStored is false for requests to JetStream, acks and responses.
func mayBeStored(subject []byte) bool {
	return !bytes.HasPrefix(subject, []byte("$JS.")) && !bytes.HasPrefix(subject, []byte("_INBOX"))
}

// publishOrder applies the rules above to one connection. Only the reading goroutine uses it. The zero value is ready
// to use.
type publishOrder struct {
	muted      bool
	position   uint64        // of the newest publish; a retry keeps the position of its first attempt
	unfinished *asyncPublish // has passed, but the end of its payload has not arrived yet
	nextHold   time.Time     // no hold begins before this time

	bounced map[uint64]bouncedPublish // by asyncPublish.key
	outages map[string]*outage        // by stream name; "" is for the subjects without a known stream
	sweptAt time.Time
}

type asyncPublish struct {
	subject  string
	key      uint64 // hash of the subject and the reply subject, which a retry repeats
	position uint64
}

type bouncedPublish struct {
	position uint64
	outage   *outage
	at       time.Time // of the latest attempt
}

// An outage tracks a stream for as long as a bounced publish to it may be retried.
type outage struct {
	subjects   []string
	lastPassed uint64 // the highest position that has passed to one of the subjects
	ongoing    bool   // no leader was seen since the last bounce, so a further hold is unlikely to help

	// passed replaces lastPassed, by subject, if the stream is unknown. A stream that appears later may have any
	// subjects, but unrelated messages must not count as overtaking.
	passed map[string]uint64
}

// overtakes reports whether a later publish than p has passed to p's stream.
func (s *outage) overtakes(router Router, p asyncPublish) bool {
	if s.lastPassed > p.position {
		return true
	}
	if len(s.passed) == 0 {
		return false
	}
	_, subjects := router.StreamOf(p.subject)
	if subjects == nil { // this node has yet to learn of the stream
		subjects = []string{">"}
	}
	for subject, position := range s.passed {
		if position > p.position && matchesAny(subject, subjects) {
			return true
		}
	}
	return false
}

// note records that a publish to one of the stream's subjects has passed.
func (s *outage) note(subject string, position uint64) {
	if s.passed != nil && (len(s.passed) < maxPassedSubjects || s.passed[subject] > 0) {
		s.passed[subject] = max(s.passed[subject], position)
		return
	}
	s.lastPassed = max(s.lastPassed, position)
}

func matchesAny(subject string, filters []string) bool {
	return slices.ContainsFunc(filters, func(filter string) bool { return server.SubjectMatchesFilter(subject, filter) })
}

// An admission says what happens to a message.
type admission int

const (
	admitted admission = iota
	deferred           // ask again when the server has processed everything before the message
	answered           // the client has got an answer, and the server must not get the message
)

var keySeed = maphash.MakeSeed()

func publishKey(subject string, reply []byte) uint64 {
	return maphash.Comparable(keySeed, [2]string{subject, string(reply)})
}

// tracking reports whether admit must see every publish, including those without a reply subject.
func (o *publishOrder) tracking() bool { return len(o.outages) > 0 }

// admit decides about a message that the connection's rules allow. ahead says that the server has yet to process
// earlier commands, and whole that the message's payload has arrived. An error means that an answer could not be sent.
func (o *publishOrder) admit(r *Rules, m message, ahead, whole bool) (admission, error) {
	if r.Router == nil {
		return admitted, nil
	}
	async := r.isAsyncPublish(m)
	if len(m.reply) > 0 && o.muted != async {
		if ahead { // the setting would also apply to the earlier messages
			return deferred, nil
		}
		o.mute(r.Router, async)
	}
	if !async {
		if o.tracking() && mayBeStored(m.subject) {
			o.position++
			o.notePassed(string(m.subject), o.position, false)
		}
		return admitted, nil
	}

	p := asyncPublish{subject: string(m.subject)}
	// The server refuses a forbidden publish, whose sender must not learn whether a stream has the subject.
	leaderless := !r.Router.HasInterest(p.subject) && r.mayPublish(p.subject)
	if leaderless && ahead { // the earlier messages must not wait, and one of them may be a subscription
		return deferred, nil
	}
	leaderless = leaderless && !o.hold(r.Router, p.subject)
	if leaderless || !whole || o.tracking() {
		p.key = publishKey(p.subject, m.reply)
	}
	earlier, isRetry := o.bounced[p.key]
	if p.position = earlier.position; !isRetry {
		o.position++
		p.position = o.position
	}
	switch {
	case leaderless && o.remember(r.Router, p):
		return answered, r.Router.NoResponders(string(m.reply))
	case leaderless:
		return answered, r.Router.Refuse(string(m.reply), notStored("no stream leader responds on this subject"))
	case isRetry && earlier.outage.overtakes(r.Router, p):
		delete(o.bounced, p.key)
		return answered, r.Router.Refuse(string(m.reply),
			notStored("the stream had no leader, and a later publish has overtaken this one"))
	}
	delete(o.bounced, p.key)
	o.notePassed(p.subject, p.position, true)
	if !whole {
		o.unfinished = new(p)
	}
	return admitted, nil
}

// finish is called before the server gets the last byte of a message. A long payload can take seconds to arrive, so the
// leader that admit saw may be gone by then.
func (o *publishOrder) finish(r *Rules) {
	p := *o.unfinished
	o.unfinished = nil
	if r.Router == nil || r.Router.HasInterest(p.subject) || !r.mayPublish(p.subject) || o.hold(r.Router, p.subject) {
		return
	}
	// The server has most of the message, so it has to send the "no responders". A leader may yet appear and get the
	// message instead, which is why the publish counts as both passed and bounced.
	if o.remember(r.Router, p) {
		o.mute(r.Router, false)
	}
}

func (o *publishOrder) mute(router Router, muted bool) {
	o.muted = muted
	router.MuteNoResponders(muted)
}

// hold waits for the leader of the stream that captures subject, and reports whether it has appeared.
func (o *publishOrder) hold(router Router, subject string) bool {
	if time.Now().Before(o.nextHold) {
		return false
	}
	stream, _ := router.StreamOf(subject)
	if known := o.outages[stream]; stream == "" || known != nil && known.ongoing {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), holdLimit)
	defer cancel()
	for delay := time.Millisecond; await.Sleep(ctx, delay); delay = min(2*delay, maxHoldPoll) {
		if router.HasInterest(subject) {
			return true
		}
	}
	o.nextHold = time.Now().Add(holdPause)
	return router.HasInterest(subject)
}

// remember records a publish that is about to get "no responders". It returns false if too many are recorded already.
func (o *publishOrder) remember(router Router, p asyncPublish) bool {
	o.sweep()
	b, isRetry := o.bounced[p.key]
	if !isRetry {
		if len(o.bounced) >= maxBounced {
			return false
		}
		b = bouncedPublish{position: p.position, outage: o.outageOf(router, p.subject)}
	}
	b.at, b.outage.ongoing = time.Now(), true
	o.bounced[p.key] = b
	return true
}

func (o *publishOrder) outageOf(router Router, subject string) *outage {
	if o.outages == nil {
		o.bounced, o.outages = map[uint64]bouncedPublish{}, map[string]*outage{}
	}
	stream, subjects := router.StreamOf(subject)
	if stream == "" { // this node may have yet to learn of the stream, which can have any other subjects
		subjects = []string{">"}
	}
	if o.outages[stream] == nil {
		o.outages[stream] = &outage{}
	}
	o.outages[stream].subjects = subjects
	if unknown := slices.Equal(subjects, []string{">"}); unknown && o.outages[stream].passed == nil {
		o.outages[stream].passed = map[string]uint64{}
	}
	return o.outages[stream]
}

// notePassed records that the server gets a publish. hasLeader says that its stream is known to have a leader.
func (o *publishOrder) notePassed(subject string, position uint64, hasLeader bool) {
	if !o.tracking() {
		return
	}
	for _, s := range o.outages {
		if matchesAny(subject, s.subjects) {
			s.note(subject, position)
			s.ongoing = s.ongoing && !hasLeader
		}
	}
	o.sweep()
}

// sweep forgets the bounced publishes that the client has given up, and the outages that have none left.
func (o *publishOrder) sweep() {
	memory := bounceMemory
	if len(o.bounced) >= maxBounced {
		memory = minBounceMemory
	}
	now := time.Now()
	if now.Sub(o.sweptAt) < memory/4 {
		return
	}
	o.sweptAt = now
	maps.DeleteFunc(o.bounced, func(_ uint64, b bouncedPublish) bool {
		if withoutStream := b.outage == o.outages[""]; withoutStream {
			return now.Sub(b.at) > memory
		}
		return now.Sub(b.at) > bounceMemory
	})
	used := map[*outage]bool{}
	for _, b := range o.bounced {
		used[b.outage] = true
	}
	maps.DeleteFunc(o.outages, func(_ string, s *outage) bool { return !used[s] })
	if len(o.bounced) == 0 {
		o.bounced, o.outages = nil, nil // a map does not shrink
	}
}

// notStored returns JetStream's error for a temporary failure, which tells a client that its request had no effect.
func notStored(why string) *server.ApiError {
	return &server.ApiError{Code: http.StatusServiceUnavailable, ErrCode: uint16(server.JSClusterNotAvailErr),
		Description: why + "; the message was not stored, so publish it again"}
}
