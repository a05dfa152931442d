package calls_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// TestARestartKeepsTheLogsOfConsumers restarts all nodes while the settings of streams exclude their consumers.
func TestARestartKeepsTheLogsOfConsumers(t *testing.T) {
	const three, refused = `,"num_replicas":3`, "refused"
	c := newCluster(t, true)
	for name, more := range map[string]string{"file": three, "memory": three + `,"mem_storage":true`,
		refused: `,"max_ack_pending":9`} {
		c.deliver(name, "", more, "a")
		c.pending(name, 1)
	}
	c.beginScaleDown("file")
	c.beginScaleDown("memory")
	c.limitAckPending(refused, 1)
	var marks []string
	for _, a := range c.assigner(c.servers[0]).Assets() {
		marks = append(marks, filepath.Join(c.servers[0].StoreDir(), "SYS/_js_", a.Group, "mark"))
	}
	c.stop()
	for _, mark := range marks {
		c.check(os.WriteFile(mark, nil, 0o600))
	}
	c.restartWithoutMetaLeader(func() {
		for _, mark := range marks {
			if _, err := os.Stat(mark); err != nil {
				c.Errorf("a Raft log was deleted: %v", err)
			}
		}
		js := c.assigner(c.servers[0])
		for _, a := range js.Assets() {
			if exists := js.Replica(a).Exists; a.Consumer != nil && exists == (a.Stream == refused) {
				c.Errorf("the consumer of %s exists: %v", a.Stream, exists)
			}
		}
	})
	c.limitAckPending(refused, 0)
	c.pending(refused, 1)
	c.pending("file", 1)
	c.next("memory")
	c.healthy()
}

// beginScaleDown leaves a stream without the leader that would take the next step.
func (c *cluster) beginScaleDown(name string) {
	c.dismissLeader(name)
	edit := []byte(settings(name, `,"num_replicas":1`))
	c.check(c.js.Conn().PublishRequest("$JS.API.STREAM.UPDATE."+name, "nobody", edit))
	c.until("all replicas have the edit", func() bool {
		return !slices.ContainsFunc(c.servers, func(srv *server.Server) bool {
			m, _ := seam.FindStream(srv, "BUS", name)
			return m.Config().Replicas != 1
		})
	})
}

// limitAckPending assigns a stream with that limit, which an edit would refuse, and its consumers again.
func (c *cluster) limitAckPending(name string, limit int) {
	config := assignedConfig(c.servers[0], name)
	config.ConsumerLimits.MaxAckPending = limit
	c.until("the meta leader assigns the limit", func() (proposed bool) {
		for _, srv := range c.servers {
			js := c.assigner(srv)
			meta := js.Meta().Node
			js.WithAssignment("BUS", name, func(a seam.Assignment) {
				proposed = proposed || a.Propose(meta, &config) == nil && a.ProposeConsumers(meta, "") == nil
			})
		}
		return proposed
	})
	c.everywhere(name, "has the limit", func(m seam.Machine) bool {
		return m.Config().ConsumerLimits.MaxAckPending == limit
	})
}

// restartWithoutMetaLeader calls f once the first server has applied the assignments that it had.
func (c *cluster) restartWithoutMetaLeader(f func()) {
	c.onStart = func(srv *server.Server) {
		seam.MetaNode(srv).SetObserver(true)
		if len(c.servers) < len(c.options) {
			return
		}
		c.until("the assignments are applied", func() bool { return c.assigner(c.servers[0]).Meta().Running })
		f()
		for _, srv := range c.servers {
			seam.MetaNode(srv).SetObserver(false)
		}
	}
	c.start(true)
}
