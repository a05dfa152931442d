package unexported

import (
	"math"
	"slices"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nuid"
)

// StandIn is a consumer of one replica alone, in memory. It delivers nothing, so an interest stream keeps what its
// filters match. Clients do not see it.
type StandIn struct{ consumer unsafe.Pointer }

// AddStandIn begins at the stream's first message.
func (m Machine) AddStandIn(filters []string) (StandIn, error) {
	secret := nuid.Next() // only a member of the queue group would get messages
	c, err := addConsumer(m.stream, &server.ConsumerConfig{
		Direct: true, DeliverSubject: "$JS.STANDIN." + secret, DeliverGroup: secret, AckPolicy: server.AckNone,
		FilterSubjects: filters, InactiveThreshold: math.MaxInt64 / 2,
	})
	return StandIn{c}, err
}

// Release lets a stand-in give up the messages that its consumer has delivered, and removes those that are
// acknowledged by now.
func (s StandIn) Release(of Ledger, delivered uint64, state *server.StreamState) {
	at := of.at
	at.lock.of(s.consumer).Lock()
	before := *at.floor.of(s.consumer)
	*at.floor.of(s.consumer), *at.checked.of(s.consumer) = delivered, delivered+1
	at.lock.of(s.consumer).Unlock()
	if before < delivered {
		of.Locked(func(l Ledger) { *at.checked.of(l.c) = min(*at.checked.of(l.c), before+1) })
		_ = checkStateForInterest(of.c, state) // the periodic check tries again
	}
}

// Delete also removes the messages that no other consumer here needs.
func (s StandIn) Delete() error { return deleteWithoutAdvisory(s.consumer) }

// Consumer returns false if the meta group has not assigned that consumer to any node.
func (j *JetStream) Consumer(account, stream, name string) (Asset, bool) {
	j.at.lock.of(j.js).RLock()
	defer j.at.lock.of(j.js).RUnlock()
	ca := appliedConsumer(j.js, account, stream, name)
	if ca == nil || *j.at.consumerConfig.of(ca) == nil {
		return Asset{}, false
	}
	a := Asset{Account: account, Stream: stream, ConsumerName: name, Consumer: *j.at.consumerConfig.of(ca)}
	return j.assigned(a, j.at.consumer, ca), true
}

// ConsumerNames lists the consumers of a stream on all nodes.
func (j *JetStream) ConsumerNames(account, stream string) (names []string) {
	j.at.lock.of(j.js).RLock()
	defer j.at.lock.of(j.js).RUnlock()
	if sa := appliedStream(j.js, account, stream); sa != nil {
		for name := range j.at.consumers.in(sa).Seq() {
			names = append(names, name.String())
		}
	}
	slices.Sort(names)
	return names
}

//go:linkname addConsumer github.com/nats-io/nats-server/v2/server.(*stream).addConsumer
func addConsumer(stream unsafe.Pointer, config *server.ConsumerConfig) (unsafe.Pointer, error)

//go:linkname deleteWithoutAdvisory github.com/nats-io/nats-server/v2/server.(*consumer).deleteWithoutAdvisory
func deleteWithoutAdvisory(consumer unsafe.Pointer) error
