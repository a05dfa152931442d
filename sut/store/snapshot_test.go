//go:build long

package store_test

import (
	"context"
	"fmt"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/store"
)

// TestUseSentSnapshot kills all nodes just after a stream got more replicas under load.
func TestUseSentSnapshot(t *testing.T) {
	t.Parallel()
	all := cluster(t)
	s := all[0]
	cfg := jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}
	s.ask("stream", func(ctx context.Context) error {
		_, err := s.js.CreateStream(ctx, cfg)
		return err
	})
	load, stop := context.WithCancel(bg(t))
	defer stop()
	acked := make(chan uint64)
	go func() {
		var last uint64
		for load.Err() == nil {
			if ack, err := s.js.Publish(context.WithoutCancel(load), "s", nil); err == nil {
				last = ack.Sequence
			}
		}
		acked <- last
	}()
	cfg.Replicas = 3
	var st jetstream.Stream
	s.ask("placement", func(ctx context.Context) (err error) {
		st, err = s.js.UpdateStream(ctx, cfg)
		return err
	})
	s.ask("replicas", func(ctx context.Context) error {
		info, err := st.Info(ctx)
		if err != nil {
			return err
		}
		if rs := info.Cluster.Replicas; len(rs) != 2 || !rs[0].Current || !rs[1].Current {
			return fmt.Errorf("the replicas are %+v", rs)
		}
		return nil
	})
	stop()
	want := <-acked
	for _, n := range all {
		n.stop(syscall.SIGKILL)
	}
	for _, n := range all {
		logs, err := store.RaftGroups(n.dir)
		must(t, err)
		for _, l := range logs {
			used, err := l.UseSentSnapshot(bg(t))
			must(t, err)
			if isStream := l.Owner() != ""; used != isStream {
				t.Errorf("the log of %q has a newer snapshot: %v", l.Owner(), used)
			}
			if again, err := l.UseSentSnapshot(bg(t)); again || err != nil {
				t.Errorf("the newest snapshot of %q was not used: %v", l.Owner(), err)
			}
		}
		n.launch()
	}
	for _, n := range all {
		n.connect()
		n.healthy()
	}
	if st := agree(t, all, "S", want); st.Last != want {
		t.Errorf("the last message is %d, %d were acknowledged", st.Last, want)
	}
}
