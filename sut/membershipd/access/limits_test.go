package access_test

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
)

func TestLimitsWithinThoseOfANode(t *testing.T) {
	type limits = access.Limits
	for _, c := range []struct{ role, node, want limits }{
		{},
		{role: limits{Payload: 8 << 20, Pending: 1 << 30}, want: limits{Payload: 1 << 20, Pending: 1 << 30}},
		{node: limits{Payload: 32 << 20}, want: limits{Payload: 32 << 20, Pending: 128 << 20}},
		{role: limits{Connections: 1000, Pending: 8 << 20}, want: limits{Connections: 1000, Pending: 8 << 20}},
		{limits{Payload: 100, Subscriptions: 50}, limits{Payload: 2 << 20, Subscriptions: 20, Pending: 9 << 20},
			limits{Payload: 100, Subscriptions: 20, Pending: 9 << 20}},
	} {
		if got := c.role.Within(c.node); got != c.want.OrDefaults() {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
