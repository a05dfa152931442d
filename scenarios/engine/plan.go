package engine

import (
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// DefaultKind is the kind of build that runs test by default.
const DefaultKind = cluster.Membershipd

// Plan is what is known before the first step. The same seed gives the same plan.
type Plan struct {
	Kind cluster.Kind
	Seed uint64     // the scenario's own, derived from the run's
	Rand *rand.Rand // draws victims, orders and times; only steps in sequence may use it
	Full bool       // every case instead of a sample
	RandomFaults

	Topology cluster.Topology // see [Scenario.Layout]
	Revision int              // see [Scenario.Revision]; lower than the scenario's when an older run is checked
}

// Server describes the program under test.
func (p *Plan) Server() cluster.Server { return p.Kind.Server() }

// Nodes lists the nodes that are members at the start.
func (p *Plan) Nodes() []cluster.NodeID { return p.Topology.OrDefault().Members() }

// Others lists the nodes of [Plan.Nodes] but these.
func (p *Plan) Others(ids ...cluster.NodeID) []cluster.NodeID { return except(p.Nodes(), ids) }

func except(all, ids []cluster.NodeID) []cluster.NodeID {
	return slices.DeleteFunc(all, func(id cluster.NodeID) bool { return slices.Contains(ids, id) })
}

// ShuffledNodes lists the nodes in an order that the seed chooses.
func (p *Plan) ShuffledNodes() []cluster.NodeID {
	ids := p.Nodes()
	p.Rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids
}

// NewPlan derives a scenario's own seed, so that the choices of one scenario do not depend on the
// others.
func NewPlan(s Scenario, kind cluster.Kind, seed uint64, full bool, random RandomFaults) *Plan {
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%s/%s/%d", s.Name, s.Variant(), seed) // a hash accepts every write
	own := h.Sum64()
	return &Plan{Kind: kind, Seed: own, Rand: rand.New(rand.NewPCG(own, seed)), Full: full, RandomFaults: random,
		Revision: s.Revision, Topology: s.Layout()}
}

// maxRandomFaults bounds RandomFaults.For.
const maxRandomFaults = 24 * time.Hour

// RandomFaults shapes the plan of a scenario that draws its faults from the seed. Other scenarios
// ignore it.
type RandomFaults struct {
	For             time.Duration `json:"for,omitempty"` // about how long faults are injected; 0 means a minute
	AllowQuorumLoss bool          `json:"allow_quorum_loss,omitempty"`
	OnlyFaults      []int         `json:"only_faults,omitempty"` // their numbers in the plan, from 1; empty for all
}

// Check validates the settings.
func (f RandomFaults) Check() error {
	if f.For < 0 || f.For > maxRandomFaults {
		return fmt.Errorf("the duration %v is out of range: it must be from 0 to %v", f.For, maxRandomFaults)
	}
	for _, n := range f.OnlyFaults {
		if n < 1 {
			return fmt.Errorf("there is no fault %d: faults are numbered from 1", n)
		}
	}
	return nil
}

// Flags are the variables of make that repeat the plan, each after a space.
func (f RandomFaults) Flags() string {
	var b strings.Builder
	if f.For > 0 {
		fmt.Fprintf(&b, " FOR=%v", f.For)
	}
	if f.AllowQuorumLoss {
		b.WriteString(" ALLOW_QUORUM_LOSS=1")
	}
	if len(f.OnlyFaults) > 0 {
		var ns []string
		for _, n := range f.OnlyFaults {
			ns = append(ns, strconv.Itoa(n))
		}
		b.WriteString(" ONLY_FAULTS=" + strings.Join(ns, ","))
	}
	return b.String()
}
