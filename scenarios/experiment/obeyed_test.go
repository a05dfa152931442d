package experiment_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/plan"
)

func TestSpellingsMeanTheSame(t *testing.T) {
	const file = `
streams: [{name: A, max_age: TIME, max_bytes: SIZE, max_msg_size: SIZE}]
consumers: [{stream: A, name: c, backoff: [TIME], max_bytes: SIZE}]
buckets: [{name: b, ttl: TIME, max_value_size: SIZE}]
load: [{do: publish, to: A, size: 0.5k}, {do: fill, to: B, messages: 1, size: SIZE}]
app: {run: "true"}
faults:
  - {fault: kill, target: followers of A/c, for: TIME, then: TIME}
  - {fault: edit-stream, target: A, set: {max_bytes: SIZE, consumer_limits: {inactive_threshold: TIME}}}
checks: {recovery: TIME, app_start: TIME}`
	want := planOf(t, strings.NewReplacer("TIME", "12h0m0s", "SIZE", "1536").Replace(file))
	for _, size := range []string{"1.5KB", "1.5 KiB", "1.5k", "1536B"} {
		text := strings.NewReplacer("TIME", "0.5d", "SIZE", size).Replace(file)
		got := planOf(t, text)
		if !reflect.DeepEqual(got.Objects, want.Objects) || !reflect.DeepEqual(got.Workloads, want.Workloads) ||
			!reflect.DeepEqual(got.Steps, want.Steps) || !reflect.DeepEqual(got.App.Checks, want.App.Checks) {
			t.Errorf("with %s the plan is %+v, want %+v", size, got, want)
		}
		if !conforms(t, write(t, text)) {
			t.Errorf("the schema refuses the file with %s", size)
		}
	}
	p, err := plan.Parse([]byte(`{"format":"unibus-plan/1","workloads":[{"do":"publish","args":{"size":"4KB"}}]}`))
	if err != nil || string(p.Workloads[0].Args) != `{"size":4096}` {
		t.Errorf("a size in a plan gives %s, %v", p.Workloads, err)
	}
}

func TestOverflowsAndCyclesAreRefused(t *testing.T) {
	const domains = "cluster: {domain: h, leafs: [{name: edge, domain: e}]}\nstreams: [{name: A, cluster: edge"
	for _, c := range [][2]string{
		{"streams: [{name: A, max_age: 14d, max_bytes: -1}]", ""},
		{"faults: [{fault: disk-full, free: 1073741824}, {fault: clock-forward, offset: 1d}]", ""},
		{"streams: [{name: A, max_age: 300y}]", "too large"},
		{"streams: [{name: A, max_bytes: 9999999TB}]", "too large"},
		{"streams: [{name: A, max_msg_size: 4GB}]", "too large"},
		{"faults: [{fault: kill, then: 300y}]", "then cannot be"},
		{"faults: [{fault: reload, set: {jetstream: {max_file: 9999999TB}}}]", "too large"},
		{"streams: [{name: A, mirror: {name: A}}]", "A would copy its own messages from A"},
		{"streams: [{name: A, mirror: {name: B}}, {name: B, mirror: {name: A}}]", "cycle"},
		{"buckets: [{name: a, mirror: {name: b}}, {name: b, mirror: {name: a}}]", "cycle"},
		{"streams: [{name: A, mirror: {name: B}}, {name: B, sources: [{name: C}]}, {name: C, mirror: {name: A}}]", "cycle"},
		{"streams: [{name: A}, {name: B, mirror: {name: A}}, {name: C, mirror: {name: B}}]", ""},
		{"streams: [{name: A, subjects: [a], sources: [{name: B, filter_subject: b}]}, " +
			"{name: B, subjects: [b], sources: [{name: A, filter_subject: a}]}]", ""},
		{domains + "}, {name: A, mirror: {name: A, domain: e}}]", ""},
		{domains + ", mirror: {name: A, domain: h}}, {name: A, mirror: {name: A, domain: e}}]", "cycle"},
	} {
		if _, err := read(t, c[0]); (err == nil) != (c[1] == "") || !strings.Contains(fmt.Sprint(err), c[1]) {
			t.Errorf("%s\ngives %v, want %q", c[0], err, c[1])
		}
	}
}

func TestRatesInTheSimulation(t *testing.T) {
	for _, c := range []struct {
		load, thinned string
		refused       bool
	}{
		{"{do: publish, clients: 20, rate: 20, size: 4KB}, {do: fill, messages: 9}", "", false},
		{"{do: publish, rate: 10}, {do: key-value}", "key-value", false},
		{"{do: publish, rate: 100000}", "", true},
		{"{do: publish, rate: 100, size: 512KB}", "", true},
	} {
		p := planOf(t, "load: ["+c.load+"]")
		err := p.CheckBackend("simulation", nil, nil)
		if (err != nil) != c.refused || p.ThrottledWorkloads() != c.thinned || p.CheckBackend("process", nil, nil) != nil {
			t.Errorf("%s gives %v, and thins %q", c.load, err, p.ThrottledWorkloads())
		}
	}
}

func TestOptionsThatCannotApplyAreRefused(t *testing.T) {
	const reads = "streams: [{name: A}]\nload: [{do: publish, to: A}, {do: consume, to: A/c, %s}]\n"
	consume := func(options, settings string) string {
		return fmt.Sprintf(reads+"consumers: [{stream: A, name: c, %s}]", options, settings)
	}
	remove := func(settings string) string {
		return "load: [{do: key-removal, to: b}]\nbuckets: [{name: o}, {name: b, " + settings + "}]"
	}
	for _, c := range [][2]string{
		{"faults: [{fault: kill, between: 1s}]", "needs the target each"},
		{"faults: [{fault: kill, target: each, between: 2d}]", "0s to 24h"},
		{consume("batch: 5, no_wait: true", "max_batch: 5"), ""},
		{consume("batch: 6", "max_batch: 5"), "max_batch of 5"},
		{consume("batch: -1", ""), "negative"},
		{consume("batch: 1", "deliver_subject: d"), "push consumer"},
		{consume("no_wait: true", "deliver_subject: d"), "push consumer"},
		{fmt.Sprintf(reads, "no_wait: true") + "faults: [{fault: create-consumer, target: A/c, set: {deliver_subject: d}}]",
			"push consumer"},
		{remove("history: 5, ttl: 1m"), ""},
		{remove("mirror: {name: o}"), "origin"},
		{remove("max_value_size: 16"), "max_value_size is 16"},
	} {
		if _, err := read(t, c[0]); (err == nil) != (c[1] == "") || !strings.Contains(fmt.Sprint(err), c[1]) {
			t.Errorf("%s\ngives %v, want %q", c[0], err, c[1])
		}
	}
}
