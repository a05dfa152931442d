package sampler

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// switching is a cluster whose only member is n1 during its first second, and then n2.
type switching struct {
	cluster.Cluster

	spec  cluster.Spec
	began time.Time
}

func (c switching) Spec() cluster.Spec { return c.spec }

func (c switching) Nodes() []cluster.Node {
	if time.Since(c.began) < time.Second {
		return []cluster.Node{namedNode{id: "n1"}}
	}
	return []cluster.Node{namedNode{id: "n2"}}
}

type namedNode struct {
	cluster.Node

	id cluster.NodeID
}

func (n namedNode) ID() cluster.NodeID { return n.id }

func TestASpareNodeIsSampledUnlessItIsAtTheSecondSite(t *testing.T) {
	for _, c := range []struct {
		siteKey []byte
		want    []cluster.NodeID
	}{
		{nil, []cluster.NodeID{"n1", "n2"}},
		{[]byte("key"), []cluster.NodeID{"n1"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			spec := cluster.Spec{Topology: cluster.Single(1, 1), SiteKey: c.siteKey}
			var sampled []cluster.NodeID
			followMembers(ctx, switching{spec: spec, began: time.Now()}, func(_ context.Context, n cluster.Node) {
				sampled = append(sampled, n.ID())
			})
			if !slices.Equal(sampled, c.want) {
				t.Errorf("with the site key %q, %v are sampled, want %v", c.siteKey, sampled, c.want)
			}
		})
	}
}
