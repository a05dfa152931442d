package calls_test

import (
	"reflect"
	"testing"
)

// The race is too rare for a test, so this one begins a term with its result.
func TestPendingIsCountedAgainAfterAnElection(t *testing.T) {
	const name = "recount"
	c := newCluster(t, true)
	c.create(name, "")
	c.publish(name, "abc")
	c.holds(name, 3, 3)
	c.check(c.consumer(name, "c", ""))
	counts := func(consumer reflect.Value) bool { return consumer.FieldByName("npc").Int() == 3 }
	c.leads(name, "counts", counts)
	c.leads(name, "miscounts", func(consumer reflect.Value) bool {
		*(*int64)(consumer.FieldByName("npc").Addr().UnsafePointer()) = 1
		*(*uint64)(consumer.FieldByName("term").Addr().UnsafePointer())++
		return true
	})
	c.leads(name, "counts again", counts)
}
