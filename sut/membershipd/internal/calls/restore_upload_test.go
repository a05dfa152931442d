package calls_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

const oneReplica = `,"num_replicas":1`

func syncsAsConfigured(m seam.Machine) bool {
	appender := seam.AppenderOf(m.Store())
	return appender.ReliesOnLog() == (m.Config().Replicas > 1) && appender.SyncsEachWrite() != appender.ReliesOnLog()
}

//workaround:test restore-commit
func TestSyncsAreSuspendedOnlyDuringARestore(t *testing.T) {
	// Each case sends the first half of a backup, and then lets end finish the restore with the second half.
	restoreUntil := func(more string, end func(c *cluster, name, subject string, rest []byte)) func(*cluster, string) {
		return func(c *cluster, name string) {
			subject, receiver, rest := c.restoreHalf(name, more)
			c.until("the syncs are suspended", receiver.Blocks().SyncsSuspended)
			end(c, name, subject, rest)
			c.until("the stream is gone, or syncs again", func() bool {
				return receiver.Closed() || syncsAsConfigured(receiver)
			})
		}
	}
	complete := func(c *cluster, name, subject string, rest []byte) {
		c.check(c.upload(subject, rest))
		c.check(c.upload(subject, nil))
		for _, srv := range c.servers { // no waiting, because a client can publish now
			if m, ok := seam.FindStream(srv, "BUS", name); ok && !syncsAsConfigured(m) {
				c.Errorf("%s does not sync the restored stream", srv.Name())
			}
		}
	}
	truncated := func(c *cluster, _, subject string, _ []byte) { c.refuses(c.upload(subject, nil), "restore failed") }
	abandoned := func(*cluster, string, string, []byte) {}
	clusterOf(t, 3, true, func(c *cluster) { c.syncAlways = true }).all(map[string]func(*cluster, string){
		"R1":           restoreUntil(oneReplica, complete),
		"R3":           restoreUntil("", complete),
		"R1-truncated": restoreUntil(oneReplica, truncated),
		"R3-truncated": restoreUntil("", truncated),
		"R1-abandoned": restoreUntil(oneReplica, abandoned),
	})
}

//workaround:test restore-commit
func TestAChunkMayTakeLongWhileTheStreamGrows(t *testing.T) {
	const name, slowMsgs, pause = "slow", 70, 100 * time.Millisecond // longer than the server's five seconds
	c := newCluster(t, true)
	subject, receiver, rest := c.restoreHalf(name, oneReplica)
	var stored atomic.Int64
	seam.AfterUpdates(receiver.Store(), func(_ int64, seq uint64, _ string) {
		if seq > compressibleMsgs/2 && stored.Add(1) <= slowMsgs {
			await.Sleep(t.Context(), pause)
		}
	})
	c.check(c.upload(subject, rest))
	c.check(c.upload(subject, nil))
	c.holds(name, compressibleMsgs, compressibleMsgs)
}

// compressibleMsgs is the number of messages in the backup of restoreHalf. They fill several blocks of its compression.
const compressibleMsgs = 600

// restoreHalf backs up and deletes a new stream with the consumer "c", and uploads the first half of the backup. It
// returns the subject of the upload, the replica that receives it, and the second half.
func (c *cluster) restoreHalf(name, more string) (subject string, receiver seam.Machine, rest []byte) {
	c.create(name, more)
	c.check(c.consumer(name, "c", ""))
	c.fill(compressibleMsgs, make([]byte, 10_000), func(int) string { return name + ".a" })
	backup := slices.Concat(c.saveAndDelete(name)...)
	subject = c.restore(name, more, [][]byte{backup[:len(backup)/2]})
	c.until("a node receives the backup", func() (found bool) {
		for _, srv := range c.servers {
			if _, receives := seam.FindUpload(srv, "BUS", name); receives {
				receiver, found = seam.FindStream(srv, "BUS", name)
			}
		}
		return found
	})
	return subject, receiver, backup[len(backup)/2:]
}

// fill publishes count messages, and waits until they are stored.
func (c *cluster) fill(count int, payload []byte, subject func(i int) string) {
	c.Helper()
	const window = 200
	run := time.Now().UnixNano()
	for first := 0; first < count; first += window {
		c.until("the stream takes messages", func() bool { // an election may drop some
			var acks []jetstream.PubAckFuture
			for i := first; i < min(first+window, count); i++ {
				ack, err := c.js.PublishAsync(subject(i), payload, jetstream.WithMsgID(fmt.Sprint(run, "-", i)))
				c.check(err)
				acks = append(acks, ack)
			}
			timeout := time.After(lostAfter)
			for _, ack := range acks {
				select {
				case <-ack.Ok():
				case err := <-ack.Err():
					c.Log(err)
					return false
				case <-timeout:
					return false
				}
			}
			return true
		})
	}
}
