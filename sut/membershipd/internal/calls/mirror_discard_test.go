package calls_test

import "testing"

// With the discard policy new, a replicated mirror would grow beyond the limits that it already has.
func TestAFullMirrorKeepsItsDiscardPolicy(t *testing.T) {
	const mirror = `,"subjects":null,"mirror":{"name":"origin"},"max_msgs":1`
	c := newCluster(t, true)
	c.create("origin", "")
	c.create("S", mirror)
	c.publish("origin", "a")
	c.holds("S", 1, 1)
	c.refuses(c.edit("S", mirror+`,"discard":"new"`), "would ignore its limits")
	c.publish("origin", "bc")
	c.holds("S", 1, 3)
}
