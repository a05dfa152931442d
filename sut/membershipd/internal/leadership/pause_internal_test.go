package leadership

import "testing"

func TestANewConsumerIsPausedOnlyDuringAHold(t *testing.T) {
	c := newCluster(t)
	o, stream := c.find("", hasSingle)
	if o.pauseConsumer(stream, "single") || c.single().Paused {
		t.Error("the consumer is paused without a hold")
	}
	c.must(o.Hold(stream, Outvoted))
	if !o.pauseConsumer(stream, "single") {
		t.Error("the consumer is not paused during a hold")
	}
}
