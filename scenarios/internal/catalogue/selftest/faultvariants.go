package selftest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// This file contains the scenario "fault-variants". It tests the faults and fault parameters that the scenario
// "every-fault" does not reach.
//
// A stored run can be checked again by a later release, which may know more faults. The claims must then cover only
// the variants that the run had. So one list of variants is frozen (firstVariants), and a run records a note for
// each variant beyond that list (laterVariants).
//
// These scenarios test the harness, not the server. Each fault has probes that measure whether it is active. A variant
// passes if the probes see the fault only while it is injected. Faults that the backend cannot inject are left out.

// A variant is a fault with its victims and parameters.
type variant struct {
	label, fault string
	victims      []cluster.NodeID
	args         string // the fault's parameters as JSON; "" for the defaults
}

// variantTopology returns a topology with every kind of link, and with nodes that have no link to each other.
func variantTopology() cluster.Topology {
	return cluster.Topology{Clusters: []cluster.Site{
		{Name: "east", Nodes: cluster.Numbered(1, 3)},
		{Name: "west", Nodes: cluster.Numbered(4, 2)},
		{Name: "edge", Nodes: []cluster.NodeSpec{{ID: "leaf1"}}, LeafOf: "east"},
	}}
}

// firstVariants returns the variants that every stored run has, so this list must not change. It has the mechanisms
// that only a parameter selects, followed by faults that "every-fault" does not cover.
func firstVariants() []variant {
	n2, west, leaf := []cluster.NodeID{"n2"}, []cluster.NodeID{"n4", "n5"}, []cluster.NodeID{"leaf1"}
	return []variant{
		{"partition-a-cluster", "partition", west, ""},
		{"isolate-from-clients-too", "isolate", n2, `{"link": "all"}`},
		{"drop-to-clients", "drop-outbound", n2, `{"link": "client"}`},
		{"reset-clients-too", "reset-connections", n2, `{"link": "all"}`},
		{"half-open-leaf", "half-open", leaf, `{"link": "leaf"}`},
		{"slow-gateways", "latency", west, `{"link": "gateway", "delay": "50ms", "direction": "both"}`},
		{"slow-clients", "latency", n2, `{"link": "client", "loss": 3}`},
		{"duplicate-to-clients", "duplicate-packets", n2, `{"link": "client", "percent": 20}`},
		{"narrow-leaf", "limit-bandwidth", leaf, `{"link": "leaf", "bandwidth": "500kbit"}`},
		{"some-slow-fsyncs", "slow-fsync", n2, `{"delay": "50ms", "percent": 20, "under": "jetstream"}`},
		{"crash-with-power", "crash", n2, `{"file": "/_js_/*.blk", "write": 3, "power_failure": true, "keep": 50}`},
		{"cut-gateways", "cut-gateways", n2, ""},
		{"cut-leafs", "cut-leafs", n2, ""},
		{"damage", "damage", n2, ""},
		{"crash", "crash", n2, ""},
		{"torn-write", "torn-write", n2, ""},
		{"wrong-disk", "wrong-disk", n2, ""},
	}
}

// laterVariants returns a variant for each node fault that neither "every-fault" nor [firstVariants] covers.
func laterVariants() (variants []variant) {
	covered := map[string]bool{}
	for _, d := range faults.Catalogue() { // the faults of "every-fault"
		covered[d.Name] = true
	}
	for _, v := range firstVariants() {
		covered[v.fault] = true
	}
	for _, d := range faults.Definitions() {
		if !covered[d.Name] && d.Group != faults.GroupOperator && d.On != faults.OnApp {
			// Take as few victims as the fault needs, starting with n2 as most of the first variants do.
			victims := []cluster.NodeID{"n2", "n3", "n1"}[:d.MinVictims]
			variants = append(variants, variant{label: d.Name, fault: d.Name, victims: victims})
		}
	}
	return variants
}

const plannedNote = "planned variant"

// note returns a step that records that the run includes v. See [plannedVariants].
func (v variant) note() engine.Step {
	return engine.Do("note the variant "+v.label, func(_ context.Context, r *engine.Run) error {
		r.Note(plannedNote, v.label)
		return nil
	})
}

// plannedVariants returns the variants in later for which the run has a note.
func plannedVariants(r *engine.Run, later []variant) (variants []variant) {
	r.Rec.Last(func(h *history.History) {
		for _, v := range later {
			isNote := func(e history.Event) bool { return e.Name == plannedNote && e.Detail == v.label }
			if slices.ContainsFunc(h.Events, isNote) {
				variants = append(variants, v)
			}
		}
	})
	return variants
}

