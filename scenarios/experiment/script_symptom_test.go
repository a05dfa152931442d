package experiment_test

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

func TestSymptomsTellFailuresApart(t *testing.T) {
	f, err := readScript(t, "{info: S, want: {messages: 3, deleted: [2, 5]}}")
	if err != nil {
		t.Fatal(err)
	}
	step := f.Plan().Script.Steps[2]
	for answer, want := range map[string]string{
		`{"state":{"messages":1,"deleted":[2,5]}}`:              "state.messages is too low",
		`{"state":{"messages":2,"deleted":[2,5]}}`:              "state.messages is too low",
		`{"state":{"messages":4,"deleted":[2,5]}}`:              "state.messages is too high",
		`{"state":{"messages":3,"deleted":[2]}}`:                "state.deleted has too few items",
		`{"state":{"messages":3,"deleted":[2,6]}}`:              "state.deleted differs",
		`{"state":{"messages":4}}`:                              "state.messages is too high, state.deleted is absent",
		`{"state":{"messages":3,"deleted":[2,5]}}`:              "too late",
		`{"error":{"err_code":10071,"description":"last: 12"}}`: "error 10071 (last: N)",
	} {
		if got := step.Expect.Symptom(script.ReplyTo(step.Subject, []*nats.Msg{{Data: []byte(answer)}})); got != want {
			t.Errorf("%s has the symptom %q, want %q", answer, got, want)
		}
	}
}
