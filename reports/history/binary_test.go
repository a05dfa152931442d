package history_test

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/unibus/unibus/reports/history"
)

func TestBinaryPayloadsSurviveTheFile(t *testing.T) {
	wire := func() *history.Wire {
		return &history.Wire{Message: history.Message{Data: "\xff\x00\xfe"},
			Answers: []history.Message{{Data: "text"}, {Data: "\x80"}}}
	}
	var file bytes.Buffer
	r, err := history.NewRecorder(&file)
	if err != nil {
		t.Fatal(err)
	}
	op := &history.Op{Kind: history.Sent, Key: "s", Outcome: history.OK, Wire: wire()}
	r.Invoke(op)
	r.Complete(op)
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	h, err := history.Read(&file)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(h.Ops[0].Wire, wire()) || !reflect.DeepEqual(op.Wire, wire()) {
		t.Errorf("the file has %+v and the recorder %+v, want %+v", h.Ops[0].Wire, op.Wire, wire())
	}
}
