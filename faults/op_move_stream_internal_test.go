package faults

import (
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// slowMove is a server whose stream has a replica on n2 until doneAt, and on n3 afterwards.
type slowMove struct {
	Conn
	doneAt time.Time
}

func (slowMove) Close() {}

func (s slowMove) Request(context.Context, string, []byte) ([]byte, error) {
	follower := "n2"
	if time.Now().After(s.doneAt) {
		follower = "n3"
	}
	return fmt.Appendf(nil, `{"config":{},"cluster":{"name":"x","leader":"n1","replicas":[{"name":%q,"current":true}]}}`,
		follower), nil
}

func TestMoveStreamWaitsForASlowCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rec, err := history.NewRecorder(io.Discard)
		if err != nil {
			t.Fatal(err)
		}
		server := slowMove{doneAt: time.Now().Add(4 * time.Minute)}
		f, err := defineMoveStream().Make(Call{Target: Target{Stream: "S"}, Args: []byte(`{"from":"n2"}`),
			Operator: &Operator{Recorder: rec, Connect: func(context.Context, Login) (Conn, error) { return server, nil }}})
		if err != nil {
			t.Fatal(err)
		}
		if err := (&Injector{Cluster: specOnly{}}).Inject(t.Context(), f); err != nil || time.Now().Before(server.doneAt) {
			t.Errorf("the move gives %v, %v before the copy is done", err, time.Until(server.doneAt))
		}
	})
}
