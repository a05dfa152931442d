package calls_test

import (
	"reflect"
	"testing"
	"time"
	"unsafe"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// emptyMiddle creates three blocks, of which a compaction leaves the second with only a tombstone.
func (c *cluster) emptyMiddle(name string) {
	c.create(name, `,"num_replicas":1,"max_bytes":127000`)
	c.everywhere(name, "is filled", func(m seam.Machine) bool {
		for _, removed := range [][]uint64{nil, nil, {2}, nil, {3, 4}} {
			_, _, err := m.Store().StoreMsg(name+".a", nil, make([]byte, 11_000), 0)
			c.check(err)
			for _, seq := range removed {
				_, err := m.Store().RemoveMsg(seq)
				c.check(err)
			}
		}
		syncBlocks(reflect.ValueOf(m.Store()).UnsafePointer())
		return true
	})
}

func startTime(c *cluster, name string) {
	c.emptyMiddle(name)
	c.check(c.consumer(name, "c", `,"deliver_policy":"by_start_time","opt_start_time":"2000-01-01T00:00:00Z"`))
	if _, seq := c.next(name); seq != 1 {
		c.Errorf("the consumer begins at %d, want 1", seq)
	}
}

// TestGuardActsBeforeItsStart has a Guard that only hears of the streams that the server recovers.
func TestGuardActsBeforeItsStart(t *testing.T) {
	c := newCluster(t, false)
	c.emptyMiddle("S")
	c.failFirstJob("JOBS")
	for i, srv := range c.servers {
		c.overhear[i]()
		for _, name := range []string{"S", "JOBS"} {
			srv.Noticef("  Restored %s messages for stream '%s > %s' in %v", "its", "BUS", name, 0)
		}
	}
	c.keepsFirstJob("JOBS")
	c.everywhere("S", "finds its first message by time", func(m seam.Machine) bool {
		return m.Store().GetSeqFromTime(time.Now().Add(-time.Hour)) == 1
	})
}

func TestAStoreThatIsCutBackToADeletedMessageKeepsItsTimes(t *testing.T) {
	c := newCluster(t, true)
	c.create("S", `,"num_replicas":1`)
	c.publish("S", "abc")
	c.check(c.api("STREAM.MSG.DELETE.S", `{"seq":2,"no_erase":true}`))
	c.everywhere("S", "is cut back", func(m seam.Machine) bool {
		c.check(m.Store().Truncate(2))
		if first := m.Store().GetSeqFromTime(time.Now().Add(-time.Hour)); first != 1 {
			c.Errorf("the last hour begins at %d, want 1", first)
		}
		return true
	})
}

//go:linkname syncBlocks github.com/nats-io/nats-server/v2/server.(*fileStore).syncBlocks
func syncBlocks(store unsafe.Pointer)
