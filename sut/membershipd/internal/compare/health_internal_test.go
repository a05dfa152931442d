package compare

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/health"
)

func TestWhatMakesAComparerUnhealthy(t *testing.T) {
	const comparing, differs = "this node's replicas are being compared", "S: differs from other replicas"
	whole, behind := health.Data{Examined: true}, health.Data{Examined: true, Leaderless: health.List{Count: 1}}
	for _, tc := range []struct {
		name             string
		starting, forked bool
		census           health.Data
		finding          *finding
		want             string
	}{
		{name: "nothing differs", census: whole},
		{name: "the first comparisons run", starting: true, census: whole, want: comparing},
		{name: "the census gives a reason already", starting: true, census: behind},
		{name: "the census is incomplete", starting: true},
		{name: "a replica differs", census: whole, finding: &finding{}, want: differs},
		{name: "only an upgrade can settle it", census: whole, finding: &finding{ignoredByHealthz: true}},
		{name: "the meta group has forked", forked: true, census: whole, want: metaForkedMessage},
	} {
		c := &Comparer{replicas: []*replica{{name: "S", finding: tc.finding}}}
		c.startupDone.Store(!tc.starting)
		c.metaFork.forked.Store(tc.forked)
		c.AmendHealth(&tc.census)
		got := strings.Join(tc.census.Behind.First, "\n")
		if (got == "") != (tc.want == "") || !strings.HasPrefix(got, tc.want) {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}
