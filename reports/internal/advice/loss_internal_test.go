package advice

import (
	"testing"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// scriptLoss returns the failure of a script whose only node is killed at 10 s, and then lacks the stream.
func scriptLoss(storage string) Failure {
	config := `{"name":"S","storage":"` + storage + `"}`
	events := faultEvents("kill", []string{"n1"})
	healed, converged := events[1], history.ConvergedEvent("after the kill", history.Convergence{OK: true})
	healed.Stage, converged.At = history.StageHealed, int64(20*time.Second)
	h := &history.History{Events: append(events, healed, converged)}
	request := func(at time.Duration, subject, body, answer string) {
		h.Ops = append(h.Ops, history.Op{ID: int64(len(h.Ops) + 1), Client: "c", Node: "n1", Kind: history.Sent,
			Key: subject, Invoke: int64(at), Complete: int64(at) + 1, Outcome: history.OK, Wire: &history.Wire{
				Message: history.Message{Data: body}, Answers: []history.Message{{At: int64(at) + 1, Data: answer}}}})
	}
	request(time.Second, "$JS.API.STREAM.CREATE.S", config, `{"config":`+config+`}`)
	request(2*time.Second, "S", "a", `{"stream":"S","seq":1}`)
	request(200*time.Second, "$JS.API.STREAM.INFO.S", "", `{"error":{"code":404,"err_code":10059}}`)
	model := check.JetStream{NoLoss: true}
	result := check.Judge(model, h)
	return Failure{Spec: check.Of(model), Result: result, Loss: check.Of(model).Harm(result) == check.HarmLost, History: h}
}

func TestALossIsUnavoidableOnlyIfTheConfigurationCannotSurviveTheFaults(t *testing.T) {
	alsoLater, alsoInvented := failure("", lost, memory, "", killAll), failure("", lost, memory, "", killAll)
	alsoLater.Result.Further = []check.Witness{{At: int64(time.Minute)}}
	alsoInvented.Result.OtherCodes = []string{check.CodeNeverSent}
	for name, c := range map[string]struct {
		failure Failure
		want    bool
	}{
		"memory, all nodes killed": {failure("", lost, memory, "", killAll), true},
		"memory, one node killed":  {failure("", lost, memory, "", "kill n1"), false},
		"files, all nodes killed":  {failure("", lost, "", "", killAll), false},
		"memory, and a later loss": {alsoLater, false},
		"memory, and another bug":  {alsoInvented, false},
		"a script, in memory":      {scriptLoss("memory"), true},
		"a script, in files":       {scriptLoss("file"), false},
	} {
		if got := c.failure.Unavoidable(); !c.failure.Loss || got != c.want {
			t.Errorf("%s: unavoidable is %t for %+v", name, got, c.failure.Result)
		}
	}
}
