package planner

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

func numbers(n int) []int {
	var out []int
	for i := range n {
		out = append(out, i+1)
	}
	return out
}

// TestReduce: a plan that fails exactly when it contains all culprits is reduced to them.
func TestReduce(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 300 {
		n := 1 + rng.IntN(40)
		culprits := rng.Perm(n)[:1+rng.IntN(min(n, 5))]
		for i := range culprits {
			culprits[i]++
		}
		slices.Sort(culprits)
		asked := 0
		got, err := Reduce(numbers(n), func(l []int) (bool, error) {
			asked++
			for _, c := range culprits {
				if !slices.Contains(l, c) {
					return false, nil
				}
			}
			return true, nil
		})
		if err != nil || !slices.Equal(got, culprits) {
			t.Fatalf("of %d faults with culprits %v: got %v, %v", n, culprits, got, err)
		}
		if asked > n*n+4*n {
			t.Errorf("%d tries for %d faults", asked, n)
		}
	}
}

func TestReduceStopsAtAnError(t *testing.T) {
	want := errors.New("the engine is gone")
	if _, err := Reduce(numbers(8), func([]int) (bool, error) { return false, want }); !errors.Is(err, want) {
		t.Errorf("got %v", err)
	}
}

// Whichever fault of a sequence is to blame, every plan that is tried can run, and that fault is left.
func TestShrinkLeavesTheCulprit(t *testing.T) {
	s := roomy(cluster.Single(5, 0))
	s.Verbs = []string{"kill", "latency", "kill-and-wipe", "restore-stream"}
	for seed := range uint64(10) {
		steps := s.Sequence(seed, 30*time.Second).Steps()
		all := slices.DeleteFunc(slices.Clone(steps), func(x engine.StepSpec) bool { return x.Label == "" || !IsFault(x) })
		culprit := all[int(seed)%len(all)]
		got, err := Shrink(steps, time.Second, func(try []engine.StepSpec) (bool, error) {
			_, err := engine.Compile(try)
			return slices.ContainsFunc(try, func(x engine.StepSpec) bool { return x.Label == culprit.Label }), err
		})
		want := []string{culprit.Verb}
		if culprit.Verb == "restore-stream" {
			want = []string{"backup-stream", culprit.Verb}
		}
		var left []string
		for _, x := range got {
			if IsFault(x) {
				left = append(left, x.Verb)
			}
		}
		if err != nil || !slices.Equal(left, want) {
			t.Errorf("seed %d: %v is left of %v, want %v (%v)", seed, got, steps, want, err)
		}
	}
}

func TestShrinkSimplifies(t *testing.T) {
	const s = faults.Duration(time.Second)
	steps := []engine.StepSpec{
		{Verb: "pause", For: s}, {Verb: "wait", For: s}, {Verb: "converge"},
		{Verb: "crash", Target: onNodes("n1", "n2", "n3"), For: 16 * s, Args: Args{Write: 2, PowerFailure: true}.JSON()},
		{Verb: "wait", For: s}, {Verb: "kill", For: s}, {Verb: "wait", For: 2 * s}, {Verb: "converge"},
	}
	got, err := Shrink(steps, time.Second, func(try []engine.StepSpec) (bool, error) {
		return slices.ContainsFunc(try, func(x engine.StepSpec) bool {
			return x.Verb == "crash" && x.For > 3*s && slices.Contains(x.Target.Nodes, "n3")
		}), nil
	})
	var texts []string
	for _, x := range got {
		texts = append(texts, x.String()+string(x.Args))
	}
	const want = `crash on n3 for 4s{"write":2}; wait for 1s; converge`
	if text := strings.Join(texts, "; "); err != nil || text != want {
		t.Errorf("got %s, want %s (%v)", text, want, err)
	}
}
