package faults

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

// settled is a server with the empty stream S and its consumer c, on n1 and n2. It loses the first change.
type settled struct {
	Conn
	changes int
}

func (*settled) Close() {}

func (s *settled) Request(_ context.Context, subject string, _ []byte) ([]byte, error) {
	switch {
	case strings.HasSuffix(subject, ".gone"):
		return []byte(`{"error":{"err_code":10059}}`), nil
	case strings.Contains(subject, ".MSG.GET."):
		return []byte(`{"error":{"err_code":10037}}`), nil
	case !strings.Contains(subject, ".INFO."):
		s.changes++
		if s.changes == 1 {
			return nil, context.DeadlineExceeded
		}
	}
	return []byte(`{"config":{"max_bytes":1536,"max_age":86400000000000,"durable_name":"c","ack_policy":"explicit"},
		"cluster":{"name":"x","leader":"n1","replicas":[{"name":"n2"}]}}`), nil
}

func (specOnly) Nodes() []cluster.Node { return nil }

func TestGoalThatHoldsAlready(t *testing.T) {
	for _, c := range []struct {
		verb, target, args string
		sent               int
		want               error
	}{
		{"edit-stream", "S", `{"set":{"max_bytes":"1.5KB","max_age":"1d"}}`, 2, nil},
		{"edit-consumer", "S/c", `{"set":{"max_bytes":1536}}`, 2, nil},
		{"step-down", "S", `{"preferred":"n1"}`, 0, nil},
		{"purge", "S", ``, 0, nil},
		{"delete-message", "S", `{"seq":3}`, 0, nil},
		{"delete-stream", "gone", ``, 0, nil},
		{"delete-consumer", "S/gone", ``, 0, nil},
		{"move-stream", "S", `{"from":"n3"}`, 0, nil},
		{"peer-remove", "n3", `{"stream":"S"}`, 0, nil},
		{"create-consumer", "S/c", ``, 0, nil},
		{"create-consumer", "S/c", `{"set":{"max_deliver":3}}`, 0, ErrRefused},
		{"purge", "gone", ``, 0, ErrRefused},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, _ := Lookup(c.verb)
			target, errTarget := ParseTarget(c.target, d.On, cluster.Single(3, 0))
			rec, errRecord := history.NewRecorder(io.Discard)
			server := &settled{}
			f, err := d.Make(Call{Target: target, Victims: target.Nodes, Args: []byte(c.args),
				Operator: &Operator{Recorder: rec, Connect: func(context.Context, Login) (Conn, error) { return server, nil }}})
			if err := errors.Join(errTarget, errRecord, err); err != nil {
				t.Fatal(err)
			}
			var last Observation
			injector := &Injector{Cluster: specOnly{},
				Report: func(_ history.Stage, _ Fault, o Observation, _ time.Duration) { last = o }}
			if err := injector.Inject(t.Context(), Noop(f)); !errors.Is(err, cmp.Or(c.want, ErrNotInForce)) {
				t.Errorf("the no-op of %s gives %v", c.verb, err)
			}
			err = injector.Inject(t.Context(), f)
			said := last.InForce && last.Figures[keyGoalAlreadyMet] == 1 && strings.Contains(last.Detail, "held already")
			if !errors.Is(err, c.want) || server.changes != c.sent || said != (c.want == nil) {
				t.Errorf("%s %s gives %v after %d requests: %+v", c.verb, c.args, err, server.changes, last)
			}
		})
	}
}
