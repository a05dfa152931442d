package runner

import (
	"io"
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
)

func TestShardsAgreeOnTheRunID(t *testing.T) {
	id := func(o Options) string {
		t.Helper()
		o.SUT, o.Backend, o.Procs, o.Seeded = "membershipd", "auto", 1, true
		if err := newSession(&o, io.Discard).check(); err != nil {
			t.Fatal(err)
		}
		return o.RunID
	}
	first := id(Options{Seed: 7, Shard: "1/2"})
	if second := id(Options{Seed: 7, Shard: "2/2"}); first == "" || first != second {
		t.Errorf("two shards of one run have the ids %q and %q", first, second)
	}
	for _, other := range []Options{
		{Seed: 8, Shard: "1/2"}, {Seed: 7, Shard: "1/3"}, {Seed: 7, Shard: "1/2", Scenarios: "lone-node"},
	} {
		if id(other) == first {
			t.Errorf("%+v has the id of another run", other)
		}
	}
	if got := id(Options{Seed: 7, Shard: "1/2", RunID: "mine"}); got != "mine" {
		t.Errorf("the given id became %q", got)
	}
}

func TestRoundsGetTheChosenFaults(t *testing.T) {
	args := Options{Previous: "old", Random: engine.RandomFaults{OnlyFaults: []int{2, 4}}}.args()
	want := []string{"--only-faults", "2", "--only-faults", "4", "--previous", "old"}
	if !slices.Equal(args[len(args)-len(want):], want) {
		t.Errorf("got %q, want %q at the end", args, want)
	}
}
