//go:build long

package membershipd_test

import (
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/store"
)

// After a crash the server cuts each stream back to its Raft snapshot, and replays the rest.
func TestCompressedStreamsSurviveACrashOfAllNodes(t *testing.T) {
	t.Parallel()
	const size, before = 5_000, 2                 // six messages fit into a block
	since := map[string]int{"NEAR": 2, "FAR": 12} // the snapshot is in the last block, or in a compressed one
	c := newTestCluster(t)
	life := func(messages func(stream string) int, end syscall.Signal) {
		c.startAll(t)
		c.converge(t, 3, 0, 1, 2)
		js := c.jetstream(t, 0)
		for name := range since {
			_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Replicas: 3, MaxBytes: 127_000,
				Compression: jetstream.S2Compression})
			for i := 0; i < messages(name) && err == nil; i++ {
				_, err = js.Publish(t.Context(), name, make([]byte, size))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range c.nodes {
			n.signal(end)
		}
		for _, n := range c.nodes {
			<-n.done
		}
	}
	life(func(string) int { return before }, syscall.SIGTERM)
	life(func(stream string) int { return since[stream] }, syscall.SIGKILL)
	life(func(string) int { return 1 }, syscall.SIGTERM)
	for name, more := range since {
		for _, node := range c.configs {
			s, _ := store.Find(node.DataDir, "BUS/"+name, false)
			found, err := s.Audit(t.Context())
			if err != nil || len(found.Damaged) > 0 || found.First != 1 || int(found.Last) < before+more {
				t.Errorf("%s on %s: %+v, %v", name, node.Name, found, err)
			}
		}
	}
}
