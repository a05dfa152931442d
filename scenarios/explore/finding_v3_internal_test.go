package explore

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestFaultsOfFormat3KeepTheirMeaning(t *testing.T) {
	const minute = Offset(time.Minute)
	left := map[string]bool{}
	for kind := range v3Verbs {
		left[kind] = true
	}
	for fault, want := range map[v3Fault]string{
		{Kind: "kill"}:       "kill on n3",
		{Kind: "stop"}:       "stop on n3",
		{Kind: "pause"}:      "pause on n3",
		{Kind: "torn-write"}: "torn-write on n3",
		{Kind: "wipe"}:       "wipe on n3",
		{Kind: "wrong-disk"}: "wrong-disk on n3",
		{Kind: "isolate"}:    "isolate (link: all) on n3",
		{Kind: "partition"}:  "isolate on n3",
		{Kind: "cut-link"}:   "cut-links on n3 n1",
		{Kind: "reset"}:      "reset-connections (link: all) on n3",
		{Kind: "slow-link"}:  "latency (delay: 60ms, direction: both, jitter: 20ms, link: all, loss: 3) on n3",

		{Kind: "disk-full"}:   "disk-full (restart: true) on n3",
		{Kind: "write-error"}: "write-error (restart: true) on n3",
		{Kind: "fsync-error"}: "fsync-error (restart: true) on n3",
		{Kind: "slow-fsync"}:  "slow-fsync (delay: 500ms, jitter: 500ms) on n3",

		{Kind: "power-failure", Keep: 30}:                "power-failure (keep: 30) on n3",
		{Kind: "crash", File: "snap", Step: 2, Keep: -1}: "crash (file: snap, within: 0s, write: 2) on n3",
		{Kind: "crash", Keep: 30}:                        "crash (keep: 50, power_failure: true, within: 0s, write: 1) on n3",
		{Kind: "damage", Step: 7}:                        "damage (file: *, pick: 7) on n3",
		{Kind: "clock-forward", Ahead: minute}:           "clock-forward (offset: 1m0s) on n3",
		{Kind: "clock-back", Ahead: -minute}:             "clock-back (offset: 1m0s) on n3",
	} {
		delete(left, fault.Kind)
		fault.Node = 3
		run := Run{Steps: must(v3Steps([]v3Fault{fault}, three.Members()))(t)}
		if got := run.Lines(); len(got) != 1 || !strings.HasSuffix(got[0], "s  "+want) || !isDirect(run.Steps[0]) {
			t.Errorf("%+v becomes %q, want the direct step %q", fault, got, want)
		}
	}
	if len(left) > 0 {
		t.Errorf("these kinds have no case: %v", left)
	}
}

func TestImpossibleFaultsOfFormat3(t *testing.T) {
	for _, fault := range []v3Fault{{Kind: "kill", Node: 4}, {Kind: "kill"}, {Kind: "flood", Node: 1},
		{Kind: "crash", Node: 1, Step: -1}} {
		if steps, err := v3Steps([]v3Fault{fault}, three.Members()); err == nil {
			t.Errorf("%+v is accepted as %+v", fault, steps)
		}
	}
	onOneNode := []v3Fault{{Kind: "partition", Node: 1}, {Kind: "cut-link", Node: 1}, {Kind: "kill", Node: 1}}
	got := Run{Steps: must(v3Steps(onOneNode, three.Members()[:1]))(t)}.Lines()
	if want := []string{"  0.000s  kill on n1"}; !slices.Equal(got, want) {
		t.Errorf("a single node has the steps %q, want %q", got, want)
	}
}
