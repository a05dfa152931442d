//go:build long

package calls_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

//workaround:test restore-commit
func TestARestoreKeepsItsConsumersDuringTheSearchForOrphans(t *testing.T) {
	const searchDuration = time.Second // generous; a longer search could only hide the bug
	spanTheSearch := func(more string) func(*cluster, string) {
		return func(c *cluster, name string) {
			subject, receiver, rest := c.restoreHalf(name, more)
			for searched := false; !searched; rest = rest[1:] { // single bytes keep the upload alive
				searched = c.orphanSearches.Load() == int64(len(c.servers))
				await.Sleep(c.Context(), searchDuration)
				c.check(c.upload(subject, rest[:1]))
			}
			c.check(c.upload(subject, rest))
			c.check(c.upload(subject, nil))
			if receiver.Store().State().Consumers != 1 {
				c.Fatal("the restore has succeeded without its consumer")
			}
			c.everywhere(name, "has the consumer", func(m seam.Machine) bool { return m.Store().State().Consumers == 1 })
		}
	}
	c := newCluster(t, true)
	c.all(map[string]func(*cluster, string){"R1": spanTheSearch(oneReplica), "R3": spanTheSearch("")})
	c.healthy()
}

//workaround:test restore-commit
func TestARestoreFailsIfASnapshotOfTheMetaGroupDeletesItsConsumers(t *testing.T) {
	const name = "S"
	c := newCluster(t, true)
	subject, receiver, rest := c.restoreHalf(name, oneReplica)
	c.until("the upload has created the consumer", func() bool { return receiver.Store().State().Consumers == 1 })
	c.until("the server deletes the consumer", func() bool {
		for _, srv := range c.servers {
			sendMetaSnapshot(srv)
		}
		return receiver.Store().State().Consumers == 0
	})
	c.check(c.upload(subject, rest))
	c.refuses(c.upload(subject, nil), "restore again")
}

// sendMetaSnapshot makes all nodes apply a snapshot, as a node does that has fallen behind. It has no effect unless srv
// is the meta leader.
func sendMetaSnapshot(srv *server.Server) {
	meta := seam.MetaNode(srv)
	if !meta.Leader() {
		return
	}
	_ = srv.JetStreamSnapshotMeta() // fails if the last snapshot is up to date
	if _, snapshot, err := meta.LoadLastSnapshot(); err == nil {
		_ = meta.SendSnapshot(meta.Term(), snapshot) // the caller retries
	}
}
