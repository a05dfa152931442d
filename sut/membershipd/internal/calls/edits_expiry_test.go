package calls_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

func TestReplicasExpireAlikeBeforeMaxAgeIsRaised(t *testing.T) {
	maxAge := func(d time.Duration) string { return fmt.Sprintf(`,"allow_msg_ttl":true,"max_age":%d`, d) }
	c := newCluster(t, true)
	checkpoints := c.orderEdits(nil)
	// Only one replica has expired the messages when the edit arrives.
	lateReplicas := func(raised time.Duration) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.create(name, maxAge(time.Second))
			for _, srv := range c.servers[1:] {
				late, _ := seam.FindStream(srv, "BUS", name)
				late.Expiry().Suspend()
			}
			c.until("a message that never expires is stored", func() bool {
				msg := &nats.Msg{Subject: name + ".n", Header: nats.Header{jetstream.MsgTTLHeader: {"never"}}}
				_, err := c.js.PublishMsg(c.Context(), msg, jetstream.WithMsgID("n"))
				return err == nil
			})
			c.publish(name, "ab")
			punctual, _ := seam.FindStream(c.servers[0], "BUS", name)
			c.until("the messages expire on one replica", func() bool {
				state := punctual.Store().State()
				return state.LastSeq == 3 && state.Msgs == 1
			})
			c.insist("the edit is made", func(c *cluster) error { return c.edit(name, maxAge(raised)) })
			c.everywhere(name, "has expired the messages, or knows that it has missed the edit", func(m seam.Machine) bool {
				_, missed := checkpoints.Load(m)
				state := m.Store().State()
				return state.FirstSeq == 1 && (state.Msgs == 1 || missed)
			})
		}
	}
	c.all(map[string]func(*cluster, string){
		"raised":  lateReplicas(time.Hour),
		"removed": lateReplicas(0),
		"young": func(c *cluster, name string) {
			c.create(name, maxAge(time.Hour))
			c.publish(name, "ab")
			var suspended atomic.Bool
			checkpoints.Store(name, func(m seam.Machine) error {
				suspended.CompareAndSwap(false, m.Expiry().Held())
				return nil
			})
			c.insist("the edit is made", func(c *cluster) error { return c.edit(name, maxAge(2*time.Hour)) })
			if !suspended.Load() {
				c.Error("messages could expire during the edit")
			}
			c.everywhere(name, "expires messages again", func(m seam.Machine) bool { return !m.Expiry().Held() })
			c.holds(name, 2, 2)
		},
	})
}
