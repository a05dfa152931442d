package scenarios

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

func TestStartCases(t *testing.T) {
	count := func(cases []startCase) (orders, pauses, kinds map[string]bool) {
		orders, pauses, kinds = map[string]bool{}, map[string]bool{}, map[string]bool{}
		for _, c := range cases {
			orders[engine.JoinIDs(c.order)], pauses[c.pause.String()], kinds[c.after] = true, true, true
		}
		return orders, pauses, kinds
	}
	for seed := range uint64(50) {
		empty, later := startCases(rand.New(rand.NewPCG(seed, 1)), false)
		orders, pauses, kinds := count(slices.Concat(empty, later))
		if len(empty) != 1 || len(later) != 5 || len(orders) != 6 || len(pauses) != 3 || len(kinds) != 4 {
			t.Errorf("seed %d: %v, %v", seed, empty, later)
		}
	}
	empty, later := startCases(rand.New(rand.NewPCG(1, 1)), true)
	cases := map[string]bool{}
	for _, c := range slices.Concat(empty, later) {
		cases[c.String()] = true
	}
	if len(empty) != 18 || len(later) != 54 || len(cases) != 72 {
		t.Errorf("a full run has %d starts on empty stores, %d later ones and %d different ones; want 18, 54 and 72",
			len(empty), len(later), len(cases))
	}
}

func planFor(seed uint64, r engine.RandomFaults) RandomPlan {
	return PlanRandomFaults(cluster.Membershipd, seed, r)
}

func TestRandomPlansRepeat(t *testing.T) {
	for seed := range uint64(10) {
		whole := planFor(seed, engine.RandomFaults{For: time.Minute}).Lines()
		if again := planFor(seed, engine.RandomFaults{For: time.Minute}).Lines(); !slices.Equal(whole, again) ||
			len(whole) < 4 {
			t.Fatalf("seed %d gives the plans\n%q\n%q", seed, whole, again)
		}
		part := planFor(seed, engine.RandomFaults{For: time.Minute, OnlyFaults: []int{2, 4}})
		if !slices.Equal(part.Lines(), []string{whole[1], whole[3]}) || !slices.Equal(part.Numbers(), []int{2, 4}) {
			t.Errorf("seed %d: leaving out faults changes others: %q", seed, part.Lines())
		}
	}
}

// Reports of earlier releases name plans by their seed.
func TestSeedsKeepTheirPlans(t *testing.T) {
	const want = "1 drop-outbound 4.02s, 2 drop-outbound 4.78s, 3 stop 2.12s, 4 kill-and-wipe 3.23s, " +
		"5 duplicate-packets 4.02s, 6 kill 4.84s, 7 dns-failure 12s, 8 cut-routes 3.6s,"
	var got []string
	for _, line := range planFor(7, engine.RandomFaults{}).Lines() {
		words := strings.Fields(line)
		got = append(got, words[0], words[1], words[slices.Index(words, "for")+1])
	}
	if strings.Join(got, " ") != want {
		t.Errorf("seed 7 has the faults %s, want %s", got, want)
	}
}

func TestRandomFaultsHitAMajorityOnlyIfAllowed(t *testing.T) {
	for _, allowed := range []bool{false, true} {
		lines := planFor(3, engine.RandomFaults{For: 10 * time.Minute, AllowQuorumLoss: allowed}).Lines()
		if strings.Contains(strings.Join(lines, "\n"), " on n1 n2 n3") != allowed {
			t.Errorf("with quorum loss %t the plan is %q", allowed, lines)
		}
	}
}

func TestRandomFaultsSettings(t *testing.T) {
	for _, r := range []engine.RandomFaults{{For: -1}, {For: 25 * time.Hour}, {OnlyFaults: []int{0}}} {
		if r.Check() == nil {
			t.Errorf("%+v is accepted", r)
		}
	}
	r := engine.RandomFaults{For: time.Minute, AllowQuorumLoss: true, OnlyFaults: []int{1, 3}}
	if got := r.Flags(); got != " FOR=1m0s ALLOW_QUORUM_LOSS=1 ONLY_FAULTS=1,3" {
		t.Errorf("%q", got)
	}
}
