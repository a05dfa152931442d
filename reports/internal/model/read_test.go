package model

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/reports/history"
)

func TestGetByTimeIsNotFirm(t *testing.T) {
	var s script
	ask := func(subject, data, answer string) int64 {
		return s.request(subject, history.Message{Data: data}, history.Message{Data: answer}).ID
	}
	const (
		config  = `{"name":"S","subjects":["a"],"num_replicas":1,"retention":"limits","storage":"file"}`
		message = `{"message":{"subject":"a","seq":1,"data":"eA==","time":"2020-01-02T00:00:00Z"}}`
	)
	ask("$JS.API.STREAM.CREATE.S", config, `{"did_create":true,"config":`+config+`}`)
	ask("a", "x", `{"stream":"S","seq":1}`)
	s.now += 60e9
	bySequence := ask("$JS.API.STREAM.MSG.GET.S", `{"seq":1}`, message)
	ask("$JS.API.STREAM.MSG.GET.S", `{"start_time":"2020-01-01T00:00:00Z"}`, message)
	determined := slices.Concat(Check(&s.History, Options{}).DeterminedGets...)
	if !slices.Equal(determined, []int64{bySequence}) {
		t.Errorf("the determined gets are %v", determined)
	}
}
