package membershipd

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// wantEnforced holds that a user without rights may do everything in account BUS without --enforce, and
// nothing outside.
func (s *stage) wantEnforced(t *testing.T, enforce bool) {
	t.Helper()
	nc := s.user(t, "alice", access.RoleMember, 0)
	sub, err := nc.SubscribeSync("anything.at.all")
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Publish("anything.at.all", []byte("x")); err != nil {
		t.Fatal(err)
	}
	if err := servertest.Flush(nc); err != nil {
		t.Fatal(err)
	}
	wait := servertest.WaitTimeout
	if enforce {
		wait = quiet // no message may arrive
	}
	_, err = sub.NextMsg(wait)
	if (err == nil) == enforce {
		t.Errorf("enforce is %v, and a message of a user without rights arrives: %v", enforce, err == nil)
	}
	if s.nodes[0].status().Posture.Enforce != enforce {
		t.Errorf("enforce is %v, and the posture says %v", enforce, !enforce)
	}
	if _, err := nc.Request("$JS.API.STREAM.NAMES", nil, 2*refusalWait); enforce && err == nil {
		t.Error("JetStream's API answers a user without rights")
	}
	m, err := nc.Request("$JS.API.STREAM.INFO.KV_"+streams.BucketUsers, nil, 2*refusalWait)
	if err == nil && !strings.Contains(string(m.Data), `"error"`) {
		t.Errorf("enforce is %v, and the control plane's bucket is in reach: %s", enforce, m.Data)
	}
}
