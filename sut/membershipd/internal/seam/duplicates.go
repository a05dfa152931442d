package seam

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"sync"
	"time"
	"unsafe"
)

// A MsgID is an entry of the window for duplicates, in the server's layout.
type MsgID struct {
	ID   string
	Seq  uint64
	Time int64
}

// IDTimer drops the ids that have left a stream's duplicate window.
type IDTimer struct {
	stream unsafe.Pointer
	lock   *sync.Mutex
	window *[]*MsgID
	next   *int         // in window; the entries before it have left
	timer  **time.Timer // nil while the window is empty
	own    *time.Timer
}

// IDTimer returns that of this replica.
func (m Machine) IDTimer() (*IDTimer, error) {
	var errs []error
	stream := structure{m.fields().Type(), &errs}
	window := offset[[]*MsgID](stream.field("ddarr", func(t reflect.Type) bool {
		return t.Kind() == reflect.Slice && sameLayout(t.Elem().Elem(), reflect.TypeFor[MsgID]())
	}).Offset)
	t := &IDTimer{stream: m.stream, window: window.of(m.stream), lock: find[sync.Mutex](stream, "ddMu").of(m.stream),
		next: find[int](stream, "ddindex").of(m.stream), timer: find[*time.Timer](stream, "ddtmr").of(m.stream)}
	return t, errors.Join(errs...)
}

func sameLayout(a, b reflect.Type) bool {
	return slices.EqualFunc(reflect.VisibleFields(a), reflect.VisibleFields(b),
		func(x, y reflect.StructField) bool { return x.Type == y.Type })
}

// Delay makes the timer wait while delay is positive. That ends when the window becomes empty, so repeat the call.
// kept is called when the timer keeps ids that the server might have dropped.
func (t *IDTimer) Delay(delay func() time.Duration, kept func()) {
	t.lock.Lock()
	defer t.lock.Unlock()
	if *t.timer == nil || *t.timer == t.own {
		return
	}
	(*t.timer).Stop()
	t.own = time.AfterFunc(0, func() {
		if t.fire(delay()) {
			kept()
		}
	})
	*t.timer = t.own
}

func (t *IDTimer) fire(delay time.Duration) (kept bool) {
	if delay <= 0 {
		return t.purge()
	}
	t.lock.Lock()
	defer t.lock.Unlock()
	if *t.timer != nil {
		(*t.timer).Reset(delay)
	}
	return true
}

// purge sets the timer again. A replica that applies its log late has an id twice if it was used again after its
// window. The server would drop the later use with the earlier one.
func (t *IDTimer) purge() (kept bool) {
	const margin = 100 * time.Millisecond // until the server reads the clock
	due := time.Now().Add(margin - machineConfig(t.stream).Duplicates).UnixNano()
	t.lock.Lock()
	for _, id := range (*t.window)[*t.next:] {
		if id.Time > due {
			break
		}
		if checkMsgID(t.stream, id.ID) != unsafe.Pointer(id) {
			id.ID, kept = "", true
		}
	}
	t.lock.Unlock()
	purgeMsgIDs(t.stream)
	return kept
}

// Remember adds to the window for duplicates. Later entries must come later in ids.
func (m Machine) Remember(ids []MsgID) error {
	t, err := m.IDTimer()
	if err != nil {
		return err
	}
	defer t.purge()
	t.lock.Lock()
	defer t.lock.Unlock()
	for _, id := range slices.Backward(ids) {
		if checkMsgID(m.stream, id.ID) == nil {
			storeMsgID(m.stream, unsafe.Pointer(&id))
		}
	}
	slices.SortStableFunc((*t.window)[*t.next:], func(a, b *MsgID) int { return cmp.Compare(a.Time, b.Time) })
	return nil
}

//go:linkname checkMsgID github.com/nats-io/nats-server/v2/server.(*stream).checkMsgId
func checkMsgID(stream unsafe.Pointer, id string) unsafe.Pointer

//go:linkname storeMsgID github.com/nats-io/nats-server/v2/server.(*stream).storeMsgIdLocked
func storeMsgID(stream, entry unsafe.Pointer)

//go:linkname purgeMsgIDs github.com/nats-io/nats-server/v2/server.(*stream).purgeMsgIds
func purgeMsgIDs(stream unsafe.Pointer)
