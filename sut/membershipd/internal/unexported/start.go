package unexported

import (
	"errors"
	"reflect"
	"unsafe"
)

// SelectStart chooses the first message of a new consumer with a start time, without regard to its filters.
// With several of them, the server skips to the first match of a filter that has none before that time.
func (m Machine) SelectStart(consumer string) error {
	at, err := findLedgerLayout()
	c := lookupConsumer(m.stream, consumer)
	if err != nil || c == nil {
		return err
	}
	var errs []error
	fields := structure{m.fields().Type(), &errs}.follow("consumers")
	next := find[uint64](fields, "dseq")
	filters := offset[[]unsafe.Pointer](fields.container("subjf", reflect.Slice).field.Offset)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	at.lock.of(c).Lock()
	defer at.lock.of(c).Unlock()
	own, store := *filters.of(c), *at.store.of(c)
	if len(own) > 1 && at.config.of(c).OptStartTime != nil && *next.of(c) == 0 && store != nil && !store.HasState() {
		*filters.of(c) = nil
		if selectStart(c) != nil {
			*next.of(c) = 0 // the server tries again, and reports it
		}
		*filters.of(c) = own
	}
	return nil
}

//go:linkname selectStart github.com/nats-io/nats-server/v2/server.(*consumer).selectStartingSeqNo
func selectStart(consumer unsafe.Pointer) error
