package unexported

import (
	"errors"
	"reflect"
	"sync"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

type signalsLayout struct {
	stream   offset[unsafe.Pointer]
	subjects offset[[]string]
}

var findSignalsLayout = sync.OnceValues(func() (signalsLayout, error) {
	var errs []error
	c := structure{reflect.TypeFor[server.Account](), &errs}.follow("js").follow("streams").follow("consumers")
	return signalsLayout{c.pointer("mset"), find[[]string](c, "sigSubs")}, errors.Join(errs...)
})

// Signals returns the subjects for which, as far as the consumer knows, its stream tells it of new messages.
func (l Ledger) Signals() []string {
	at, err := findSignalsLayout()
	if err != nil {
		return nil // Hear returns it
	}
	return *at.subjects.of(l.c)
}

// HearAll has the stream tell a consumer of all messages, and leaves its [Ledger.Signals] empty: its next edit
// then takes nothing back. The caller must not hold the consumer's lock.
func (l Ledger) HearAll() error { return l.hear(nil, false) }

// Hear has the stream tell a consumer of the messages with some subjects. The caller must not hold its lock.
func (l Ledger) Hear(filters []string) error { return l.hear(filters, true) }

func (l Ledger) hear(filters []string, knowingly bool) error {
	at, err := findSignalsLayout()
	if err != nil {
		return err
	}
	var stream unsafe.Pointer
	l.Locked(func(l Ledger) {
		stream = *at.stream.of(l.c)
		if len(l.Signals()) == 0 {
			*at.subjects.of(l.c) = []string{">"} // of HearAll, if there was one
		}
	})
	if stream == nil {
		return nil
	}
	swapSignals(stream, l.c, filters)
	if !knowingly {
		l.Locked(func(l Ledger) { *at.subjects.of(l.c) = nil })
	}
	return nil
}

//go:linkname swapSignals github.com/nats-io/nats-server/v2/server.(*stream).swapSigSubs
func swapSignals(stream, consumer unsafe.Pointer, filters []string)
