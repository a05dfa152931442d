package promise

import (
	"encoding/json"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

func streamIn(t *testing.T, account, site, config string) workload.Object {
	t.Helper()
	o, err := workload.ReadStream([]byte(config))
	if err != nil {
		t.Fatal(err)
	}
	o.Account, o.Cluster = account, site
	return o
}

func consumerOf(t *testing.T, stream, name string) workload.Object {
	t.Helper()
	o, err := workload.ReadConsumer([]byte(`{"stream_name":"` + stream + `","config":{"durable_name":"` + name + `"}}`))
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func hubAndLeaf() cluster.Topology {
	hub := cluster.Numbered(1, 3)
	hub[0].Tags = []string{"ssd"}
	return cluster.Topology{Clusters: []cluster.Site{{Name: "east", Domain: "hub", Nodes: hub},
		{Name: "shop", Domain: "edge", LeafOf: "east", Nodes: cluster.Numbered(4, 1)}}}
}

func TestOriginsAreFoundInOtherAccountsAndDomains(t *testing.T) {
	p := Promises{Account: "APP", Topology: hubAndLeaf(),
		Workloads: []load.Spec{{Do: load.Publish, To: "A"}, {Do: load.Publish, To: "L"}},
		Objects: []workload.Object{
			streamIn(t, "", "", `{"name":"A"}`),
			streamIn(t, "", "shop", `{"name":"L"}`),
			streamIn(t, "", "shop", `{"name":"A","mirror":{"name":"A","external":{"api":"$JS.hub.API"}}}`),
			streamIn(t, "", "", `{"name":"B"}`),
			streamIn(t, "BANK", "", `{"name":"C","sources":[{"name":"B","external":{"api":"app.API"}}]}`),
			streamIn(t, "BANK", "", `{"name":"D","sources":[{"name":"B"}]}`),
		}}
	got := map[string]string{}
	for _, s := range p.streams() {
		got[s.Target] = strings.Join(slices.Collect(maps.Values(s.Use.Origins)), ",")
	}
	if want := map[string]string{"A in edge": "A", "A": "", "L": "", "B": "", "C": "B", "D": ""}; !maps.Equal(got, want) {
		t.Errorf("targets and their origins are %v, want %v", got, want)
	}
}

func TestTheApplicationKeepsItsConsumers(t *testing.T) {
	p := Promises{Workloads: []load.Spec{{Do: load.Consume, To: "A/ours"}},
		Objects: []workload.Object{streamIn(t, "", "", `{"name":"A"}`), consumerOf(t, "A", "ours"), consumerOf(t, "A",
			"its")}}
	for app, want := range map[bool][]string{false: {"ours", "its"}, true: {"ours"}} {
		if p.App = app; !slices.Equal(p.streams()[0].Use.Read, want) {
			t.Errorf("with an application (%t) test clients read %v, want %v", app, p.streams()[0].Use.Read, want)
		}
	}
}

func TestTestClientsLeaveTheConsumerOfACopyAlone(t *testing.T) {
	const origin = `{"name":"A","consumer":{"name":"van","deliver_subject":"road"}}`
	for _, link := range []string{`"mirror":` + origin, `"sources":[` + origin + `]`} {
		p := Promises{Objects: []workload.Object{streamIn(t, "", "", `{"name":"A"}`), streamIn(t, "", "", `{"name":"B"}`),
			streamIn(t, "", "", `{"name":"C",`+link+`}`),
			consumerOf(t, "A", "van"), consumerOf(t, "A", "other"), consumerOf(t, "B", "van")}}
		all := p.streams()
		a, b := all[0].Use.Read, all[1].Use.Read
		if !slices.Equal(a, []string{"other"}) || !slices.Equal(b, []string{"van"}) {
			t.Errorf("with %s, test clients read %q of A and %q of B", link, a, b)
		}
	}
}

func TestCheck(t *testing.T) {
	objects := []workload.Object{streamIn(t, "", "", `{"name":"A"}`),
		streamIn(t, "", "", `{"name":"M","mirror":{"name":"A"}}`), streamIn(t, "", "", `{"name":"L","mirror":{"name":"X"}}`)}
	for want, p := range map[string]Promises{
		"":                 {CopiesComplete: []string{"M"}},
		"no mirror":        {CopiesComplete: []string{"A"}},
		"its origin X":     {CopiesComplete: []string{"L"}},
		"allows lost":      {CopiesComplete: []string{"M"}, AllowLoss: true},
		"no such consumer": {Workloads: []load.Spec{{Do: load.Consume, To: "A/c"}}},
		"nothing to count": {FailedPublishes: new(int)},
	} {
		p.Objects = objects
		if err := p.Check(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestPlacementStaysWhereTheTopologyHasRoom(t *testing.T) {
	for config, want := range map[string]struct{ kept, left string }{
		`{"cluster":"east","tags":["SSD"]}`:          {`{"cluster":"east","tags":["SSD"]}`, ""},
		`{"tags":["!ssd"]},"num_replicas":2`:         {`{"cluster":"","tags":["!ssd"]}`, ""},
		`{"tags":["ssd"]},"num_replicas":3`:          {`null`, "the tags ssd"},
		`{"cluster":"eu-west","tags":["ssd"]}`:       {`{"cluster":"","tags":["ssd"]}`, "the cluster eu-west"},
		`{"cluster":"shop","tags":["ssd","rack:1"]}`: {`{"cluster":"shop"}`, "the tags ssd, rack:1"},
	} {
		o, left := streamIn(t, "", "", `{"name":"A","placement":`+config+`}`).PlacedIn(hubAndLeaf())
		if kept, _ := json.Marshal(o.StreamConfig.Placement); string(kept) != want.kept || left != want.left {
			t.Errorf("%s: kept %s, left out %q", config, kept, left)
		}
	}
}

func TestAStepMeansOneOfTwoNamesakes(t *testing.T) {
	p := Promises{Topology: hubAndLeaf(),
		Objects: []workload.Object{streamIn(t, "", "", `{"name":"A"}`), streamIn(t, "", "shop", `{"name":"A"}`)}}
	for domain, want := range map[string]int{"": 0, "edge": 1} {
		target := faults.Target{Stream: "A", Consumer: "c", Domain: domain}
		p.Steps = []engine.StepSpec{{Verb: "create-consumer", Target: target}}
		if all := p.streams(); len(all[want].consumers) != 1 || len(all[1-want].consumers) != 0 {
			t.Errorf("in the domain %q: the hub gets %q, the leaf %q", domain, all[0].consumers, all[1].consumers)
		}
	}
}

func TestOnlyAFullStreamMayRefusePublishes(t *testing.T) {
	for _, c := range []struct {
		config string
		msgs   uint64 // at the end
		want   bool
	}{
		{`"max_msgs":5,"discard":"new"`, 5, true},
		{`"max_msgs":5,"discard":"new"`, 4, false},
		{`"max_msgs":5`, 5, false},
		{`"max_bytes":550,"discard":"new"`, 5, true},
		{`"max_bytes":550,"discard":"new"`, 4, false},
		{`"max_msgs":5,"discard":"new","retention":"workqueue"`, 0, true}, // its consumer is read at the end
	} {
		rec, err := history.NewRecorder(io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		rec.Last(func(h *history.History) { h.Ops = []history.Op{{Target: "A", Err: errNotStored, Bytes: 60}} })
		rec.Event(history.MetadataEvent("last", history.Metadata{Target: "A", Status: history.StreamFound, Msgs: c.msgs,
			Bytes: 100 * c.msgs, Use: &history.Use{}}))
		p := Promises{Objects: []workload.Object{streamIn(t, "", "", `{"name":"A",`+c.config+`}`), consumerOf(t, "A", "c")}}
		if why := p.WhyRefusesPublishes(&engine.Run{Rec: rec}, "A"); (why != "") != c.want {
			t.Errorf("%s with %d messages: the reason is %q", c.config, c.msgs, why)
		}
	}
}
