package calls_test

import (
	"reflect"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// The guards keep their handles, and each remembers its last list of assets.
func TestRememberedAssetsFollowEachChange(t *testing.T) {
	c := newCluster(t, true)
	kept := seam.JetStreamOf(c.servers[0])
	for _, change := range []func(){
		func() { c.create("A", "") },
		func() { c.check(c.consumer("A", "c", "")) },
		func() { c.check(c.consumer("A", "c", `,"max_deliver":3`)) },
		func() { c.check(c.api("CONSUMER.DELETE.A.c", "")) },
		func() { c.check(c.api("STREAM.DELETE.A", "")); c.create("B", "") },
		// This comes last: while the leaders move, a deletion may get no answer.
		func() { c.check(c.consumer("B", "c", "")); c.check(c.edit("B", `,"num_replicas":1`)) },
	} {
		before := kept.Assets()
		change()
		c.until("the list has changed, equals a new one, and is returned again", func() bool {
			list, again, fresh := kept.Assets(), kept.Assets(), seam.JetStreamOf(c.servers[0]).Assets()
			return !reflect.DeepEqual(list, before) && reflect.DeepEqual(list, fresh) &&
				min(len(list), len(again)) > 0 && &list[0] == &again[0]
		})
	}
}

// A replica can fail to start while the server stops. Without the assignments, no hook could keep its Raft log.
func TestHooksOutlastTheMetaGroup(t *testing.T) {
	c := newCluster(t, true)
	c.stop()
	if c.lastGuard.Assignments() == nil {
		t.Error("the hooks have no assignments any more")
	}
}
