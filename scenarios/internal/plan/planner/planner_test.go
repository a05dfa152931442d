package planner

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// everything has each kind of link, and a spare node.
func everything() cluster.Topology {
	east := append(cluster.Numbered(1, 4), cluster.NodeSpec{ID: "spare", Spare: true})
	return cluster.Topology{Clusters: []cluster.Site{{Name: "east", Nodes: east},
		{Name: "west", Nodes: cluster.Numbered(5, 2)}, {Name: "edge", Nodes: cluster.Numbered(7, 1), LeafOf: "east"}}}
}

func roomy(t cluster.Topology) Space {
	replicas := min(3, len(t.Members()))
	return Space{Topology: t, Server: cluster.NATSServer, Verbs: PickableVerbs(), QuorumLoss: true,
		Apps: []string{"shop"}, Objects: []Object{
			{faults.Target{Stream: "ORDERS"}, replicas}, {faults.Target{Stream: "ORDERS", Consumer: "ship"}, replicas}}}
}

func rng(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }

// valid fails unless the engine can run the steps on the topology.
func valid(t *testing.T, s Space, steps []engine.StepSpec) {
	t.Helper()
	if _, err := engine.Compile(steps); err != nil {
		t.Fatalf("%v: %v", steps, err)
	}
	for _, step := range steps {
		if d, ok := faults.Lookup(step.Verb); ok {
			if err := d.Check(step.Target, step.Args, s.Topology); err != nil {
				t.Fatalf("%v %s: %v", step, step.Args, err)
			}
		}
	}
}

func TestEveryDefinitionIsDrawnOrLeftOut(t *testing.T) {
	for _, d := range faults.Definitions() {
		s := roomy(everything())
		if s.Verbs = []string{d.Name}; d.Has(faults.LosesData) || d.Name == "wrong-disk" {
			s.Server = cluster.Membershipd
		}
		err := s.Check()
		if why := neverPicked[d.Name]; why != "" {
			if err == nil || !strings.Contains(err.Error(), why) {
				t.Errorf("%s is left out, and the error is %v", d.Name, err)
			}
			continue
		}
		if err != nil {
			t.Errorf("%v: teach the planner to draw it, or add it to leftOut", err)
			continue
		}
		for name, steps := range map[string][]engine.StepSpec{
			"sequence": s.Sequence(1, 0).Steps(), "timeline": s.Timeline(rng(1), nil, 0, 10*time.Second),
		} {
			if valid(t, s, steps); !slices.ContainsFunc(steps, func(x engine.StepSpec) bool { return x.Verb == d.Name }) {
				t.Errorf("the %s of %s is %v", name, d.Name, steps)
			}
		}
	}
}

func TestPlansFitAnyTopology(t *testing.T) {
	const from, until = time.Second, 8 * time.Second
	all := []cluster.Topology{everything()}
	for _, size := range []int{1, 2, 3, 5, cluster.MaxClusterSize} {
		all = append(all, cluster.Single(size, 0))
	}
	for i, top := range all {
		for seed := range uint64(6) {
			s, seed := roomy(top), seed+uint64(100*i)
			valid(t, s, s.Sequence(seed, 10*time.Second).Steps())
			steps := s.Timeline(rng(seed), nil, from, until)
			if valid(t, s, steps); !reflect.DeepEqual(steps, s.Timeline(rng(seed), nil, from, until)) {
				t.Errorf("seed %d gives two timelines", seed)
			}
			for _, step := range steps {
				if time.Duration(*step.At) < from || time.Duration(*step.At+step.For) > until {
					t.Errorf("seed %d: %v", seed, step)
				}
			}
		}
	}
}

func TestALoneNodeGetsNoCompanionFault(t *testing.T) {
	s := roomy(cluster.Single(1, 0))
	s.Verbs = []string{"kill", "latency"}
	for seed := range uint64(20) {
		valid(t, s, s.Sequence(seed, time.Minute).Steps())
	}
}

