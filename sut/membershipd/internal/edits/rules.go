package edits

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file decides which API calls need the barrier, which stops a stream's writes so that all replicas apply the call
// after the same write. A call needs it if it changes which messages a replica keeps. A seam.Assignment is the meta
// group's record of a stream: its configuration and its peers.

// A rule is a predicate on a JetStream API request, given the current assignment of the stream that it addresses.
type rule func(stream seam.Assignment, request []byte) bool

// never is the rule for calls that do not need the barrier.
func never(seam.Assignment, []byte) bool { return false }

// changesWriteSemantics reports whether a stream update changes the effect of applying an entry of the stream's log,
// for example which messages a publish evicts.
func changesWriteSemantics(old seam.Assignment, request []byte) bool {
	relevant := func(c server.StreamConfig) server.StreamConfig {
		return server.StreamConfig{
			Retention: c.Retention, SubjectTransform: c.SubjectTransform, Sealed: c.Sealed, DenyPurge: c.DenyPurge,
			AllowRollup: c.AllowRollup, AllowMsgTTL: c.AllowMsgTTL, SubjectDeleteMarkerTTL: c.SubjectDeleteMarkerTTL,
			AllowMsgSchedules: c.AllowMsgSchedules,
		}
	}
	var next server.StreamConfig
	if json.Unmarshal(request, &next) != nil {
		return false // the server refuses it
	}
	addImpliedSettings(&next)
	return limitsOf(old.Config) != limitsOf(&next) || !reflect.DeepEqual(relevant(*old.Config), relevant(next))
}

// addImpliedSettings adds the settings that the server derives before it stores a configuration. Without them, an
// unchanged request would appear to differ from the stored configuration. The server turns on TTLs and roll-ups for
// delete markers and schedules in checkStreamCfg, and adjusts a stream when an update seals it.
func addImpliedSettings(c *server.StreamConfig) {
	markers := c.SubjectDeleteMarkerTTL > 0
	c.AllowMsgTTL = c.AllowMsgTTL || markers
	if needsRollup := markers || c.AllowMsgSchedules; needsRollup && !c.AllowRollup {
		c.AllowRollup, c.DenyPurge = true, false
	}
	if c.Sealed {
		c.MaxAge, c.AllowRollup, c.DenyPurge = 0, false, true
	}
}

// changesInterest reports whether the stream has interest retention and more than one replica, so that a change to its
// consumers affects which messages each replica stores. A stream that is moving or scaling down has more peers than
// its configured replica count.
func changesInterest(stream seam.Assignment, _ []byte) bool {
	replicated := stream.Config.Replicas > 1 || len(stream.Peers) > 1
	return stream.Config.Retention == server.InterestPolicy && replicated
}

// declaresInterest is changesInterest for a request that creates or updates a consumer. It is false if the consumer
// already exists with the same interest, because many applications redeclare their consumers at every start.
func (b *barrier) declaresInterest(stream seam.Assignment, request []byte) bool {
	if !changesInterest(stream, request) {
		return false
	}
	var next server.CreateConsumerRequest
	if json.Unmarshal(request, &next) != nil {
		return false // the server refuses it
	}
	old, exists := b.js.Consumers(stream.Account, stream.Stream)[cmp.Or(next.Config.Name, next.Config.Durable)]
	return !exists || !sameInterest(old, next.Config)
}

// sameInterest reports whether two consumer configurations have the same filters and replica count.
func sameInterest(a, b server.ConsumerConfig) bool {
	filters := func(c server.ConsumerConfig) []string { return slices.Sorted(slices.Values(seam.FiltersOf(&c))) }
	return a.Replicas == b.Replicas && slices.Equal(filters(a), filters(b))
}
