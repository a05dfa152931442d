package seam

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file pauses consumers on one server, without a change to their replicated configuration.
//
// A pause has two parts, because the server undoes each part at a different moment:
//
//   - PauseUntil in the consumer's local configuration. The server overwrites it whenever it applies the consumer's
//     assignment: after a client's update, and at each step of a scale or a move.
//   - A placeholder among the consumer's pending resets, since a consumer delivers nothing while a reset is pending
//     (nats-server's consumer.rsm). The server drops pending resets when the consumer's leader changes.
//
// An expression such as consumerConfig.of(c) points to a private field of the server (layout.go).

// pauseMarker is the placeholder's reply subject. It contains spaces, so no real reset has this subject.
const pauseMarker = "paused by the daemon"

// PausedConsumers records the paused consumers of one stream replica.
type PausedConsumers map[*consumer]pausedConsumer

type pausedConsumer struct {
	configured, imposed *time.Time // the consumer's PauseUntil, and the value that replaces it during the pause
}

// Set pauses or resumes the consumers of a stream replica that have no replica on another server. A paused consumer
// stays paused if it gains replicas. Repeat the call to renew the pause: PauseUntil is only a minute ahead, because a
// backup may copy it.
func (p PausedConsumers) Set(m Member, pause bool) {
	for _, c := range consumersOf(m.stream) {
		p.set(m, c, pause)
	}
}

// PauseOne is Set for a single consumer. It reports whether the consumer is paused.
func (p PausedConsumers) PauseOne(m Member, consumer string) bool {
	c := lookupConsumer(m.stream, consumer)
	return c != nil && p.set(m, c, true)
}

// set starts, renews or ends the pause of one consumer, and reports whether the consumer is paused afterwards.
func (p PausedConsumers) set(m Member, c *consumer, pause bool) bool {
	previous, wasPaused := p[c]
	if !wasPaused && (!pause || hasOtherReplicas(c)) {
		return false
	}
	// A paused consumer must not lose the pending messages that its stream replica lacks: see consumer_withheld.go.
	Ledger{c}.WithLock(func(l Ledger) {
		if pause {
			l.withholdLost(m.stream)
		} else {
			l.returnWithheld()
		}
	})

	consumerLock.of(c).Lock()
	defer consumerLock.of(c).Unlock()
	cfg := consumerConfig.of(c)
	// Undo our value first, unless the server has overwritten it with the configured one.
	if wasPaused && cfg.PauseUntil == previous.imposed {
		cfg.PauseUntil = previous.configured
	}
	consumerResets.set(c, pauseMarker, pause) // adds or removes the placeholder
	if !pause {
		delete(p, c)
		signalNewMessages(c) // wakes the consumer's delivery loop
		return false
	}
	configured := cfg.PauseUntil
	// Keep a user's pause that lasts longer than ours.
	if until := time.Now().Add(time.Minute).UTC(); configured == nil || configured.Before(until) {
		cfg.PauseUntil = &until
	}
	p[c] = pausedConsumer{configured: configured, imposed: cfg.PauseUntil}
	return true
}

func hasOtherReplicas(c *consumer) bool {
	node := consumerNode(c)
	return node != nil && !OnlyVoter(node)
}

// OnlyVoter reports whether a Raft node is the only voter of its group. A stream or consumer with one replica has such
// a group when it begins to scale or move.
func OnlyVoter(node server.RaftNode) bool {
	if node.ClusterSize() > 1 {
		return false
	}
	voters := node.VotingPeerNames()
	return len(voters) == 1 && voters[0] == node.ID()
}

// Paused reports whether the daemon or a user has paused the consumer.
func (l Ledger) Paused() bool {
	until := l.Config().PauseUntil
	return consumerResets.has(l.c, pauseMarker) || until != nil && time.Now().Before(*until)
}

// resetIsPending reports whether the consumer has proposed a reset and not yet applied it. The caller must hold the
// consumer's lock.
func resetIsPending(c *consumer) bool {
	resets := consumerResets.len(c)
	if consumerResets.has(c, pauseMarker) {
		resets--
	}
	return resets > 0
}
