package membershipd

import (
	"errors"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/mirror"
)

// A real mirror must tell an idle first site from a lost one.
func TestMirrorNoticesLostSite(t *testing.T) {
	t.Parallel()
	s := newTwoSites(t)
	s.mirrorOrders(t)
	s.publish(t, 10)
	s.wantCopies(t, 10)
	if err := mirror.CheckOriginLost(t.Context(), s.east.js, "ORDERS"); !errors.Is(err, mirror.ErrConnected) {
		t.Errorf("while the first site runs: %v", err)
	}
	s.west.stop()
	if err := mirror.CheckOriginLost(t.Context(), s.east.js, "ORDERS"); err != nil {
		t.Errorf("after the first site has stopped: %v", err)
	}
}
