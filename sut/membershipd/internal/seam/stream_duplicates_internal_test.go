package seam

import (
	"testing"
	"time"
)

// A replica that applies its log late stores an id again that was used twice, an hour apart.
func TestAnIDOutlastsItsEarlierUse(t *testing.T) {
	t.Parallel()
	srv, nc := standalone(t)
	request(t, nc, "STREAM.CREATE.S", `{"name":"S"}`)
	m, _ := FindStream(srv, "$G", "S")
	timer := m.IDTimer()
	long, now := time.Now().Add(-time.Hour).UnixNano(), time.Now().UnixNano()
	timer.lock.Lock()
	for _, id := range []MsgID{{"once", 1, long}, {"twice", 2, long}, {"twice", 3, now}} {
		storeMsgID(m.stream, (*ddentry)(&id))
	}
	timer.lock.Unlock()

	timer.fire(0)

	timer.lock.Lock()
	defer timer.lock.Unlock()
	once, twice := (*MsgID)(checkMsgID(m.stream, "once")), (*MsgID)(checkMsgID(m.stream, "twice"))
	if once != nil || twice == nil || twice.Seq != 3 {
		t.Errorf("the window has %v and %v, want only sequence 3", once, twice)
	}
}
