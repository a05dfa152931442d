package repair_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestTornStateOfAnUnsyncedConsumer(t *testing.T) {
	t.Parallel()
	n := newNodes(t, jetstream.StreamConfig{PersistMode: jetstream.AsyncPersistMode})
	n.setReplicas(0, 1)
	for name, state := range map[string][]byte{"torn": make([]byte, 8), "whole": {22, 2, 7, 7, 7, 7, 0, 0}} {
		dir := filepath.Join(n.copyOf(0).Dir, "obs", name)
		must(t, os.MkdirAll(dir, 0o700))
		must(t, os.WriteFile(filepath.Join(dir, "o.dat"), state, 0o600))
	}
	n.repairAll()
	if left, err := n.copyOf(0).Consumers(); err != nil || len(left) != 1 || left[0].AckFloor != 7 {
		t.Errorf("the states are %+v, want only the whole one: %v", left, err)
	}
}
