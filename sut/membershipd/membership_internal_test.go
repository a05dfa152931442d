package membershipd

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/store"
)

// A first leader whose disk lists only itself could lead alone after a crash.
func TestEachNodeSavesAllMembersAtTheFirstStart(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	for _, cfg := range c.confs {
		untilTrue(t, cfg.Name+" has saved three members", func() bool {
			members, size, err := store.Peers(cfg.DataDir)
			return err == nil && len(members) == 3 && size == 3
		})
	}
}

// After a crash during the first start, the buckets must not get fewer replicas than the cluster will have nodes.
func TestAStoreWithoutStreamsExpectsAllRoutes(t *testing.T) {
	t.Parallel()
	srv := servertest.Start(t, servertest.Standalone(t.TempDir()))
	m := &membership{cfg: Config{Routes: []string{"192.0.2.1:6222", "192.0.2.2:6222", "192.0.2.3:6222"}}}
	m.size.Store(2)
	if got := m.expectedMembers(&embedded.Server{NATS: srv}); got != 3 {
		t.Errorf("it waits for %d members, want 3", got)
	}
}
