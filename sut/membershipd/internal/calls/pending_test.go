package calls_test

import (
	"context"
	"fmt"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// The races are too rare for a test, so this one sets their results.
//
//workaround:test pending-count
func TestPendingIsCountedAgain(t *testing.T) {
	newCluster(t, true).all(map[string]func(*cluster, string){"explicit": recount, "none": recount})
}

// recount takes its name for the ack policy.
func recount(c *cluster, name string) {
	c.create(name, "")
	c.publish(name, "abc")
	c.holds(name, 3, 3)
	c.check(c.consumer(name, "c", `,"ack_policy":"`+name+`"`))
	counts := func(consumer reflect.Value) bool { return consumer.FieldByName("npc").Int() == 3 }
	c.leads(name, "counts", counts)
	c.leads(name, "miscounts", func(consumer reflect.Value) bool {
		*(*int64)(consumer.FieldByName("npc").Addr().UnsafePointer()) = 1
		*(*uint64)(consumer.FieldByName("term").Addr().UnsafePointer())++
		return true
	})
	c.leads(name, "counts again", counts)

	c.leads(name, "takes a removal off twice", func(consumer reflect.Value) bool {
		*(*int64)(consumer.FieldByName("npc").Addr().UnsafePointer()) = 2
		return true
	})
	c.check(c.api("STREAM.MSG.DELETE."+name, `{"seq":2}`))
	c.holds(name, 2, 3)
	c.publish(name, "d")
	c.holds(name, 3, 4)
	c.leads(name, "counts after the removal", counts)
}

func TestPendingIsCountedAgainInABusyStream(t *testing.T) {
	const name = "busy"
	c := newCluster(t, true)
	c.create(name, "")
	c.publish(name, "aaa")
	c.check(c.consumer(name, "c", onlyA))
	counts := func(consumer reflect.Value) bool { return consumer.FieldByName("npc").Int() == 3 }
	c.leads(name, "counts", counts)
	ctx, cancel := context.WithCancel(t.Context())
	var busy sync.WaitGroup
	defer busy.Wait()
	defer cancel()
	busy.Go(func() {
		for await.Sleep(ctx, 20*time.Millisecond) {
			_, _ = c.js.Publish(ctx, name+".b", nil)
		}
	})
	c.everywhere(name, "is busy", func(m seam.Machine) bool { return m.Store().State().Msgs > 3 })
	c.leads(name, "miscounts", func(consumer reflect.Value) bool {
		*(*int64)(consumer.FieldByName("npc").Addr().UnsafePointer()) = 1
		*(*uint64)(consumer.FieldByName("term").Addr().UnsafePointer())++
		return true
	})
	c.leads(name, "counts again", counts)
}

// After its first messages such a consumer delivers all. nats-server's next leader counts one for each subject.
func TestLastPerSubjectCountsAllLaterMessages(t *testing.T) {
	const name = "last"
	c := newCluster(t, true)
	c.create(name, "")
	c.publish(name, "aa")
	c.holds(name, 2, 2) // the consumer chooses its start on the node that leads it
	c.check(c.consumer(name, "c", `,"deliver_policy":"last_per_subject","filter_subject":"last.>"`))
	if _, seq := c.next(name); seq != 2 {
		t.Fatalf("the consumer begins at %d", seq)
	}
	c.publish(name, "aaab")
	c.holds(name, 6, 6)
	var before uint64
	c.leads(name, "is elected", func(consumer reflect.Value) bool {
		before = consumer.FieldByName("term").Uint()
		return true
	})
	c.check(c.api("CONSUMER.LEADER.STEPDOWN."+name+".c", ""))
	c.leads(name, "counts four messages", func(consumer reflect.Value) bool {
		return consumer.FieldByName("term").Uint() > before && consumer.FieldByName("npc").Int() == 4
	})
}

//workaround:test listed-removed
func TestLastPerSubjectOutlastsAPurge(t *testing.T) {
	newCluster(t, true).all(map[string]func(*cluster, string){"explicit": purgeListed, "none": purgeListed})
}

// purgeListed takes its name for the ack policy.
func purgeListed(c *cluster, name string) {
	c.create(name, "")
	c.publish(name, "abcdefgh")
	c.holds(name, 8, 8)
	c.check(c.consumer(name, "c", fmt.Sprintf(
		`,"deliver_policy":"last_per_subject","filter_subject":">","deliver_subject":%q,"ack_policy":%[1]q`, name)))
	c.check(c.api("STREAM.PURGE."+name, ""))
	c.publish(name, "a")
	c.holds(name, 1, 9)
	sub, err := c.js.Conn().SubscribeSync(name)
	c.check(err)
	msg, err := sub.NextMsg(servertest.WaitTimeout)
	c.check(err)
	if meta, err := msg.Metadata(); err != nil || meta.Sequence.Stream != 9 {
		c.Errorf("the consumer delivers %+v (%v)", meta, err)
	}
}

// The stream goes on after the last message that the consumer lists.
//
//workaround:test consumer-start
func TestLastPerSubjectAwaitsTheAckOfItsLastMessage(t *testing.T) {
	const name = "listed"
	c := newCluster(t, true)
	c.create(name, "")
	c.publish(name, "aabb")
	c.holds(name, 4, 4)
	c.check(c.consumer(name, "c",
		`,"deliver_policy":"last_per_subject","filter_subject":"listed.a","ack_wait":1000000000`))
	for range 2 {
		if _, seq := c.next(name); seq != 2 {
			t.Fatalf("the consumer delivers %d", seq)
		}
		c.insist("the leader steps down", func(c *cluster) error { return c.api("CONSUMER.LEADER.STEPDOWN."+name+".c", "") })
	}
}

// A replica can lack a message that the others have. If it took that for an ack, it would remove the job from all of
// them once it is healed and leads.
func TestAFollowerAwaitsTheAckOfAJobThatItLacks(t *testing.T) {
	const name, ticks = "lacking", 4
	c := newCluster(t, true)
	c.create(name, `,"retention":"workqueue"`)
	c.check(c.consumer(name, "c", ""))
	c.publish(name, "ab")
	c.holds(name, 2, 2)
	c.next(name)
	c.pending(name, 1)
	c.everywhere(name, "leads the consumer, or has lost the job", func(m seam.Machine) bool {
		if !m.Member().Consumers()[0].Node.Leader() {
			_, _ = m.Store().RemoveMsg(1) // the result shows
			return m.Store().State().FirstSeq == 2
		}
		return true
	})
	await.Sleep(t.Context(), ticks*time.Second) // of the Guard, which must do nothing
	c.pending(name, 1)
}
