package regress

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/clock"
	"github.com/unibus/unibus/scenarios/internal/catalogue/nodes"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster/program"
)

const (
	family = "track-record" // of all these scenarios; they are not in the catalogue
	prefix = "track-"       // of their names; the bug's ID follows

	settleTimeout = 20 * time.Second // for replicas to become identical: up to 15 s were seen
)

// PublishedBug is a bug of nats-server, with the scenario that reproduces it.
type PublishedBug struct {
	ID       string // the number of the issue, or a name
	Title    string
	Source   string
	Affected []string // releases that have the bug
	Fixed    []string // releases that must be clean, or safe

	Scenario   engine.Scenario
	Signatures Signatures
	Seeds      int    // how many seeds are tried, for a bug that is a race; 0 means one
	Sync       string // nats-server's sync_interval; "" means always, so that no loss is due to a late sync

	// Control is the same scenario without its cause. It must be clean on the releases that have the
	// bug.
	Control     *engine.Scenario
	ControlNote string // what the control does differently

	// Safe recognizes a fixed release that does not serve, and has lost nothing; nil if there is none.
	Safe func(p reports.Proof) (why string, ok bool)
	// Note says in which sense this is a bug, where the behaviour is documented.
	Note string

	plans map[string]plan.Plan // by the names of its scenarios, if they are experiments
}

// describe adds what the table of known bugs says.
func (b *PublishedBug) describe() {
	known := program.KnownBug(b.ID)
	b.Title, b.Source = known.What, known.Link
	b.Affected, b.Fixed = slices.Clone(known.Shown), slices.Clone(known.Clean)
	if known.Credit != "" {
		b.Source += ", " + known.Credit
	}
}

// PlanOf returns the plan of the bug's scenario or control on a release. ok is false for a scenario
// that is written in Go.
func (b PublishedBug) PlanOf(s engine.Scenario, release string) (p plan.Plan, ok bool) {
	p, ok = b.plans[s.Name]
	p.Server, p.Command = release, fmt.Sprintf("chaos track-record --bug %s --version %s", b.ID, release)
	return p, ok
}

// Judge returns what a run shows about the bug.
func (b PublishedBug) Judge(p reports.Proof) Finding {
	f := b.Signatures.Judge(p)
	if f.Outcome == NotReproduced && b.Safe != nil && len(p.Evidence.Errors) == 0 {
		if why, ok := b.Safe(p); ok {
			return Finding{Outcome: SafeDegraded, Reason: why}
		}
	}
	return f
}

// PublishedBugs lists the published bugs whose scenarios are written in Go. See also [WithAll].
func PublishedBugs() []PublishedBug {
	bugs := []PublishedBug{
		streamVanishes(), casNotSerialized(), streamForgotten(), replicasDiverge(),
		damagedBlock("7549-flip", faults.BitFlip(damageAt)),
		damagedBlock("7549-truncate", faults.Truncate(damageAt)),
		damagedSnapshot(), powerLossEverywhere(), powerLossOfOne(), catchUpDropped(), casOnAbsentKey(), editedStream(),
		firstSequence(), idsForgotten(),
		acksForgotten(), slowCatchUp(), expiredTooEarly(), healthzAlone(), staleReads(), mirrorReads(), rollup(),
		expectedID(), placement(), scaledUnderLoad(), cachedPagesTrusted(),
	}
	for i, b := range bugs {
		bugs[i].describe()
		command := func(set engine.Settings) string {
			return fmt.Sprintf("chaos track-record --bug %s --version %s --seed %d --backend %s", b.ID, set.Build.Version,
				set.Seed, set.Env.Backend)
		}
		// How an old release stops says nothing about the bug.
		bugs[i].Scenario.Command, bugs[i].Scenario.Observe.KillAtEnd = command, true
		if b.Control != nil {
			b.Control.Command, b.Control.Observe.KillAtEnd = command, true
		}
	}
	return bugs
}

// SelectPublished picks bugs by ID from a comma-separated list; "" picks all.
func SelectPublished(all []PublishedBug, words string) ([]PublishedBug, error) {
	return selectByName(all, words, func(b PublishedBug) string { return b.ID })
}

func selectByName[T any](all []T, words string, name func(T) string) ([]T, error) {
	if strings.TrimSpace(words) == "" {
		return all, nil
	}
	var names []string
	for _, b := range all {
		names = append(names, name(b))
	}
	var selected []int
	for word := range strings.SplitSeq(words, ",") {
		i := slices.Index(names, strings.TrimSpace(word))
		if i < 0 {
			return nil, fmt.Errorf("no bug is called %q; known bugs: %s", strings.TrimSpace(word), strings.Join(names, ", "))
		}
		if !slices.Contains(selected, i) {
			selected = append(selected, i)
		}
	}
	var out []T
	for _, i := range selected {
		out = append(out, all[i])
	}
	return out, nil
}

// replicasIdentical claims that the nodes' files hold the same messages, none deleted.
func replicasIdentical(stream string) reports.Claim {
	return engine.Claim("replicas-agree", "The files on all three nodes hold the same messages, with valid checksums.",
		check.ReplicaAgreement{Targets: []string{stream}, Source: "blocks", Nodes: 3})
}

// reuse takes a scenario from the catalogue.
func reuse(s engine.Scenario, id string) engine.Scenario {
	s.Name, s.Family = prefix+id, family
	return s
}

// expiredTooEarly: a server expires messages by its own clock, from its own replicas only.
func expiredTooEarly() PublishedBug {
	return PublishedBug{
		ID:       "clock-age",
		Scenario: reuse(clock.Running(), "clock-age"),
		Signatures: Signatures{{"nothing-expired", []string{check.CodeOutOfBounds}},
			{"replicas-agree", []string{check.CodeReplicasDiffer}}},
	}
}

// placement: a server forgets the resources of a peer with its last route, and places no replica
// there until they are reported again.
func placement() PublishedBug {
	return PublishedBug{
		ID:       "placement",
		Seeds:    3,
		Scenario: reuse(nodes.Placement(), "placement"), Signatures: placementSignatures(),
	}
}

// placementSignatures accept one late stream: the other resets may come shortly before the node
// reports its resources.
func placementSignatures() (ss Signatures) {
	for _, claim := range []string{"placed-1", "placed-2", "placed-3", "placed-4"} {
		ss = append(ss, Signature{claim, []string{check.CodeLate, check.CodeUnavailable}})
	}
	return ss
}

// mirrorReads: a mirror answers default reads of its origin from when it first caught up, also
// while it is cut off. A new leader of the mirror asks the origin for its messages. If the origin
// has no leader at that moment, the request is lost, and the mirror waits 30 s for the answer.
func mirrorReads() PublishedBug {
	return PublishedBug{
		ID:         "mirror-reads",
		Scenario:   reuse(nodes.Copies(), "mirror-reads"),
		Signatures: Signatures{{"reads-are-fresh", []string{check.CodeStaleRead}}},
	}
}

func healthzAlone() PublishedBug {
	return PublishedBug{
		ID:         "healthz-alone",
		Scenario:   reuse(scenarios.LoneLeader(), "healthz-alone"),
		Signatures: Signatures{{"never-ready-alone", []string{check.CodeReadyNoQuorum}}},
	}
}

var ordersRead = []string{traffic.OrdersStream}
