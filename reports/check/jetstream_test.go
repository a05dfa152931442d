package check_test

import (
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
	} {
		id := int64(i + 1)
		h.Ops = append(h.Ops, history.Op{ID: id, Client: "c", Kind: history.Sent, Key: x[0], Invoke: 10 * id,
			Complete: 10*id + 1, Outcome: history.OK, Wire: &history.Wire{Message: history.Message{Data: x[1]},
				Answers: []history.Message{{Data: x[2]}}}})
	}
	return check.JetStream{}, h
}
