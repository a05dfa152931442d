package monitor

import (
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// A shutdown can remove the meta group between two questions of the observer. Its clock is read between them.
func TestAShutdownOvertakesTheObserver(t *testing.T) {
	srv := servertest.Start(t, servertest.Cluster(t, 3, "")[0])
	servertest.WaitUntil(t, "the meta group runs", func() bool { return seam.MetaNode(srv) != nil })
	// A call that has begun still holds the server's JetStream, which the shutdown takes apart.
	field := reflect.ValueOf(srv).Elem().FieldByName("js")
	js := reflect.NewAt(field.Type(), field.Addr().UnsafePointer())
	held := js.MethodByName("Load").Call(nil)
	shutDown := sync.OnceFunc(func() {
		srv.Shutdown()
		srv.WaitForShutdown()
		js.MethodByName("Store").Call(held)
	})
	o := NewObserver("n0", srv, nil, nil, nil)
	o.clock = func() time.Time {
		shutDown()
		return time.Now()
	}
	if g := o.meta(); !g.Exists || g.Current || srv.Running() {
		t.Errorf("the observer sees %+v; the server runs: %t", g, srv.Running())
	}
	seam.OnAssignments(srv, nil) // a shutdown can overtake the start too
}