func TestOneNodeAtATimeKeepsTheQuorum(t *testing.T) {
	s := roomy(cluster.Single(5, 0))
	s.QuorumLoss, s.Verbs = false, []string{"kill", "partition", "pause"}
	for seed := range uint64(50) {
		line := s.Timeline(rng(seed), nil, 0, 30*time.Second)
		for _, a := range slices.Concat(line, s.Sequence(seed, 0).Steps()) {
			if len(a.Target.Nodes) > 1 || a.At != nil && slices.ContainsFunc(line, func(b engine.StepSpec) bool {
				return a.Target.Nodes[0] != b.Target.Nodes[0] && *a.At < *b.At+b.For && *b.At < *a.At+a.For
			}) {
				t.Fatalf("seed %d: %v hits a second node in %v", seed, a, line)
			}
		}
	}
}

func TestNothingAimsAtWhatWasDeleted(t *testing.T) {
	s := roomy(cluster.Single(3, 0))
	s.Verbs = []string{"delete-stream", "purge", "edit-consumer"}
	for seed := range uint64(20) {
		seq := s.Sequence(seed, time.Minute)
		if i := slices.IndexFunc(seq, func(e Episode) bool { return e.step.Verb == "delete-stream" }); i != len(seq)-1 {
			t.Errorf("seed %d:\n%s", seed, strings.Join(seq.Lines(), "\n"))
		}
	}
}

func TestCheckSaysWhatIsMissing(t *testing.T) {
	for verb, want := range map[string]string{
		"flood": "no fault or operator action", "purge": "no stream", "add-node": "no spare node",
		"cut-gateways": "gateway", "step-down": "system account",
	} {
		err := Space{Topology: cluster.Single(3, 0), Verbs: []string{verb}, NoSystemAccount: true}.Check()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", verb, err, want)
		}
	}
}

func TestSurvives(t *testing.T) {
	type steps = []engine.StepSpec
	at := func(verb string, node cluster.NodeID, at faults.Duration) engine.StepSpec {
		return engine.StepSpec{Verb: verb, Target: onNodes(node), At: &at,
			Args: Args{Offset: faults.Duration(time.Hour)}.JSON()}
	}
	first, second := at("damage", "n1", 0), at("damage", "n2", 0)
	onTwo := func(verb string) engine.StepSpec {
		step := at(verb, "n1", 0)
		step.Target = onNodes("n1", "n2")
		return step
	}
	slow := second
	slow.Args, slow.For = Args{Graceful: true}.JSON(), recoveryTime
	for name, c := range map[string]struct {
		change func(*Space)
		steps  steps
		want   bool
	}{
		"two damaged nodes":             {nil, steps{first, second}, true},
		"one step damages two":          {nil, steps{onTwo("damage")}, true},
		"and another the third":         {nil, steps{onTwo("damage"), at("damage", "n3", 0)}, false},
		"one step wipes two":            {nil, steps{onTwo("wipe")}, false},
		"one step moves two clocks":     {nil, steps{onTwo("clock-back")}, false},
		"a kill while the second stops": {nil, steps{first, slow, at("kill", "n3", maxPacketDelay)}, false},
		"damage and a wipe":             {nil, steps{first, at("wipe", "n2", 0)}, false},
		"the third was paused":          {nil, steps{first, at("pause", "n3", 0), second}, false},
		"the third is killed at once":   {nil, steps{first, second, at("kill", "n3", 0)}, false},
		"the third is killed later":     {nil, steps{first, second, at("kill", "n3", maxPacketDelay)}, true},
		"a server that repairs nothing": {func(s *Space) { s.Server = cluster.NATSServer }, steps{first}, false},
		"a stream with one replica":     {func(s *Space) { s.Objects[0].Replicas = 1 }, steps{first}, false},
		"a wipe at the first start":     {func(s *Space) { s.Forming = true }, steps{at("wipe", "n1", 0)}, false},
		"the copy of a full disk":       {nil, steps{at("disk-full", "n1", 0), at("wrong-disk", "n1", 0)}, false},
		"two wrong clocks":              {nil, steps{at("clock-back", "n1", 0), at("clock-forward", "n2", 0)}, false},
		"a wrong clock and a kill":      {nil, steps{at("kill", "n1", 0), at("clock-forward", "n2", 0)}, true},
		"the same, and messages expire": {func(s *Space) { s.MaxAge = time.Minute },
			steps{at("kill", "n1", 0), at("clock-forward", "n2", 0)}, false},
	} {
		s := roomy(cluster.Single(3, 0))
		if s.Server = cluster.Membershipd; c.change != nil {
			c.change(&s)
		}
		if last := len(c.steps) - 1; s.Survives(c.steps[:last], c.steps[last]) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
