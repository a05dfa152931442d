package faults

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

func TestActionsRefuseBadSteps(t *testing.T) {
	three, one := cluster.Single(3, 1), cluster.Single(1, 0)
	for _, c := range []struct {
		verb, target, args string
		top                cluster.Topology
		want               string
	}{
		{"edit-stream", "S", ``, three, "set"},
		{"edit-stream", "S", `{"set":{"max_ages":"1h"}}`, three, "did you mean max_age?"},
		{"edit-stream", "S", `{"set":{"max_age":"soon"}}`, three, "max_age must be a duration"},
		{"edit-stream", "S", `{"set":{"max_msgs":1.5}}`, three, "max_msgs must be a whole number"},
		{"edit-stream", "S", `{"set":{"subjects":"a"}}`, three, "subjects must be a list"},
		{"recreate-stream", "S", `{"set":{"consumer_limits":{"ack":1}}}`, three, "unknown key ack"},
		{"edit-consumer", "S/c", `{"set":{"filter_subject":"a","filter_subjects":["b"]}}`, three, "not both"},
		{"purge", "S", `{"keep":1,"seq":5}`, three, "not both"},
		{"move-stream", "S", ``, three, "is needed"},
		{"move-stream", "S", `{"cluster":"west"}`, three, "no cluster is called west"},
		{"move-stream", "S", `{"from":"n9"}`, three, "no node is called n9"},
		{"step-down", "meta", ``, one, "single node"},
		{"peer-remove", "n1", ``, one, "single node"},
		{"add-node", "random", ``, three, "must name the new node"},
		{"add-node", "n2", ``, cluster.Single(1, 1), "two or more"},
		{"push-account", "", `{"jwt":"a.b.c"}`, three, "an account's JWT"},
		{"upgrade", "all", ``, three, "to"},
		{"rollout", "all", `{"probe":"healthz"}`, three, "must be a path"},
	} {
		d, _ := Lookup(c.verb)
		target, err := ParseTarget(c.target, d.On, c.top)
		if err == nil {
			err = d.Check(target, json.RawMessage(c.args), c.top)
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s on %s with %s: %v, want %q", c.verb, c.target, c.args, err, c.want)
		}
	}
}

func TestRequirements(t *testing.T) {
	n4 := Target{Nodes: []cluster.NodeID{"n4"}}
	for _, c := range []struct {
		verb   string
		target Target
		args   string
		want   Requirements
	}{
		{"kill", n4, ``, Requirements{}},
		{"add-node", n4, ``, Requirements{Nodes: n4.Nodes}},
		{"step-down", Target{}, ``, Requirements{System: true}},
		{"step-down", Target{Stream: "S"}, ``, Requirements{}},
		{"peer-remove", n4, ``, Requirements{System: true}},
		{"peer-remove", n4, `{"stream":"S"}`, Requirements{}},
		{"rollout", n4, `{"to":"v2.12.4"}`, Requirements{DNS: true, Builds: []string{"v2.12.4"}}},
		{"rollout", n4, `{"keep_address":true}`, Requirements{}},
	} {
		d, _ := Lookup(c.verb)
		if got := d.Requires(c.target, json.RawMessage(c.args)); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s on %s with %s requires %+v, want %+v", c.verb, c.target, c.args, got, c.want)
		}
	}
}

func TestReloadSendsTheDifferenceOfFiles(t *testing.T) {
	var old, next cluster.Settings
	if err := errors.Join(json.Unmarshal([]byte(`{"a":1,"b":2,"js":{"x":1,"y":[1]}}`), &old),
		json.Unmarshal([]byte(`{"a":1,"c":3,"js":{"y":[1],"z":true}}`), &next)); err != nil {
		t.Fatal(err)
	}
	changes := difference(old, next)
	if got := asJSON(changes); got != `{"b":null,"c":3,"js":{"x":null,"z":true}}` {
		t.Errorf("the difference is %s", got)
	}
	if got := cluster.Merged(old, changes); !reflect.DeepEqual(got, next) {
		t.Errorf("the changes lead to %v", got)
	}
}

// scriptedStream is a connection to a server with one stream. update decides what becomes of the
// n-th edit.
type scriptedStream struct {
	Conn
	config  string
	updates int
	update  func(n int) (stored bool, answer string)
}

