//go:build long

package docker_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// A leaf finds its hub again by name, and the harness by the same URL.
func TestANodeReturnsWithAnotherAddress(t *testing.T) {
	t.Parallel()
	d, sub := backend(t)
	ctx := t.Context()
	c, err := d.NewCluster(ctx, cluster.Spec{RunID: "test-move", Name: "t", Build: sub, AdminKey: adminKey,
		Topology: cluster.Topology{DNS: true, Clusters: []cluster.Site{
			{Name: "hub", Nodes: cluster.Numbered(1, 1)}, {Name: "shop", Nodes: cluster.Numbered(2, 1), LeafOf: "hub"}}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	startAll(t, c)
	hub, leaf := c.Nodes()[0], c.Nodes()[1]
	awaitAnswer(t, leaf.Endpoints().Monitor+"/leafz", hub.(cluster.Agented).PeerAddr())
	if _, err := hub.(cluster.Relocatable).Relocate(ctx); !errors.Is(err, cluster.ErrRunning) {
		t.Errorf("moving a running node: %v, want ErrRunning", err)
	}
	old := hub.(cluster.Agented).PeerAddr()
	err = errors.Join(hub.(cluster.Reconfigurable).Reconfigure(ctx, cluster.Settings{"max_payload": 4321}),
		hub.Signal(ctx, cluster.SIGUSR2), hub.WaitExit(ctx))
	if err != nil {
		t.Fatal(err)
	}
	addr, err := hub.(cluster.Relocatable).Relocate(ctx)
	if err := errors.Join(err, hub.Start(ctx)); err != nil || addr == old {
		t.Fatalf("moved from %s to %s: %v", old, addr, err)
	}
	awaitAnswer(t, leaf.Endpoints().Monitor+"/leafz", addr)
	awaitAnswer(t, hub.Endpoints().Monitor+"/varz", `"max_payload": 4321`)
}

func awaitAnswer(t *testing.T, url, part string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if !await.Until(ctx, 50*time.Millisecond, func() bool {
		_, body, _ := observe.Get(ctx, url)
		return strings.Contains(string(body), part)
	}) {
		t.Fatalf("%s never had %s", url, part)
	}
}

// Daemon and agent of a pod are made at the same time and share a new volume: making many pods at
// once must not fail.
func TestManyPodsAtOnce(t *testing.T) {
	d, sub := backend(t)
	const clusters = 6
	errs := make(chan error, clusters)
	for i := range clusters {
		go func() {
			c, err := d.NewCluster(t.Context(), cluster.Spec{RunID: "test-many", Name: fmt.Sprintf("c%d", i), Build: sub,
				AdminKey: adminKey})
			if err == nil {
				err = c.Close(context.Background())
			}
			errs <- err
		}()
	}
	for range clusters {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
}
