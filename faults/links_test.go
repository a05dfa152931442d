package faults_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster"
)

func step(t *testing.T, fault, args string, victims ...cluster.NodeID) faults.Fault {
	t.Helper()
	d, _ := faults.Lookup(fault)
	f, err := d.Make(faults.Call{Victims: victims, Args: []byte(args), Seed: 1})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestParametersAreRecorded(t *testing.T) {
	for args, want := range map[string]string{
		`{"delay": "100ms"}`: "latency[n1]",
		`{"link": "leaf", "jitter": "0s", "delay": "1.5s"}`: "latency(delay=1.5s,jitter=0s,link=leaf)[n1]",
		`{"bandwidth": "1.5 Mbit/s"}`:                       "limit-bandwidth(bandwidth=1500kbit)[n1]",
		`{"free": 1048576}`:                                 "disk-full(free=1MiB)[n1]",
		`{"file": "a b["}`:                                  "crash(file=a%20b%5B)[n1]",
	} {
		if got := step(t, want[:strings.IndexAny(want, "([")], args, "n1").Name(); got != want {
			t.Errorf("%s is recorded as %s, want %s", args, got, want)
		}
	}
}

func TestCutsHitTheirKindOfLink(t *testing.T) {
	for _, tc := range []struct {
		fault, args string
		victims     []cluster.NodeID
		want        string // the links that lose packets, in one direction
	}{
		{"cut-gateways", "", []cluster.NodeID{"n1"}, "n1>n4 n1>n5"},
		{"cut-leafs", "", []cluster.NodeID{"n6"}, "n1>n6 n2>n6 n3>n6 n6>n7"},
		{"cut-routes", "", []cluster.NodeID{"n4"}, "n4>n5"},
		{"isolate", `{"link": "leaf"}`, []cluster.NodeID{"n2"}, "n2>n6"},
		{"isolate", `{"link": "all"}`, []cluster.NodeID{"n7"}, "n6>n7"},
		{"isolate", `{"link": "client"}`, []cluster.NodeID{"n7"}, ""},
		{"partition", "", []cluster.NodeID{"n4", "n5"}, "n1>n4 n1>n5 n2>n4 n2>n5 n3>n4 n3>n5"},
	} {
		c, f := newWideFake(), step(t, tc.fault, tc.args, tc.victims...)
		i, s := newInjector(c)
		err := i.Run(t.Context(), f, func(context.Context) error {
			lost := slices.DeleteFunc(c.lost(), func(l string) bool { return l[:2] > l[3:] })
			if got := strings.Join(lost, " "); got != tc.want {
				t.Errorf("%s cuts %s, want %s", f.Name(), got, tc.want)
			}
			return nil
		})
		if err != nil || !slices.Equal(s.stages, wholeRun) {
			t.Errorf("%s: %v, stages %v", f.Name(), err, s.stages)
		}
	}
}

func TestClientsOfASingleNodeCanBeCutOff(t *testing.T) {
	c := newFake(1)
	i, _ := newInjector(c)
	if err := i.Run(t.Context(), faults.CutClients()("n1"), func(context.Context) error { return nil }); err != nil {
		t.Error(err)
	}
	c.node("n1").leaky = true
	if err := i.Inject(t.Context(), faults.CutClients()("n1")); !faults.IsProbeError(err) {
		t.Errorf("rules without an effect: %v, want an error of the probe", err)
	}
}

func TestCutOutlastsChangesOfTheCluster(t *testing.T) {
	c := newFake(4)
	late := c.nodes[3]
	c.nodes = c.nodes[:3]
	i, _ := newInjector(c)
	err := i.Run(t.Context(), faults.Isolate()("n1"), func(context.Context) error {
		c.nodes = append(c.nodes, late)
		moved := "192.0.2.99"
		c.node("n2").address.Store(&moved)
		return nil
	})
	if err != nil || len(c.drops) > 0 {
		t.Errorf("after a node has joined and one has moved: %v, and %d rules are left", err, len(c.drops))
	}
}

func TestCutCoversANodeThatJoins(t *testing.T) {
	for _, tc := range []struct {
		victims []cluster.NodeID
		want    string // the nodes that n3 cannot reach
	}{
		{[]cluster.NodeID{"n1"}, "n3>n1"},
		{[]cluster.NodeID{"n1", "n2"}, "n3>n4 n3>n5 n3>n6"}, // its whole cluster
	} {
		c, f := newWideFake(), faults.Partition()(tc.victims...)
		all := c.nodes
		c.nodes = slices.Concat(all[:2], all[3:])
		i, _ := newInjector(c)
		err := i.Run(t.Context(), f, func(ctx context.Context) error {
			c.nodes = all
			err := i.StillOn(ctx, f)
			lost := slices.DeleteFunc(c.lost(), func(l string) bool { return l[:2] != "n3" })
			if got := strings.Join(lost, " "); got != tc.want {
				t.Errorf("%s cuts %s, want %s", f.Name(), got, tc.want)
			}
			return err
		})
		if err != nil || len(c.drops) > 0 {
			t.Errorf("%s: %v, and %d rules are left", f.Name(), err, len(c.drops))
		}
	}
}

func TestOverlappingFaultIsNotBlamed(t *testing.T) {
	i, _ := newInjector(newFake(4))
	err := i.Run(t.Context(), faults.Isolate()("n1"), func(ctx context.Context) error {
		return i.Run(ctx, faults.CutLinks()("n2", "n3"), func(context.Context) error { return nil })
	})
	if err != nil {
		t.Error(err)
	}
}