func (s *scriptedStream) Close() {}

func (s *scriptedStream) Request(_ context.Context, subject string, body []byte) ([]byte, error) {
	if strings.Contains(subject, ".INFO.") {
		return []byte(`{"config":` + s.config + `}`), nil
	}
	s.updates++
	stored, answer := s.update(s.updates)
	if stored {
		s.config = string(body)
	}
	if answer == "" {
		return nil, context.DeadlineExceeded
	}
	return []byte(answer), nil
}

func TestEditAgainstUnreliableServers(t *testing.T) {
	const (
		before   = `{"from_the_future":9007199254740993,"max_age":0}`
		after    = `{"from_the_future":9007199254740993,"max_age":30000000000}`
		accepted = `{"config":` + after + `}`
		noLeader = `{"error":{"err_code":10008}}`
	)
	type script = func(n int) (bool, string)
	for name, c := range map[string]struct {
		update  script
		want    error
		updates int    // 0 for many
		record  string // of the change
	}{
		"an election": {func(n int) (bool, string) {
			return n == 3, []string{noLeader, "", accepted}[n-1]
		}, nil, 3, "seen"},
		"a lost answer":   {func(int) (bool, string) { return true, "" }, nil, 1, "seen"},
		"a false answer":  {func(int) (bool, string) { return false, accepted }, ErrNotInForce, 1, "maybe"},
		"never a leader":  {func(int) (bool, string) { return false, noLeader }, ErrNotInForce, 0, "maybe"},
		"an older server": {func(int) (bool, string) { return false, `{"config":` + before + `}` }, ErrRefused, 1, "maybe"},
		"a refusal":       {func(int) (bool, string) { return false, `{"error":{"err_code":10052}}` }, ErrRefused, 1, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &scriptedStream{config: before, update: c.update}
			record, err := editScripted(t, s)
			if !errors.Is(err, c.want) || IsProbeError(err) != errors.Is(c.want, ErrNotInForce) || record != c.record ||
				c.updates > 0 && s.updates != c.updates || err == nil && s.config != after {
				t.Errorf("%s: %v after %d requests; the record is %q, and the stream has %s", name, err, s.updates, record,
					s.config)
			}
		})
	}
}

func editScripted(t *testing.T, s *scriptedStream) (record string, err error) {
	t.Helper()
	rec, err := history.NewRecorder(io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	f, err := defineEditStream().Make(Call{Target: Target{Stream: "S"}, Args: []byte(`{"set":{"max_age":"30s"}}`),
		Operator: &Operator{Recorder: rec, Connect: func(context.Context, Login) (Conn, error) { return s, nil }}})
	if err != nil {
		t.Fatal(err)
	}
	err = (&Injector{Cluster: specOnly{}}).Inject(t.Context(), f)
	rec.Last(func(h *history.History) {
		for _, c := range history.Changes(h) {
			record += map[bool]string{true: "seen", false: "maybe"}[c.Seen]
		}
	})
	return record, err
}

// specOnly is a cluster of the usual shape, without nodes.
type specOnly struct{ cluster.Cluster }

func (specOnly) Spec() cluster.Spec { return cluster.Spec{} }

func TestReloadTakesEverySpelling(t *testing.T) {
	f, err := defineReload().Make(Call{
		Args: []byte(`{"set":{"max_payload":"1.5MB","jetstream":{"sync_interval":"1d"},"password":"1d"}}`)})
	if err != nil {
		t.Fatal(err)
	}
	const want = `{"jetstream":{"sync_interval":"24h0m0s"},"max_payload":1572864,"password":"1d"}`
	if got := asJSON(f.(*action).op.(*reload).Set); got != want {
		t.Errorf("the changes are %s", got)
	}
}

func TestTimeIsSetAsTheServerReportsIt(t *testing.T) {
	const written = "2030-01-31 18:00:00+00:00"
	set, err := consumerSchema.read(config{"pause_until": written, "description": written})
	if err != nil || set["pause_until"] != "2030-01-31T18:00:00Z" || set["description"] != written {
		t.Errorf("got %v, %v", set, err)
	}
}