// definition returns the fault's definition, renamed to the variant's label and with a New function that applies
// the variant's victims and parameters.
func (v variant) definition(seed uint64) (faults.Definition, error) {
	d, _ := faults.Lookup(v.fault)
	call := faults.Call{Target: faults.Target{Nodes: v.victims}, Victims: v.victims, Args: []byte(v.args), Seed: seed}
	if err := d.Check(call.Target, call.Args, variantTopology()); err != nil {
		return d, fmt.Errorf("plan %s: %w", v.label, err)
	}
	d.Name, d.New = v.label, func(...cluster.NodeID) faults.Fault {
		f, _ := d.Make(call) // Check has validated the call
		return f
	}
	return d, nil
}

// FaultVariants returns the scenario "fault-variants". It runs each variant twice: once without injecting the
// fault, as a negative control, and once for real. Faults that edit files run after the clients have read
// everything back, because nats-server does not promise to survive them.
func FaultVariants() engine.Scenario { return faultVariants(laterVariants()) }

func faultVariants(later []variant) engine.Scenario {
	return engine.Scenario{
		// NegativeControl runs the scenario against plain nats-server.
		Name: "fault-variants", Family: "faults", Seconds: 160, Nightly: true,
		Cluster: engine.Cluster{PowerFS: true},
		Mode:    engine.Mode{NegativeControl: true},
		Doc: "faults are injected into gateways, leaf node connections, client connections and files: " +
			"probes detect each fault while it is injected, and only then",
		Topology: variantTopology(), Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapPartition},
		Steps: func(p *engine.Plan) []engine.Step {
			var notes, underLoad, afterwards []engine.Step
			add := func(v variant, seed uint64) {
				if steps, editsFiles := v.steps(seed); editsFiles {
					afterwards = append(afterwards, steps...)
				} else {
					underLoad = append(underLoad, steps...)
				}
			}
			for _, v := range firstVariants() {
				add(v, p.Rand.Uint64())
			}
			for _, v := range later {
				notes = append(notes, v.note())
				add(v, p.Seed) // drawing from p.Rand would change all later random choices
			}
			return slices.Concat(notes, traffic.UnderLoad(traffic.Writers(p), underLoad...), afterwards)
		},
		Claims: func(r *engine.Run) (cs []reports.Claim) {
			for _, v := range slices.Concat(firstVariants(), plannedVariants(r, later)) {
				if d, err := v.definition(0); err == nil && possible(r, d) { // claims do not depend on the seed
					cs = append(cs, measuredClaim(d), noopClaim(d))
				}
			}
			const minAcked, minKVOps = 100, 60
			return append(cs, traffic.StreamIntact(minAcked), traffic.KVLinearizable(r, minKVOps), traffic.KVDurable())
		},
	}
}

// steps returns the steps for one variant, and reports whether its fault edits a node's files.
func (v variant) steps(seed uint64) (steps []engine.Step, editsFiles bool) {
	d, err := v.definition(seed)
	if err != nil {
		return []engine.Step{engine.Do("plan "+v.label, func(context.Context, *engine.Run) error { return err })}, false
	}
	steps = []engine.Step{
		engine.Do("do not inject "+d.Name, func(ctx context.Context, r *engine.Run) error {
			return r.InjectNoop(ctx, d, v.victims)
		}),
		engine.Inject(d.Name, d.New, faults.Nodes(v.victims...)), engine.Hold(d.Name, briefly), engine.Heal(d.Name),
		engine.Settle("after "+d.Name, variantRecovery),
	}
	for i, s := range steps {
		steps[i] = ifPossible(d, s) // skips the step if the backend cannot inject the fault
	}
	return steps, slices.Contains(d.Needs(), cluster.CapStorage)
}

// variantRecovery is how long the cluster may take to converge before the next variant begins
// anyway.
const variantRecovery = 30 * time.Second

// measuredClaim claims that the fault's probes found it absent before the injection, active during it, and gone
// afterwards. The space after the name keeps it from matching faults with longer names.
func measuredClaim(d faults.Definition) reports.Claim {
	return engine.Claim("fault-"+d.Name, d.Name+" took effect: probes found it active while it was injected, and not "+
		"before or after.",
		check.Faults{Min: 1, Names: []string{d.Name + " "}})
}

// noopClaim returns a negative control: the probes must not find a fault active that was never injected.
func noopClaim(d faults.Definition) reports.Claim {
	return engine.NegativeControl("noop-"+d.Name, d.Name+" took effect. (Must fail: it was not injected.)",
		check.CodeNotInForce, check.Faults{Min: 1, Noop: true, Names: []string{"noop-" + d.Name + " "}})
}
