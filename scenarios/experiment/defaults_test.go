package experiment_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/experiment"
)

func TestDefaultLoad(t *testing.T) {
	for _, c := range []struct{ file, load, note string }{
		{"streams: [{name: A}, {name: M, mirror: {name: A}}, {name: CHAOS}]", "publish CHAOS, publish A", ""},
		{"buckets: [{name: a_b}, {name: o, kind: object-store}]", "publish CHAOS, key-value a_b, objects o", ""},
		{"streams: [{name: KV_a, subjects: ['*.new']}]", "publish KV_a", ""},
		{"streams: [{name: A, sealed: true}]", "publish CHAOS", "A: it is sealed"},
		{"streams: [{name: A}]\napp: {run: ./shop}", "publish CHAOS", "your application would get"},
		{"cluster: {leafs: [{name: l, domain: l}]}\n" +
			"streams: [{name: A, subjects: [a]}, {name: A, subjects: [a], cluster: l}]", "publish CHAOS", "another domain"},
	} {
		f, err := experiment.Read(write(t, c.file))
		if err != nil {
			t.Fatal(err)
		}
		var load []string
		for _, l := range f.Load {
			load = append(load, l.Do+" "+l.To)
		}
		if strings.Join(load, ", ") != c.load || !strings.Contains(fmt.Sprint(f.Notes()), c.note) {
			t.Errorf("%s: the load is %q, with the notes %q", c.file, load, f.Notes())
		}
	}
}

func TestNoConsumerBecomesDurableUnawares(t *testing.T) {
	const exported = `{"stream_name": "CHAOS", "config": {"name": "x7"}}`
	for _, c := range []struct{ entry, durable, note string }{
		{"{stream: CHAOS}", "", "CHAOS/ephemeral-2 is ephemeral"},
		{"{stream: CHAOS, name: a, durable_name: ''}", "", "CHAOS/a is ephemeral"},
		{"x.json", "", "CHAOS/x7 is ephemeral"},
		{"{stream: CHAOS, name: a}", "a", ""},
		{"{file: x.json, name: a}", "a", "CHAOS/a durable"},
	} {
		f, err := readWith(t, "consumers: ["+c.entry+"]\nstreams", exported)
		if err != nil {
			t.Fatal(err)
		}
		got := f.Objects[len(f.Objects)-1].ConsumerConfig.Durable
		if got != c.durable || !strings.Contains(fmt.Sprint(f.Notes()), c.note) {
			t.Errorf("%s: the durable name is %q, with the notes %q", c.entry, got, f.Notes())
		}
	}
}
