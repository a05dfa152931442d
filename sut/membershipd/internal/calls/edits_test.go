package calls_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/edits"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// orderEdits gives all servers the barrier of package edits. The map takes a checkpoint function for each stream,
// and gets the replicas that miss an edit.
func (c *cluster) orderEdits(set *workaround.Set) *sync.Map {
	var checkpoints sync.Map
	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(workaround.NewContext(c.Context(), set))
	for _, srv := range c.servers {
		cfg := edits.Config{Server: srv, SysConn: c.connect(srv, "SYS"), Log: slog.New(slog.DiscardHandler),
			Peers:              func() map[string]bool { return map[string]bool{"n0": true, "n1": true, "n2": true} },
			OnMissedCheckpoint: func(_ string, m seam.Machine) { checkpoints.Store(m, true) },
			Checkpoint: func(m seam.Machine) error {
				if f, ok := checkpoints.Load(m.Config().Name); ok {
					return f.(func(seam.Machine) error)(m)
				}
				return nil
			}}
		running.Go(func() {
			if err := edits.Run(ctx, cfg); err != nil {
				c.Error(err)
			}
		})
		for _, other := range c.servers {
			c.until("the barrier runs", func() bool {
				return other.SystemAccount().SubscriptionInterest("unibus.internal.edit." + srv.Name())
			})
		}
	}
	c.Cleanup(func() {
		cancel()
		running.Wait()
	})
	return &checkpoints
}

func (c *cluster) postponed(err error) {
	c.Helper()
	if !server.IsNatsErr(err, server.JSClusterNotAvailErr) || !strings.Contains(err.Error(), "nothing has changed") {
		c.Fatalf("got %v, want a refusal", err)
	}
}

//workaround:test edit-barrier backlog
func TestAnEditNeedsItsBarrier(t *testing.T) {
	const limited = `,"max_msgs":1`
	c := newCluster(t, true)
	checkpoints := c.orderEdits(nil)
	broken := func(seam.Machine) error { return errors.New("the disk fails") }
	hangsIf := func(leads bool) func(seam.Machine) error {
		return func(m seam.Machine) error {
			if m.Node().Leader() == leads {
				<-t.Context().Done()
			}
			return nil
		}
	}
	refused := func(checkpoint func(seam.Machine) error) func(*cluster, string) {
		return func(c *cluster, name string) {
			c.create(name, "")
			c.publish(name, "aa")
			checkpoints.Store(name, checkpoint)
			c.postponed(c.edit(name, limited))
			c.check(c.edit(name, `,"description":"needs no barrier"`))
			c.publish(name, "a")
			c.holds(name, 3, 3)
			checkpoints.Delete(name)
			c.insist("the edit is made", func(c *cluster) error { return c.edit(name, limited) })
			c.holds(name, 1, 3)
		}
	}
	c.all(map[string]func(*cluster, string){
		"backlog":    editBehindBacklog,
		"broken":     refused(broken),
		"hungLeader": refused(hangsIf(true)),
		"hungFollowers": func(c *cluster, name string) {
			c.create(name, "")
			checkpoints.Store(name, hangsIf(false))
			c.insist("the edit is made", func(c *cluster) error { return c.edit(name, limited) })
			c.everywhere(name, "knows whether it has missed the edit", func(m seam.Machine) bool {
				_, missed := checkpoints.Load(m)
				return missed || m.Node().Leader()
			})
		},
		"leaderless": func(c *cluster, name string) {
			c.create(name, "")
			c.everywhere(name, "has stopped its log", func(m seam.Machine) bool {
				m.Node().SetObserver(true)
				_ = m.Node().StepDown() // fails unless it leads
				return m.Node().PauseApply() == nil
			})
			c.postponed(c.edit(name, limited))
		},
		"unchanged": func(c *cluster, name string) {
			const markers = interestR3 + `,"subject_delete_marker_ttl":1000000000` // it implies other settings
			c.create(name, markers)
			c.insist("it has a consumer", func(c *cluster) error { return c.consumer(name, "c", "") })
			checkpoints.Store(name, broken)
			c.check(c.edit(name, markers))
			c.check(c.consumer(name, "c", ""))
			c.postponed(c.consumer(name, "c", `,"filter_subject":"other"`))
		},
		"consumer": func(c *cluster, name string) {
			c.create(name, interestR3)
			c.insist("it has a consumer", func(c *cluster) error { return c.consumer(name, "early", "") })
			checkpoints.Store(name, broken)
			c.postponed(c.consumer(name, "c", ""))
			c.check(c.api("CONSUMER.DELETE."+name+".early", ""))
		},
	})
}

// editBehindBacklog lifts a limit while the leader has yet to apply writes that its followers have evicted.
func editBehindBacklog(c *cluster, name string) {
	c.create(name, `,"max_msgs":1`)
	c.publish(name, "a")
	var leader seam.Machine
	c.everywhere(name, "has the message", func(m seam.Machine) bool {
		if m.Node().Leader() {
			leader = m
		}
		return m.Store().State().LastSeq == 1 && leader != seam.Machine{}
	})
	applying := leader.IsolationLock()
	applying.Lock()
	resume := sync.OnceFunc(applying.Unlock)
	defer resume()
	c.check(c.js.Conn().Publish(name+".b", nil))
	c.everywhere(name, "but the leader has the second message", func(m seam.Machine) bool {
		return m == leader || m.Store().State().LastSeq == 2
	})
	_ = c.edit(name, "") // the barrier refuses it
	resume()
	c.insist("the edit is made", func(c *cluster) error { return c.edit(name, "") })
	c.everywhere(name, "has the second message", func(m seam.Machine) bool { return m.Store().State().LastSeq == 2 })
	if msgs := leader.Store().State().Msgs; msgs != 1 {
		c.Errorf("the leader has %d messages, and its followers one", msgs)
	}
}

func TestANodeWithoutTheBarrierAnswersItsPeers(t *testing.T) {
	c := newCluster(t, true)
	set, err := workaround.New([]string{workaround.ConfigUpdateBarrier.String()})
	c.check(err)
	c.create("S", "")
	c.orderEdits(set).Store("S", func(seam.Machine) error { return errors.New("the disk fails") })
	c.check(c.edit("S", `,"max_msgs":1`))
	answer, err := c.connect(c.servers[0], "SYS").Request("unibus.internal.edit.n1",
		[]byte(`{"account":"BUS","stream":"S","step":"checkpoint"}`), servertest.WaitTimeout)
	c.check(err)
	if !strings.Contains(string(answer.Data), `"failed":true`) {
		t.Errorf("it has tried no checkpoint: %s", answer.Data)
	}
}
