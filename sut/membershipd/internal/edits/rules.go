package edits

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// A rule judges a request for a stream.
type rule func(stream seam.Assignment, request []byte) bool

func never(seam.Assignment, []byte) bool { return false }

// changesRules reports whether an update changes what an entry of the stream's log does.
func changesRules(old seam.Assignment, request []byte) bool {
	rules := func(c server.StreamConfig) server.StreamConfig {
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
	addImplied(&next)
	return limitsOf(old.Config) != limitsOf(&next) || !reflect.DeepEqual(rules(*old.Config), rules(next))
}

// addImplied completes a request as the server does before it stores the settings.
func addImplied(c *server.StreamConfig) {
	markers := c.SubjectDeleteMarkerTTL > 0
	c.AllowMsgTTL = c.AllowMsgTTL || markers
	if needsRollup := markers || c.AllowMsgSchedules; needsRollup && !c.AllowRollup {
		c.AllowRollup, c.DenyPurge = true, false
	}
	if c.Sealed {
		c.MaxAge, c.AllowRollup, c.DenyPurge = 0, false, true
	}
}

// changesInterest reports whether the stream's consumers decide which messages several replicas store. A stream
// that moves or shrinks has more of those than its settings say.
func changesInterest(stream seam.Assignment, _ []byte) bool {
	return stream.Config.Retention == server.InterestPolicy && max(stream.Config.Replicas, len(stream.Peers)) > 1
}

// declaresInterest is changesInterest for a request that creates or updates a consumer. Many applications declare
// theirs again at each start.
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

// sameInterest reports whether two consumers keep the same messages on the same number of nodes.
func sameInterest(a, b server.ConsumerConfig) bool {
	filters := func(c server.ConsumerConfig) []string { return slices.Sorted(slices.Values(seam.FiltersOf(&c))) }
	return a.Replicas == b.Replicas && slices.Equal(filters(a), filters(b))
}
