//go:build long

package bench

import (
	"testing"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// TestFailoverOfRealClusters checks what is killed and counted. It asserts nothing about speed.
func TestFailoverOfRealClusters(t *testing.T) {
	t.Parallel()
	o, ctx := options(t), t.Context()
	const groups = 4
	parts := []func() error{func() error {
		_, err := o.measureOutages(ctx, Failovers{Rows: []string{"killed"}}, o.natsSystem(o.Membershipd), etcdSystem(ctx))
		return err
	}, func() error {
		return o.withCluster(ctx, cluster.Spec{Build: o.Membershipd}, func(s *session) error {
			if err := s.addStreams(ctx, groups-1); err != nil {
				return err
			}
			e, err := killBusiest(ctx, s.cluster, groups)
			if e.lostLeaders < 2 || e.terms < e.lostLeaders || e.took <= 0 {
				t.Errorf("got %+v, want a new term for each of at least two lost leaders", e)
			}
			return err
		})
	}}
	if err := await.Each(len(parts), func(i int) error { return parts[i]() }); err != nil {
		t.Error(err)
	}
}
