package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// The rules have their own examples in the package model.
func (example) JetStream() (check.Checker, history.History) {
	var h history.History
	for i, x := range [][3]string{
		{"$JS.API.STREAM.CREATE.S", `{"name":"S"}`, `{"config":{"name":"S"}}`},
		{"S", "a", `{"stream":"S","seq":1}`},
		{"$JS.API.STREAM.MSG.GET.S", `{"seq":1}`, `{"message":{"subject":"S","seq":1,"data":"YQ=="}}`},
		{"$JS.API.STREAM.CREATE.T", `{"name":"T"}`, `{"config":{"name":"T"}}`},
		{"T", "b", `{"stream":"T","seq":1}`},
		{"$JS.API.STREAM.MSG.GET.T", `{"seq":1}`, `{"message":{"subject":"T","seq":1,"data":"Yg=="}}`},
	} {
		id := int64(i + 1)
		h.Ops = append(h.Ops, history.Op{ID: id, Client: "c", Kind: history.Sent, Key: x[0], Invoke: 10 * id,
			Complete: 10*id + 1, Outcome: history.OK, Wire: &history.Wire{Message: history.Message{Data: x[1]},
				Answers: []history.Message{{Data: x[2]}}}})
	}
	return check.JetStream{}, h
}

func TestJetStreamTestsItselfOnEachStream(t *testing.T) {
	c, h := example{}.JetStream()
	if got := check.RunSelfTests(check.Of(c), &h, 1)[0]; !got.Detected || len(got.Result.Witnesses) != 2 {
		t.Errorf("%s: %+v", got.Note, got.Result)
	}
}
