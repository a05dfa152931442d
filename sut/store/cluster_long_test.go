//go:build long

package store_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/store"
)

// agree waits until all servers say the same of their own copy.
func agree(t *testing.T, all []*server, stream string, msgs uint64) streamState {
	t.Helper()
	var st streamState
	all[0].wait("agreement", func() error {
		for i, s := range all {
			x, err := s.jsz(stream)
			if err != nil {
				return err
			}
			if i == 0 {
				st = x
			}
			if x != st || x.Msgs != msgs {
				return fmt.Errorf("n%d has %+v, n1 %+v, want %d messages", i+1, x, st, msgs)
			}
		}
		return nil
	})
	return st
}

// TestReplicasAgree fills an R3 stream and an R3 bucket in a cluster, has one node wiped and caught
// up, and reads what each of the three has: the digests, which cover the timestamps, are the same
// although the block files are not.
func TestReplicasAgree(t *testing.T) {
	t.Parallel()
	all := cluster(t)
	s := all[0]
	s.ask("stream", func(ctx context.Context) error {
		_, err := s.js.CreateStream(ctx, jetstream.StreamConfig{Name: "R", Subjects: []string{"r.>"}, Replicas: 3,
			MaxBytes: smallBlocks})
		return err
	})
	s.ask("leader", func(ctx context.Context) error { // the first publish must not meet an election
		st, err := s.js.Stream(ctx, "R")
		if err != nil {
			return err
		}
		if c := st.CachedInfo().Cluster; c == nil || c.Leader == "" || len(c.Replicas) != 2 {
			return errors.New("no leader")
		}
		return nil
	})
	s.publish(600, func(i int) string { return fmt.Sprintf("r.%d", i%5) }, 40)
	kvFill(t, s, jetstream.KeyValueConfig{Bucket: "B", History: 5, Replicas: 3})
	st, err := s.js.Stream(bg(t), "R")
	must(t, err)
	for seq := uint64(5); seq < 600; seq += 50 {
		must(t, st.DeleteMsg(bg(t), seq))
	}
	kvState := all[1].leaderState(t, "KV_B")
	want := agree(t, all, "R", 588)
	agree(t, all, "KV_B", kvState.State.Msgs)

	victim := all[2]
	victim.stop(syscall.SIGKILL)
	must(t, os.RemoveAll(victim.dir))
	s.ask("a leader that lives", func(ctx context.Context) error { // the victim may have been it
		info, err := st.Info(ctx)
		if err == nil && (info.Cluster.Leader == "" || info.Cluster.Leader == "n3") {
			err = fmt.Errorf("the leader is %q", info.Cluster.Leader)
		}
		return err
	})
	s.publish(10, func(int) string { return "r.new" }, 40)
	victim.launch()
	victim.connect()
	victim.healthy()
	want.Msgs += 10
	agree(t, all, "R", want.Msgs)
	kv := agree(t, all, "KV_B", kvState.State.Msgs)

	at := time.Now()
	var states [2]streamState
	var digests [2]string
	for i, n := range all {
		n.stop(syscall.SIGTERM)
		streams, err := store.Streams(n.dir)
		must(t, err)
		if len(streams) != 2 {
			t.Fatalf("n%d: got %+v", i+1, streams)
		}
		for j, s := range streams { // KV_B, R
			r, err := s.ReadAt(context.Background(), at)
			must(t, err)
			got := streamState{Msgs: r.Msgs, Bytes: r.Bytes, First: r.First, Last: r.Last, NumDeleted: r.Deleted}
			if i == 0 {
				digests[j], states[j] = r.Digest, got
			}
			if r.Corrupt() > 0 || s.Config.Replicas != 3 || got != states[j] || r.Digest != digests[j] {
				t.Errorf("got %+v, n1 has %+v %s", r, states[j], digests[j])
			}
		}
		groups, err := store.RaftGroups(n.dir)
		must(t, err)
		if len(groups) != 3 {
			t.Errorf("n%d: %d raft groups, want those of two streams and the meta group", i+1, len(groups))
		}
		for _, g := range groups {
			if c, err := g.Read(context.Background()); err != nil || c.Corrupt() > 0 {
				t.Errorf("raft group %s: %v %+v", g.Target(), err, c.Damaged)
			}
		}
	}
	if states[0] != kv || states[1].Msgs != want.Msgs || digests[0] == digests[1] {
		t.Errorf("copies %+v, servers %+v %+v", states, kv, want)
	}
	checkPeersAndLosses(t, []string{all[0].dir, all[1].dir, all[2].dir})
}

func checkPeersAndLosses(t *testing.T, dirs []string) {
	t.Helper()
	peers, _, err := store.Peers(dirs[0])
	must(t, err)
	slices.Sort(peers)
	want := []string{store.PeerID("n1"), store.PeerID("n2"), store.PeerID("n3")}
	if slices.Sort(want); !slices.Equal(peers, want) {
		t.Errorf("the members are %q, want %q", peers, want)
	}
	none, err := store.LostSince(bg(t), dirs[:1], dirs)
	if err != nil || none != (store.Lost{Compared: 2}) {
		t.Errorf("a cluster lacks what it has: %+v (%v)", none, err)
	}
	before := cloned(t, dirs[0])
	must(t, os.RemoveAll(streamDir(dirs[1], "R")))
	one, err := store.LostSince(bg(t), []string{before}, dirs)
	if err != nil || one.Replicas != 1 || one.Streams+one.Messages != 0 {
		t.Errorf("without one replica: %+v (%v)", one, err)
	}
}

func (s *server) leaderState(t *testing.T, stream string) *jetstream.StreamInfo {
	t.Helper()
	st, err := s.js.Stream(bg(t), stream)
	must(t, err)
	return st.CachedInfo()
}
