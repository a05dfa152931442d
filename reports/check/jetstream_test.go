package check_test

import (
	"testing"
	"time"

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

// JetStreamFeatures has everything that the model's forgeries need: a memory stream with a size limit and atomic
// batches, and a consumer with a start time that drops a message. Both were updated.
func (example) JetStreamFeatures() (check.Checker, history.History) {
	const (
		stream   = `{"name":"S","storage":"memory","max_msg_size":100,"allow_atomic":true}`
		consumer = `{"durable_name":"C","ack_policy":"explicit","max_deliver":1,"deliver_policy":"by_start_time",` +
			`"opt_start_time":"2026-01-01T00:00:00Z"}`
		described = `{"config":` + stream + `,"state":{"messages":1,"bytes":18,"first_seq":1,"last_seq":1}}`
		step      = int64(2 * time.Second)
	)
	var h history.History
	add := func(kind history.Kind, subject, data string, subscription uint64, answers ...history.Message) {
		id := int64(len(h.Ops) + 1)
		for i := range answers {
			answers[i].At = step*id + 1
		}
		h.Ops = append(h.Ops, history.Op{ID: id, Client: "c", Node: "n1", Kind: kind, Key: subject, Prev: subscription,
			Invoke: step * id, Complete: step*id + 1, Outcome: history.OK,
			Wire: &history.Wire{Message: history.Message{Data: data}, Answers: answers}})
	}
	request := func(subject, data, answer string) { add(history.Sent, subject, data, 0, history.Message{Data: answer}) }
	add(history.Subscribe, check.MaxDeliveriesAdvisories, "", 0)
	request("$JS.API.STREAM.CREATE.S", stream, `{"config":`+stream+`}`)
	request("$JS.API.STREAM.UPDATE.S", stream, `{"config":`+stream+`}`)
	request("$JS.API.CONSUMER.CREATE.S.C", `{"config":`+consumer+`}`, `{}`)
	request("$JS.API.CONSUMER.CREATE.S.C", `{"action":"update","config":`+consumer+`}`, `{}`)
	request("S", "a", `{"stream":"S","seq":1}`)
	add(history.Sent, "$JS.API.CONSUMER.MSG.NEXT.S.C", "", 0,
		history.Message{Subject: "S", Data: "a", Reply: "$JS.ACK.S.C.1.1.1.1767225600000000000.0"})
	add(history.Received, "advisory", `{"stream":"S","consumer":"C","stream_seq":1}`, 1)
	h.Events = []history.Event{{Kind: "mark", Name: "audit", At: step*int64(len(h.Ops)) + step/2}}
	request("$JS.API.CONSUMER.INFO.S.C", "", `{"config":`+consumer+`,"delivered":{"consumer_seq":1,"stream_seq":1}}`)
	request("$JS.API.STREAM.MSG.GET.S", `{"seq":1}`,
		`{"message":{"subject":"S","seq":1,"data":"YQ==","time":"2026-01-01T00:00:00Z"}}`)
	request("$JS.API.STREAM.INFO.S", "", described)
	add(history.Unsubscribe, check.MaxDeliveriesAdvisories, "", 1)
	return check.JetStream{NoLoss: true}, h
}
