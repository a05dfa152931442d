package app

import (
	"testing"

	"github.com/unibus/unibus/reports/history"
)

func TestVerifyIsRerunIfARequestWasProcessedMeanwhile(t *testing.T) {
	const startedAt = 100
	delivery := func(at int64, seq uint64, values ...string) *history.Traffic {
		return &history.Traffic{At: at, Kind: history.AppDeliver, Stream: "ORDERS", Seq: seq, Values: values}
	}
	ack := func(at int64, seq uint64) *history.Traffic {
		return &history.Traffic{At: at, Kind: history.AppAck, Stream: "ORDERS", Seq: seq, Text: history.SaidAck}
	}
	for name, c := range map[string]struct {
		traffic []*history.Traffic
		want    bool
	}{
		"acked before the command":   {[]*history.Traffic{delivery(90, 1, "v"), ack(99, 1)}, false},
		"acked during the command":   {[]*history.Traffic{delivery(90, 1, "v"), ack(101, 1)}, true},
		"arrived during the command": {[]*history.Traffic{delivery(101, 1, "v")}, true},
		"a message without a request": {
			[]*history.Traffic{delivery(90, 1, "v"), ack(91, 1), delivery(101, 2), ack(102, 2)}, false},
	} {
		if got := workedOnRequestSince(&history.History{Traffic: c.traffic}, startedAt); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestVerifyNamesAService(t *testing.T) {
	for v, want := range map[Verify]bool{
		{In: "my-db", Run: "psql"}:                 true,
		{In: "tools", Run: "psql -h my-db"}:        true,
		{Run: "docker compose exec -T my-db psql"}: true,
		{Run: "psql -p ${PORT_MY_DB_5432}"}:        true,
		{In: "tools", Run: "psql -h my-dbx"}:       false,
		{Run: "./list-ids.sh"}:                     false,
	} {
		if got := v.names(Spec{Name: "my-db", Service: "my-db"}); got != want {
			t.Errorf("%+v names my-db: %v", v, got)
		}
	}
}
