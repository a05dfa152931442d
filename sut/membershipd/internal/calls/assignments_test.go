package calls_test

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// TestIdleReplicasStart lets an assignment fail twice, and mends it before any Guard runs.
//
//workaround:test unstarted-log
func TestIdleReplicasStart(t *testing.T) {
	c := newCluster(t, false)
	names := []string{"idle", "kept", "stopped"}
	for _, name := range names {
		c.deliver(name, schedules, "", "a")
		c.holds(name, 1, 1)
		c.pending(name, 1)
	}
	good := assignedConfig(c.servers[0], "idle")
	c.sealInVain("idle", schedules)
	c.sealInVain("kept", schedules)
	c.stop()
	c.syncAlways = true // then the server cuts a store back to what its Raft log has
	c.start(false)
	for i, srv := range c.servers {
		c.failAgain(srv, "idle")
		c.overhear[i]()
		if _, err := os.Stat(filepath.Join(srv.StoreDir(), "SYS/_js_", c.failAgain(srv, "kept"))); err != nil {
			c.Errorf("a failed start has deleted the Raft log: %v", err)
		}
	}
	c.until("the meta leader assigns good settings", func() bool {
		return slices.ContainsFunc(c.servers, func(srv *server.Server) bool {
			js := c.assigner(srv)
			meta := js.Meta().Node
			js.WithAssignment("BUS", "idle", func(a seam.Assignment) { _ = a.Propose(meta, &good) }) // only the leader can
			_, exists := seam.FindStream(srv, "BUS", "idle")
			return exists
		})
	})
	c.everywhere("idle", "has entries to apply", func(m seam.Machine) bool {
		_, commit, _ := m.Group().Progress()
		return commit > 0
	})
	js := c.assigner(c.servers[0])
	for _, a := range js.Assets() {
		if a.Stream == "stopped" {
			c.until("the replica runs", func() bool { return js.Replica(a).Running })
			js.Replica(a).Node.Stop()
		}
	}
	for _, guard := range c.guard {
		guard()
	}
	c.healthy()
	for _, name := range names {
		c.publish(name, "b")
		c.holds(name, 2, 2)
		c.next(name)
		c.pending(name, 1, 2)
	}
}

func (c *cluster) assigner(srv *server.Server) *seam.Assigner {
	return seam.AssignerOf(srv)
}

// sealInVain gives all nodes an assignment that no replica accepts.
func (c *cluster) sealInVain(name, more string) {
	c.refuses(c.edit(name, more+sealed), "discard new")
	for _, srv := range c.servers {
		c.until("the seal is assigned", func() bool {
			config := assignedConfig(srv, name)
			return config.Sealed
		})
	}
}

// failAgain applies a failed assignment again, as a snapshot of the meta group does.
func (c *cluster) failAgain(srv *server.Server, name string) (group string) {
	js := c.assigner(srv)
	var failed seam.Assignment
	c.until("the stream has failed", func() bool {
		meta := js.Meta()
		js.WithAssignment("BUS", name, func(a seam.Assignment) { failed = a })
		_, exists := seam.FindStream(srv, "BUS", name)
		return meta.Running && meta.Node.Current() && meta.Processed >= meta.Commit && failed.Err != nil && !exists
	})
	processStreamAssignment(reflect.ValueOf(js).Elem().FieldByName("js").UnsafePointer(),
		reflect.ValueOf(failed).FieldByName("sa").UnsafePointer())
	return failed.Group
}

//go:linkname processStreamAssignment github.com/nats-io/nats-server/v2/server.(*jetStream).processStreamAssignment
func processStreamAssignment(js, sa unsafe.Pointer)

// assignedConfig returns a stream's settings in the meta group, or those that its leader has just proposed.
func assignedConfig(srv *server.Server, stream string) (config server.StreamConfig) {
	if js := seam.AssignerOf(srv); js != nil {
		js.WithAssignment("BUS", stream, func(a seam.Assignment) { config = *a.Config })
	}
	return config
}
