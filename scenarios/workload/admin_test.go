package workload_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
)

// TestOperatorActions plays the actions on data, each first as a no-op, against one real server.
func TestOperatorActions(t *testing.T) {
	t.Parallel()
	ctx, b := newTestbed(t, 1)
	b.start(ctx, t)
	fillOrders(ctx, t, b)
	operator := b.env.Operator()
	injector := &faults.Injector{Cluster: b, Limits: faults.Limits{InForce: time.Nanosecond}}
	for _, step := range []struct{ verb, target, args, refused, changes string }{
		{"edit-stream", "ORDERS", `{"set":{"max_age":"1h","max_msgs":0}}`, "", "edited"},
		{"edit-stream", "ORDERS", `{"set":{"storage":"memory"}}`, "can not change storage type", ""},
		{"create-consumer", "ORDERS/ship", `{"set":{"filter_subject":"o.a","backoff":["1s","2s"]}}`, "", "created"},
		{"edit-consumer", "ORDERS/ship", `{"set":{"filter_subjects":["o.a","o.b"]}}`, "", "edited"},
		{"pause-consumer", "ORDERS/ship", ``, "", "edited"},
		{"purge", "ORDERS", `{"seq":3}`, "", "purged 1-2"},
		{"backup-stream", "ORDERS", ``, "", ""},
		{"purge", "ORDERS", `{"subject":"o.b","keep":1}`, "", "purged 4-9"},
		{"delete-message", "ORDERS", ``, "", "purged 10-10"},
		{"recreate-stream", "ORDERS", `{"set":{"retention":"never"}}`, "the server says", "deleted 3-10, created, created"},
		{"recreate-stream", "ORDERS", `{"set":{"description":"new"}}`, "", "deleted, created, created"},
		{"delete-consumer", "ORDERS/ship", ``, "", "deleted"},
		{"restore-stream", "ORDERS", ``, "", "deleted, restored 3-10"},
		{"reload", "n1", `{"set":{"max_payload":65536}}`, "", ""},
		{"reload", "n1", `{"set":{"max_paylod":1}}`, `unknown field "max_paylod"`, ""},
		{"delete-stream", "ORDERS", ``, "", "deleted 3-10"},
	} {
		d, _ := faults.Lookup(step.verb)
		target, err := faults.ParseTarget(step.target, d.On, b.Spec().Layout())
		if err != nil {
			t.Fatal(err)
		}
		perform := func(wrap func(faults.Fault) faults.Fault) error {
			f, err := d.Make(faults.Call{Target: target, Victims: target.Nodes, Args: json.RawMessage(step.args),
				Operator: operator})
			if err != nil {
				t.Fatal(err)
			}
			return injector.Inject(ctx, wrap(f))
		}
		before := len(b.changes())
		if err := perform(faults.Noop); !errors.Is(err, faults.ErrNotInForce) {
			t.Fatalf("the no-op of %s %s gives %v", step.verb, step.args, err)
		}
		err = perform(func(f faults.Fault) faults.Fault { return f })
		refused := errors.Is(err, faults.ErrRefused) && !faults.IsProbeError(err) &&
			strings.Contains(err.Error(), step.refused)
		if step.refused == "" && err != nil || step.refused != "" && !refused {
			t.Fatalf("%s %s gives %v, want %q", step.verb, step.args, err, step.refused)
		}
		if got := describeChanges(b.changes()[before:]); got != step.changes {
			t.Errorf("%s %s recorded %q, want %q", step.verb, step.args, got, step.changes)
		}
	}
	edit := b.changes()[0]
	if !strings.Contains(edit.Before, `"max_age":0`) || !strings.Contains(edit.After, `"max_age":3600000000000`) ||
		!strings.Contains(edit.After, `"description":"stays"`) {
		t.Errorf("the edit made %s of %s", edit.After, edit.Before)
	}
	if slices.ContainsFunc(b.changes(), func(c history.Change) bool { return !c.Seen || c.From <= 0 || c.To < c.From }) {
		t.Errorf("a change has no window: %+v", b.changes())
	}
}

// fillOrders creates a stream with ten messages: odd sequences are of o.a, even ones of o.b.
func fillOrders(ctx context.Context, t *testing.T, b *testbed) {
	t.Helper()
	err := b.env.With(ctx, "filler", func(c *workload.Client) error {
		_, err := c.JS.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Description: "stays",
			Subjects: []string{"o.*"}})
		for i := 0; i < 10 && err == nil; i++ {
			_, err = c.JS.Publish(ctx, []string{"o.a", "o.b"}[i%2], nil)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (b *testbed) changes() (all []history.Change) {
	b.rec.Last(func(h *history.History) { all = history.Changes(h) })
	return all
}

func describeChanges(changes []history.Change) string {
	var words []string
	for _, c := range changes {
		words = append(words, strings.TrimSuffix(fmt.Sprintf("%s %d-%d", c.Kind, c.FirstSeq, c.LastSeq), " 0-0"))
	}
	return strings.Join(words, ", ")
}
