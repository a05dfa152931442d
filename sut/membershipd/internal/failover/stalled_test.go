package failover_test

import (
	"math"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam/seamtest"
)

// The follower gets a catch-up that no leader knows of. The test keeps it too young for the server's own retry.
func TestAStalledCatchupIsRepeatedWhileAMemberIsLost(t *testing.T) {
	c := newCluster(t, 3)
	c.populate()
	followers := c.except(c.leaderOf("S0", 0, 1, 2))
	c.set(closed, followers[0], c.except(followers[0])...)

	raft := reflect.ValueOf(c.member("S0", followers[1])).Elem()
	lock, catchup := field[sync.RWMutex](c, raft, "RWMutex"), raft.FieldByName("catchup")
	stalled := reflect.New(catchup.Type().Elem())
	active := field[time.Time](c, stalled.Elem(), "active")
	*active = time.Now()
	*field[uint64](c, stalled.Elem(), "cterm"), *field[uint64](c, stalled.Elem(), "cindex") = math.MaxInt, math.MaxInt
	c.until("the follower gives that catch-up up", func() bool {
		lock.Lock()
		defer lock.Unlock()
		if active.IsZero() {
			return true
		}
		*active = time.Now().Add(-time.Second)
		*field[uint64](c, stalled.Elem(), "pindex") = raft.FieldByName("pindex").Uint()
		reflect.NewAt(catchup.Type(), catchup.Addr().UnsafePointer()).Elem().Set(stalled)
		return false
	})
}

func field[T uint64 | time.Time | sync.RWMutex](c *cluster, of reflect.Value, name string) *T {
	value, err := seamtest.Field[T](of, name)
	c.check(err)
	return value
}
