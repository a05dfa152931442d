package membershipd_test

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// testRecovery loses two of three hosts for good. The third one goes on, and the cluster grows back.
func (c *testCluster) testRecovery(t *testing.T) {
	t.Run("two of three hosts are lost", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*servertest.WaitTimeout)
		defer cancel()
		js := c.jetstream(t, 0)
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"},
			Replicas: 3}); err != nil {
			t.Fatal(err)
		}
		publish(ctx, t, js, 20)
		ackFirst(ctx, t, js, 7)
		// A server without the guards expires this message when it opens the store.
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "NEVER", Replicas: 3, AllowMsgTTL: true,
			MaxAge: 100 * time.Millisecond}); err != nil {
			t.Fatal(err)
		}
		if _, err := js.PublishMsg(ctx, &nats.Msg{Subject: "NEVER",
			Header: nats.Header{"Nats-TTL": {"never"}}}); err != nil {
			t.Fatal(err)
		}
		lost := c.streamsElsewhere(ctx, t, js)

		survivor := c.configs[0]
		survivor.Log = slog.New(slog.NewTextHandler(t.Output(), nil))
		if _, err := membershipd.Recover(ctx, survivor); err == nil || !strings.Contains(err.Error(), "answers") {
			t.Fatalf("recover while the others run: %v", err)
		}
		c.nodes[0].stop(t) // leaves snapshots in the Raft logs
		c.start(t, 0)
		c.converge(t, 3, 0, 1, 2)
		for i := range c.configs {
			c.nodes[i].killAndWait()
		}
		for _, m := range c.configs[1:] {
			if err := os.RemoveAll(m.DataDir); err != nil {
				t.Fatal(err)
			}
		}
		// One replica is older than its snapshot, as if the node was copying it from another one.
		older := filepath.Join(survivor.DataDir, "jetstream/CONTROL/streams/KV_UNIBUS_nodes/msgs")
		if err := os.RemoveAll(older); err != nil {
			t.Fatal(err)
		}
		link := filepath.Join(t.TempDir(), "link")
		if err := os.Symlink(survivor.DataDir, link); err != nil {
			t.Fatal(err)
		}
		survivor.DataDir = link + "/"
		r, err := membershipd.Recover(ctx, survivor)
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range r.Streams {
			if s.Lost != slices.Contains(lost, s.Name) || s.Name == "ORDERS" && s.Messages != 20 ||
				s.Name == "NEVER" && s.Messages == 0 {
				t.Errorf("%v are lost, and %+v is reported", lost, s)
			}
		}
		if err := r.Use(); err != nil {
			t.Fatal(err)
		}
		if entries, err := os.ReadDir(filepath.Join(r.Kept, "jetstream")); err != nil || len(entries) == 0 {
			t.Errorf("the store of before: %v, %v", entries, err)
		}

		c.start(t, 0)
		c.converge(t, 1, 0)
		js = c.jetstream(t, 0)
		publish(ctx, t, js, 1)
		if got := messages(ctx, t, js, 21); len(got) != 21 {
			t.Errorf("the survivor serves %d messages", len(got))
		}
		c.wantSetting(t, c.dial(t, c.admin, 0), "a", "two")

		c.start(t, 1)
		c.start(t, 2)
		c.converge(t, 3, 0, 1, 2)
		c.untilReplicated(ctx, t, js, "ORDERS", "n1", "n2", "n3")
	})
}

// streamsElsewhere creates streams with one replica until n1 has one of them and others have some.
// It returns those of the others.
func (c *testCluster) streamsElsewhere(ctx context.Context, t *testing.T, js membershipd.PatientJetStream) []string {
	t.Helper()
	var elsewhere []string
	for i, here := 0, false; !here || len(elsewhere) == 0; i++ {
		s, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: fmt.Sprint("ONE_", i), Replicas: 1,
			Subjects: []string{fmt.Sprint("one.", i)}})
		if err != nil {
			t.Fatal(err)
		}
		if s.CachedInfo().Cluster.Leader == "n1" {
			here = true
		} else {
			elsewhere = append(elsewhere, s.CachedInfo().Config.Name)
		}
	}
	return elsewhere
}

func (c *testCluster) jetstream(t *testing.T, node int) membershipd.PatientJetStream {
	t.Helper()
	return membershipd.NewPatientJetStream(t, c.dial(t, c.admin, node).Conn())
}

// untilReplicated waits until exactly these nodes have current replicas of a stream.
func (c *testCluster) untilReplicated(ctx context.Context, t *testing.T, js membershipd.PatientJetStream, stream string,
	nodes ...string) {
	t.Helper()
	var have []string
	if !servertest.Eventually(func() bool {
		s, err := js.Stream(ctx, stream)
		if err != nil {
			return false
		}
		have = []string{s.CachedInfo().Cluster.Leader}
		for _, p := range s.CachedInfo().Cluster.Replicas {
			if p.Current {
				have = append(have, p.Name)
			}
		}
		slices.Sort(have)
		return slices.Equal(have, nodes)
	}) {
		t.Errorf("%s has current replicas on %v, want %v", stream, have, nodes)
	}
}
