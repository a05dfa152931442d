package seam

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestExpectMembers(t *testing.T) {
	const size = 3
	meta := MetaNode(servertest.Start(t, servertest.Cluster(t, size, "")[0]))
	for _, others := range [][]string{{"aaaaaaaa", "bbbbbbbb"}, {"aaaaaaaa", "cccccccc"}, nil} {
		ExpectMembers(meta, others)
		got, want := slices.Sorted(slices.Values(meta.PeerNames())), slices.Sorted(slices.Values(append(others, meta.ID())))
		if !slices.Equal(got, want) || meta.ClusterSize() != size {
			t.Errorf("the members are %q of %d, want %q", got, meta.ClusterSize(), want)
		}
	}
}
