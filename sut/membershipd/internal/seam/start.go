package seam

import (
	"errors"
	"reflect"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// SelectStart chooses the first message of a new consumer, where the server would do that badly:
//   - With a start time and several filters, it skips to the first match of a filter that has none before that time.
//   - With last_per_subject, it notes the stream's end as delivered before it sends the last listed message. Its
//     store then does not await that message's ack, and the next leader never sends it again.
func (m Machine) SelectStart(consumer string) (selected bool, err error) {
	at, err := findLedgerLayout()
	c := lookupConsumer(m.stream, consumer)
	if err != nil || c == nil {
		return false, err
	}
	var errs []error
	fields := structure{m.fields().Type(), &errs}.follow("consumers")
	next, resume := find[uint64](fields, "dseq"), find[uint64](fields.follow("lss"), "resume")
	filters := offset[[]unsafe.Pointer](fields.container("subjf", reflect.Slice).field.Offset)
	if err := errors.Join(errs...); err != nil {
		return false, err
	}
	at.lock.of(c).Lock()
	defer at.lock.of(c).Unlock()
	own, store, config := *filters.of(c), *at.store.of(c), at.config.of(c)
	byTime := len(own) > 1 && config.OptStartTime != nil
	if !byTime && config.DeliverPolicy != server.DeliverLastPerSubject || *next.of(c) != 0 || store == nil ||
		store.HasState() {
		return false, nil
	}
	if byTime {
		*filters.of(c) = nil
	}
	if selectStart(c) != nil {
		*next.of(c) = 0 // the server tries again, and reports it
	}
	*filters.of(c) = own
	if listed := *(Ledger{c, at}).skipList(); len(listed) > 0 {
		*resume.of(*at.skipList.of(c)) = listed[len(listed)-1] // the filters match nothing after it
	}
	return true, nil
}

//go:linkname selectStart github.com/nats-io/nats-server/v2/server.(*consumer).selectStartingSeqNo
func selectStart(consumer unsafe.Pointer) error
