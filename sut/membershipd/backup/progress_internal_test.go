package backup

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStatusSumsUpStreams(t *testing.T) {
	t.Parallel()
	var got Status
	pass := beginPass(WithStatus(t.Context(), func(s Status) { got = s }), "restoring", 100, nil)
	pass("A", 20)
	pass("B", 70)
	pass("B", 5) // starts over
	if got.Elapsed = time.Minute; got.Done != 25 || got.Stream != "B" || got.Left() != 3*time.Minute {
		t.Errorf("got %+v with %s left", got, got.Left())
	}
	if pass("B", 200); got.Left() != 0 {
		t.Errorf("a stream that has grown: %s left", got.Left())
	}
}

func TestStatusOmitsWaitBeforeFirstByte(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var got Status
		pass := beginPass(WithStatus(t.Context(), func(s Status) { got = s }), "restoring", 1<<30, nil)
		<-time.After(time.Minute)
		if pass("A", 1); got.Elapsed != 0 {
			t.Errorf("the first byte gives an estimate of %s", got.Left())
		}
	})
}
