//go:build long

package calls_test

import (
	"fmt"
	"sync/atomic"
	"testing"

	nodes "github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// clusterOnDisks starts a cluster with --sync always, whose nodes have disks that count syncs and can lose power.
func clusterOnDisks(t *testing.T, configure func(*cluster)) (c *cluster, disks []*powerDisk) {
	c = clusterOf(t, 3, true, configure, func(c *cluster) {
		c.syncAlways = true
		for _, o := range c.options {
			disk := c.mountDisk()
			o.StoreDir = disk.dir
			disks = append(disks, disk)
		}
	})
	return c, disks
}

func countSyncs(disks []*powerDisk) (syncs uint64) {
	for _, disk := range disks {
		syncs += disk.Usage().Syncs
	}
	return syncs
}

// The stream has a gap before each message, and several blocks. The syncs of the followers count too.
func TestARestoreSyncsRarelyAndSurvivesAPowerFailure(t *testing.T) {
	const name, msgs, consumers = "S", 4000, 5
	const limits = `,"max_msgs_per_subject":1,"max_bytes":9000000`
	// On POSIX, each directory needs its own sync. nats-server omits those for a new Raft log.
	for kind, test := range map[string]struct {
		more, key  string
		fileSystem nodes.FileSystem
	}{
		"R1":            {oneReplica, "", nodes.POSIX},
		"R1-compressed": {oneReplica + `,"compression":"s2"`, "", nodes.POSIX},
		"R1-encrypted":  {oneReplica, "key", nodes.POSIX},
		"R3":            {"", "", nodes.Journaled},
		"R3-both":       {`,"compression":"s2"`, "key", nodes.Journaled},
	} {
		t.Run(kind, func(t *testing.T) {
			c, disks := clusterOnDisks(t, func(c *cluster) {
				for _, o := range c.options {
					o.JetStreamKey = test.key
				}
			})
			c.create(name, limits+test.more)
			c.fill(2*msgs, make([]byte, 1500), func(i int) string { return fmt.Sprint(name, ".", i/2) })
			for i := range consumers {
				c.check(c.consumer(name, fmt.Sprint("c", i), `,"deliver_policy":"new"`))
			}
			chunks := c.saveAndDelete(name)
			for _, disk := range disks {
				disk.SetFileSystem(test.fileSystem)
			}

			before := countSyncs(disks)
			c.restore(name, limits+test.more, chunks)
			crashed := c.afterPowerFailure(disks)
			c.holds(name, msgs, 2*msgs)
			c.everywhere(name, "has the consumers", func(m seam.Machine) bool {
				return m.Store().State().Consumers == consumers
			})
			syncs := countSyncs(disks) - before
			t.Logf("%d syncs for %d messages", syncs, msgs)
			if syncs > msgs/2 {
				t.Error("the nodes sync too often")
			}

			c.restartOn(crashed)
			c.holds(name, msgs, 2*msgs)
			// The response promises the consumers' state on a majority. A slower follower may learn of the consumers from a
			// meta snapshot, which lacks that state; see awaitReplicas.
			c.until("a majority of the replicas has the consumers at the stream's end", func() bool {
				complete, replicas := 0, 1
				for _, srv := range c.servers {
					if m, ok := seam.FindStream(srv, "BUS", name); ok && consumersAt(m, 2*msgs) == consumers {
						complete, replicas = complete+1, m.Config().Replicas
					}
				}
				return complete > replicas/2
			})
		})
	}
}

// consumersAt counts the consumers of a replica that have delivered up to seq.
func consumersAt(replica seam.Machine, seq uint64) (n int) {
	for consumer := range replica.Store().Consumers() {
		if state, err := consumer.State(); err == nil && state.Delivered.Stream == seq {
			n++
		}
	}
	return n
}

// afterPowerFailure returns directories with what the disks would keep if the power failed now.
func (c *cluster) afterPowerFailure(disks []*powerDisk) (dirs []string) {
	for _, disk := range disks {
		dirs = append(dirs, disk.afterPowerFailure(c))
	}
	return dirs
}

// restartOn restarts the nodes with other data directories.
func (c *cluster) restartOn(dirs []string) {
	c.stop()
	c.Cleanup(c.stop) // before the directories are removed
	for i, o := range c.options {
		o.StoreDir = dirs[i]
	}
	c.start(true)
}

func TestARestoreFailsIfItsSyncFails(t *testing.T) {
	const name = "S"
	var stopped atomic.Bool
	c, disks := clusterOnDisks(t, func(c *cluster) { c.onFailure = func(error) { stopped.Store(true) } })
	subject, receiver, rest := c.restoreHalf(name, oneReplica)
	c.until("the syncs are suspended", receiver.Blocks().SyncsSuspended)
	for _, disk := range disks {
		fault := nodes.DiskFault{ID: "sync", Kind: nodes.DiskSyncError, Under: "jetstream/BUS/streams/" + name}
		c.check(disk.SetFault(fault, servertest.WaitTimeout))
	}
	c.check(c.upload(subject, rest))
	c.refuses(c.upload(subject, nil), "cannot sync the restored stream")
	if !stopped.Load() {
		t.Error("the node keeps running")
	}
	c.restartOn(c.afterPowerFailure(disks))
	for _, srv := range c.servers {
		if m, ok := seam.FindStream(srv, "BUS", name); ok && m.Store().State().LastSeq > 0 {
			t.Errorf("%s keeps a part of the stream", srv.Name())
		}
	}
}
