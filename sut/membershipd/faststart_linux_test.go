//go:build long

package membershipd

import (
	"encoding/json"
	"errors"
	"net/http"
	"runtime"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

const oldStream, oldMessages, oldSize = "OLD", 12, 10_000

// TestFastStartOpensNoOldBlock fails if a new nats-server finds another reason to open them all.
func TestFastStartOpensNoOldBlock(t *testing.T) {
	t.Parallel()
	for name, key := range map[string]string{"plain": "", "encrypted": "a key"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := withOldBlocks(t, func(c *Config) { c.ScrubRate, c.Encryption.Key = 0, key })
			c.stop(1)
			c.start(1)
			c.ready(1)
			srv := c.nodes[1].running.Load().server.NATS
			_ = srv.JetStreamSnapshotStream(streams.AccountControl, oldStream) // it syncs in any case
			if s := c.nodes[1].status().Store; s.Scrub.UnverifiedBytes < oldMessages*oldSize/2 {
				t.Errorf("the status says %+v", s)
			}
		})
	}
}

func TestScrubHealsAnEncryptedStore(t *testing.T) {
	t.Parallel()
	c := withOldBlocks(t, func(c *Config) {
		c.ScrubInterval, c.Encryption.Key, c.EndOnDamage = time.Second, "a key", true
	})
	c.stop(1) // syncs all blocks; a server that waits to sync a damaged one ends only with its process
	c.start(1)
	c.ready(1)
	filled := time.Now()
	untilTrue(t, "a pass finds nothing", func() bool { return c.nodes[1].status().Store.Scrub.LastPass.After(filled) })
	c.rotten.Store(true)
	flipInFirstBlock(t, c.confs[1].DataDir, streams.AccountControl, oldStream)
	untilTrue(t, "n2 stops", c.left[1].Load)
	c.stop(1)
	c.start(1)
	c.ready(0, 1, 2)
	if s := c.nodes[1].status().Store; len(s.Repaired) != 1 || len(s.Lost) > 0 || c.holds(1, oldStream) != oldMessages {
		t.Errorf("n2 has %d messages, and its status says %+v", c.holds(1, oldStream), s)
	}
}

func TestRunGoesOnAfterARepair(t *testing.T) {
	t.Parallel()
	c := withOldBlocks(t, func(c *Config) { c.ScrubInterval = time.Second })
	c.stop(1) // syncs all blocks
	c.start(1)
	c.ready(1)
	filled := time.Now()
	untilTrue(t, "a pass finds nothing", func() bool { return c.nodes[1].status().Store.Scrub.LastPass.After(filled) })
	c.nodes[1].build.workarounds.Count(workaround.LogDeleted)
	flipInFirstBlock(t, c.confs[1].DataDir, streams.AccountControl, oldStream)
	var s health.Status
	untilTrue(t, "n2 is repaired and ready", func() bool {
		resp, err := http.Get("http://" + c.confs[1].HTTPListen + "/statusz")
		if err != nil {
			return false
		}
		defer func() { _ = resp.Body.Close() }()
		return json.NewDecoder(resp.Body).Decode(&s) == nil && s.Ready && len(s.Store.Repaired) == 1
	})
	if w := s.Server.Workarounds[workaround.LogDeleted]; w.Actions != 1 {
		t.Errorf("the restart has reset a counter: %+v", w)
	}
	c.stop(1) // fails if Run has returned an error
	c.start(1)
	c.ready(1)
	if s := c.nodes[1].status().Store; len(s.Lost) > 0 || c.holds(1, oldStream) != oldMessages {
		t.Errorf("n2 has %d messages, and its status says %+v", c.holds(1, oldStream), s)
	}
}

func TestServerThatMetDamageKeepsTheDataDirectory(t *testing.T) {
	t.Parallel()
	c := withOldBlocks(t, func(c *Config) { c.ScrubRate = 0 })
	c.stop(1)
	d, err := newTestNode(c.confs[1])
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- d.Run(t.Context()) }()
	untilTrue(t, "n2 is ready", func() bool { return d.evaluator.View().Ready })
	d.sup.Fail(repair.ErrDamaged) // as the guard does; a server that is really frozen would outlive the test
	if err := <-ended; !errors.Is(err, repair.ErrDamaged) {
		t.Fatalf("Run returns %v", err)
	}
	runtime.GC() // closes files that nothing refers to
	if _, err := lockDataDir(c.confs[1].DataDir); err == nil {
		t.Error("a second daemon may use the store")
	}
}

// withOldBlocks starts a cluster whose n2 has several blocks that are older than the duplicate window.
func withOldBlocks(t *testing.T, configure func(*Config)) *inProcess {
	t.Helper()
	const window = 100 * time.Millisecond
	c := newInProcess(t, configure)
	// Turn the comparison's content scan off, but not the scrub, which has its own copy of the rate. The scan could make
	// the server read a block just after a test has damaged it. That server would stay frozen until its process ends.
	c.prepare = func(d *testNode) { d.store.cfg.ScrubRate = 0 }
	c.startAll()
	js := NewPatientJetStream(t, c.nodes[0].running.Load().Control)
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: oldStream, Replicas: 3, Duplicates: window,
		MaxBytes: 127_000}) // blocks of three messages
	for i := 0; i < oldMessages && err == nil; i++ {
		_, err = js.Publish(t.Context(), oldStream, make([]byte, oldSize))
	}
	if err != nil {
		t.Fatal(err)
	}
	untilTrue(t, "n2 has all messages", func() bool { return c.holds(1, oldStream) == oldMessages })
	stored := time.Now()
	untilTrue(t, "they are too old to have duplicates", func() bool { return time.Since(stored) > window })
	return c
}
