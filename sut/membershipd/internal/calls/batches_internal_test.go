package calls

import (
	"strconv"
	"testing"
)

func TestAbandonedBatchesLeaveRoomForANewOne(t *testing.T) {
	b := batchTracker{open: map[string]*batch{}}
	for i := range maxOpenBatches {
		b.begin(strconv.Itoa(i))
	}
	b.begin("new")
	b.begin("newer")
	if b.open["new"] == nil || b.open["newer"] == nil || len(b.open) != maxOpenBatches || !b.overflowed {
		t.Errorf("%d batches are tracked; the new ones are %v and %v", len(b.open), b.open["new"], b.open["newer"])
	}
}
