package load_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// specs reads lines such as `publish A {"size": 1}`.
func specs(lines ...string) (all []load.Spec) {
	for _, line := range lines {
		words := append(strings.SplitN(line, " ", 3), "", "")
		all = append(all, load.Spec{Do: words[0], To: words[1], Args: json.RawMessage(words[2])})
	}
	return all
}

// with is a plan with these streams and consumers.
func with(t *testing.T, exported ...string) (c load.Context) {
	t.Helper()
	for _, text := range exported {
		read := workload.ReadStream
		if strings.Contains(text, "stream_name") {
			read = workload.ReadConsumer
		}
		o, err := read([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		c.Objects = append(c.Objects, o)
	}
	return c
}

func mustMake(t *testing.T, c load.Context, lines ...string) load.Set {
	t.Helper()
	set, err := load.Make(specs(lines...), c)
	if err != nil {
		t.Fatal(err)
	}
	return set
}

const (
	plain  = `{"name": "A", "subjects": ["a.>"]}`
	short  = `{"name": "A", "subjects": ["a.>"], "max_msgs": 10}`
	timers = `{"name": "A", "subjects": ["timer.*", "due.*"], "retention": "workqueue", "allow_msg_schedules": true}`
	copied = `{"name": "C", "sources": [{"name": "A", "filter_subject": "due.*"}]}`
)

func TestBadSpecsAreRefused(t *testing.T) {
	for _, c := range []struct {
		stream, want string
		specs        []string
	}{
		{"", "no workload has that name", []string{"publsh"}},
		{"", "does not run on plain nats-server", []string{"users"}},
		{"", "not a valid stream", []string{"publish a.b"}},
		{"", "takes no target", []string{"core A"}},
		{"", "it has clients, rate, size", []string{`publish A {"sise": 1}`}},
		{"", "cannot be negative", []string{`publish A {"rate": -1}`}},
		{"", "the limit is 1", []string{`publish A {"repeat": 2}`}},
		{"", "the limit is 1m", []string{`schedule A {"within": "2m"}`}},
		{"", "messages is missing", []string{"fill A"}},
		{"", "limit of 1 GiB", []string{`fill A {"messages": 1000000, "size": 2000}`}},
		{"", "records, and the limit is", []string{`fill A {"messages": 1000000}`, "ordered-consumer A"}},
		{"", "not a valid subject", []string{`publish A {"subjects": ["a..b"]}`}},
		{"", "set Nats-Msg-Id themselves", []string{`publish A {"headers": {"Nats-Msg-Id": "x"}}`}},
		{"", "requires at least 1s", []string{`publish A {"ttl": "10ms"}`}},
		{"", "no cluster or node has that name", []string{`request price {"answers_at": "leaf2"}`}},
		{"", "not both", []string{`request price {"answers_at": "n2", "new_inbox": true}`}},
		{"", "nothing creates the stream", []string{"ordered-consumer A"}},
		{"", "publish writes there too", []string{"publish A", "append A"}},
		{"", `no feature is called "prge"`, []string{`jetstream  {"features": ["prge"]}`}},
		{"", "in the list twice", []string{"core", "core"}},
		{plain, "does not store b.c", []string{`publish A {"subjects": ["b.c"]}`}},
		{plain, "set allow_msg_ttl", []string{`publish A {"ttl": "1s"}`}},
		{plain, "set allow_msg_schedules", []string{"schedule A"}},
		{plain, "keeps jobs that are done", []string{"work-queue A"}},
		{plain, "its own settings", []string{"purges A"}},
		{plain, "would answer too", []string{"request a.b"}},
		{`{"name": "A", "subjects": ["a"], "subject_transform": {"dest": "b"}}`, "cannot predict",
			[]string{"append A"}},
		{timers, "does not allow ordered consumers", []string{"ordered-consumer A"}},
		{timers, "does not store late", []string{`schedule A {"target": "late"}`}},
		{copied, "publish to its origin", []string{"publish C"}},
	} {
		_, err := load.Make(specs(c.specs...), with(t, slices.DeleteFunc([]string{c.stream}, func(s string) bool {
			return s == ""
		})...))
		if mistake := (*load.Error)(nil); !errors.As(err, &mistake) || !strings.Contains(mistake.Error(), c.want) {
			t.Errorf("%q: %v, want %q", c.specs, err, c.want)
		}
	}
}

func TestFormerNamesMeanTheSame(t *testing.T) {
	for former, name := range map[string]string{"stream": "publish", "kv": "key-value", "appends": "append"} {
		if got := mustMake(t, load.Context{}, former)[0].Do; got != name {
			t.Errorf("%s is %s, want %s", former, got, name)
		}
	}
}

func TestPublishersReachWhatOthersSelect(t *testing.T) {
	c := with(t, plain, `{"stream_name": "A", "config": {"durable_name": "d", "filter_subject": "a.sent"}}`, copied)
	w := mustMake(t, c, "publish A")[0].Clients[0].(*workload.Streams)
	if want := []string{"a.sent", "due.*"}; !w.Follow || !slices.Equal(w.Filters, want) {
		t.Errorf("they follow the stream: %t, with the filters %q; want %q", w.Follow, w.Filters, want)
	}
}

func TestClientsGoWhereTheirStreamIs(t *testing.T) {
	c := with(t, plain)
	c.Topology = cluster.Topology{Clusters: []cluster.Site{{Name: "hub", Nodes: cluster.Numbered(1, 3)},
		{Name: "edge", LeafOf: "hub", Domain: "far", Nodes: cluster.Numbered(4, 1)}}}
	c.Objects[0].Cluster, c.Objects[0].Account = "edge", "SHOP"
	for from, want := range map[string]workload.Scope{
		"": {Account: "SHOP", At: "edge"}, "n4": {Account: "SHOP", At: "n4"},
		"hub": {Account: "SHOP", At: "hub", Domain: "far"},
	} {
		set, err := load.Make([]load.Spec{{Do: load.Publish, To: "A", Account: "SHOP", From: from}}, c)
		if err != nil {
			t.Fatal(err)
		}
		if _, got := workload.Unwrap(set.Clients()[0]); got != want || set[0].ComparedStreams[0] != "SHOP/A in far" {
			t.Errorf("from %q: %+v with the replicas %q, want %+v", from, got, set[0].ComparedStreams, want)
		}
	}
}

func TestStreamsOfOneNameDoNotMix(t *testing.T) {
	const mirror = `{"name": "A", "mirror": {"name": "A"}}`
	const reader = `{"stream_name": "A", "config": {"durable_name": "d"}}`
	to := func(do, to, from string) load.Spec { return load.Spec{Do: do, To: to, From: from} }
	hub, other := to(load.Publish, "A", "hub"), load.Spec{Do: load.Publish, To: "A", Account: "BANK"}
	for _, c := range []struct {
		onLeaf string
		specs  []load.Spec
		want   string // the places of their streams, or a part of the error
	}{
		{mirror, []load.Spec{to(load.Publish, "A", "edge"), to(load.Consume, "A/d", "")}, `["" "edge"]`},
		{mirror, []load.Spec{to(load.OrderedConsumer, "A", "edge")}, `["edge"]`},
		{mirror, []load.Spec{to(load.Publish, "B", "edge"), to(load.Publish, "B", "hub")}, `["edge" "edge"]`},
		{mirror, []load.Spec{hub, to(load.OrderedConsumer, "A", "edge")}, "a workload in another domain"},
		{mirror, []load.Spec{hub, other}, "a workload in another account"},
		{`{"name": "A", "subjects": ["b.>"]}`, []load.Spec{hub, to(load.Publish, "A", "n4")}, "a workload in another domain"},
		{plain, []load.Spec{hub}, "the same name and subjects"},
	} {
		ctx := with(t, plain, c.onLeaf, reader)
		ctx.Topology = cluster.Topology{Clusters: []cluster.Site{{Name: "hub", Nodes: cluster.Numbered(1, 3)},
			{Name: "edge", LeafOf: "hub", Domain: "far", Nodes: cluster.Numbered(4, 1)}}}
		ctx.Objects[1].Cluster, ctx.Objects[2].Cluster = "edge", "edge"
		got := fmt.Sprintf("%q", load.Places(c.specs, ctx))
		if _, err := load.Make(c.specs, ctx); err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%v: got %s, want %s", c.specs, got, c.want)
		}
	}
}

// judged returns the checkers of the last workload's claims after these changes, and what was not examined.
func judged(t *testing.T, set load.Set, changes ...history.Change) (checkers, unexamined string) {
	t.Helper()
	rec, err := history.NewRecorder(io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range changes {
		rec.Event(c.Event())
	}
	r := &engine.Run{Rec: rec}
	var names []string
	for _, c := range set[len(set)-1].Claims(r) {
		names = append(names, c.Spec.Checker)
	}
	return strings.Join(names, " "), strings.Join(r.Unexamined(), " ")
}

func TestClaimsKnowWhatElseChangesTheStream(t *testing.T) {
	change := func(kind history.ChangeKind, stream, consumer, after string) []history.Change {
		return []history.Change{{Kind: kind, Stream: stream, Consumer: consumer, Before: "{}", After: after}}
	}
	purged, deleted := change(history.ChangePurged, "A", "", ""), change(history.ChangeDeleted, "A", "", "")
	follow, repeat := []string{"publish A", "ordered-consumer A"}, []string{`publish A {"repeat": 0.1}`}
	for name, c := range map[string]struct {
		streams, specs       []string
		changes              []history.Change
		checkers, unexamined string
	}{
		"append, moved":    {nil, []string{"append A"}, change(history.ChangeMoved, "A", "", ""), "appends", ""},
		"append, purged":   {nil, []string{"append A"}, purged, "", "a step purged A"},
		"another's purged": {nil, []string{"append B"}, purged, "appends", ""},
		"bucket, scaled": {nil, []string{"kv b"}, change(history.ChangeEdited, "KV_b", "", `{"num_replicas": 1}`),
			"kv-linearizable kv-durable", ""},
		"bucket, limited": {nil, []string{"kv b"}, change(history.ChangeEdited, "KV_b", "", `{"max_age": 1}`),
			"", "changed max_age of KV_b"},
		"bucket with a TTL": {[]string{`{"name": "KV_b", "max_age": 1000000000}`}, []string{"kv b"}, nil,
			"", "deleted after 1s"},
		"workers deleted": {nil, []string{"work-queue A"}, change(history.ChangeDeleted, "A", "workers", ""),
			"", "deleted A/workers"},
		"a third interest": {nil, []string{"interest A"}, change(history.ChangeCreated, "A", "x", ""), "", "created A/x"},
		"origin recreated": {nil, []string{"mirror A"}, deleted, "", "deleted A"},
		"repeats, purged":  {nil, repeat, purged, "stream-accounting", "claim deduplicated"},
		"followed":         {nil, follow, nil, "consumer", ""},
		"followed, purged": {nil, follow, purged, "followed", ""},
		"followed, short":  {[]string{short}, follow, nil, "followed", ""},
		"followed, a copy": {[]string{copied}, []string{"ordered-consumer C"}, nil, "followed", ""},
		"followed, gone":   {nil, follow, deleted, "", "deleted A"},
		"sourced timers":   {[]string{timers, copied}, []string{"schedule A"}, nil, "schedules", ""},
		"purged timers":    {[]string{timers}, []string{"schedule A"}, purged, "schedules", "that are gone from A"},
	} {
		checkers, unexamined := judged(t, mustMake(t, with(t, c.streams...), c.specs...), c.changes...)
		if checkers != c.checkers || !strings.Contains(unexamined, c.unexamined) || c.unexamined == "" && unexamined != "" {
			t.Errorf("%s: %q, and not examined %q; want %q and %q", name, checkers, unexamined, c.checkers, c.unexamined)
		}
	}
}

func TestChangeToAnotherStreamOfTheSameNameRelaxesNoClaim(t *testing.T) {
	ctx := with(t, timers, `{"name": "A", "subjects": ["b.>"]}`, `{"name": "A", "subjects": ["c.>"]}`)
	ctx.Topology = cluster.Topology{Clusters: []cluster.Site{{Name: "hub", Nodes: cluster.Numbered(1, 3)},
		{Name: "edge", LeafOf: "hub", Domain: "far", Nodes: cluster.Numbered(4, 1)}}}
	ctx.Objects[0].StreamConfig.Retention = workload.LimitsPolicy
	ctx.Objects[1].Account = "OTHER"
	ctx.Objects[2].Cluster = "edge"
	for _, spec := range []string{`publish A {"repeat": 0.1}`, "ordered-consumer A", "schedule A"} {
		set := mustMake(t, ctx, spec)
		undisturbed, _ := judged(t, set)
		for _, c := range []struct {
			account, domain string
			relaxes         bool
		}{{"", "", true}, {cluster.DefaultAccount, "", true}, {"OTHER", "", false}, {"", "far", false}} {
			deleted := history.Change{Kind: history.ChangeDeleted, Stream: "A", Account: c.account, Domain: c.domain}
			if checkers, _ := judged(t, set, deleted); (checkers != undisturbed) != c.relaxes {
				t.Errorf("%s after a deletion in account %q and domain %q: checkers %q, and %q without it",
					spec, c.account, c.domain, checkers, undisturbed)
			}
		}
	}
}
