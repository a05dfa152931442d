package seam

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nuid"
)

// StandIn is a consumer of one replica alone, in memory. It delivers nothing, so an interest stream keeps what its
// filters match. Clients do not see it.
type StandIn struct{ consumer unsafe.Pointer }

type standInLayout struct {
	*ledgerLayout

	consumer, filter      reflect.Type
	streamLock            offset[sync.RWMutex]
	streamClosed          offset[atomic.Bool]
	account               offset[*server.Account]
	streamAccount         offset[*server.Account]
	srv, streamSrv        offset[*server.Server]
	js, streamJS          offset[unsafe.Pointer]
	streamName            offset[string]
	direct                offset[bool]
	nextSeq, nextDelivery offset[uint64]
	filters               container
	subject               offset[string] // of a filter, like the next two
	tokens                offset[[]string]
	wildcard              offset[bool]
}

var findStandInLayout = sync.OnceValues(func() (*standInLayout, error) {
	ledger, err := findLedgerLayout()
	errs := []error{err}
	s := structure{reflect.TypeFor[server.Account](), &errs}.follow("js").follow("streams")
	c, filter := s.follow("consumers"), structure{errs: &errs}
	filters := c.container("subjf", reflect.Slice)
	if list := filters.field.Type; list != nil && list.Elem().Kind() == reflect.Pointer {
		filter.t = list.Elem().Elem()
	}
	return &standInLayout{
		ledgerLayout: ledger, consumer: c.t, filter: filter.t, filters: filters,
		streamLock: find[sync.RWMutex](s, "mu"), streamClosed: find[atomic.Bool](s, "closed"),
		account: find[*server.Account](c, "acc"), streamAccount: find[*server.Account](s, "acc"),
		srv: find[*server.Server](c, "srv"), streamSrv: find[*server.Server](s, "srv"),
		js: c.pointer("js"), streamJS: s.pointer("js"),
		streamName: find[string](c, "stream"), direct: find[bool](c, "direct"),
		nextSeq: find[uint64](c, "sseq"), nextDelivery: find[uint64](c, "dseq"),
		subject: find[string](filter, "subject"), tokens: find[[]string](filter, "tokenizedSubject"),
		wildcard: find[bool](filter, "hasWildcard"),
	}, errors.Join(errs...)
})

// AddStandIn begins at the stream's first message. It fails only with [ErrServer].
//
// The limits of the stream, the account and the server can refuse a new consumer, or let it expire. So the server
// does not create this one: it is only an entry in the stream's list, without a goroutine, timer or subscription.
func (m Machine) AddStandIn(filters []string) (StandIn, error) {
	at, err := findStandInLayout()
	if err != nil {
		return StandIn{}, err
	}
	c := reflect.New(at.consumer).UnsafePointer()
	*at.name.of(c), *at.streamName.of(c) = nuid.Next(), m.Config().Name
	*at.config.of(c) = server.ConsumerConfig{Direct: true, AckPolicy: server.AckNone, FilterSubjects: filters,
		DeliverSubject: "$JS.STANDIN"} // a pull consumer would need a queue of requests
	*at.direct.of(c), *at.nextSeq.of(c), *at.nextDelivery.of(c) = true, 1, 1
	at.leader.of(c).Store(true) // the server would look for a follower's ack floor in its store
	for _, subject := range filters {
		filter := reflect.New(at.filter)
		f := filter.UnsafePointer()
		*at.subject.of(f), *at.tokens.of(f) = subject, strings.Split(subject, ".")
		*at.wildcard.of(f) = !server.IsValidLiteralSubject(subject)
		at.filters.in(c).Set(reflect.Append(at.filters.in(c), filter))
	}

	at.streamLock.of(m.stream).Lock()
	defer at.streamLock.of(m.stream).Unlock()
	*at.stream.of(c), *at.account.of(c) = m.stream, *at.streamAccount.of(m.stream)
	*at.srv.of(c), *at.js.of(c) = *at.streamSrv.of(m.stream), *at.streamJS.of(m.stream)
	if at.streamClosed.of(m.stream).Load() {
		*at.closed.of(c) = true // like the stream's other consumers
	} else {
		setConsumer(m.stream, c)
	}
	return StandIn{c}, nil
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

//go:linkname setConsumer github.com/nats-io/nats-server/v2/server.(*stream).setConsumer
func setConsumer(stream, consumer unsafe.Pointer)

//go:linkname deleteWithoutAdvisory github.com/nats-io/nats-server/v2/server.(*consumer).deleteWithoutAdvisory
func deleteWithoutAdvisory(consumer unsafe.Pointer) error
