package script_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

func TestOnlyTheServersStatusEndsAPull(t *testing.T) {
	const delivery = "$JS.ACK.S.c.1.7.1.1700000000000000000.0"
	status := func(value string) nats.Header { return nats.Header{"Status": {value}} }
	for name, c := range map[string]struct {
		answer nats.Msg
		gist   string
		more   bool
	}{
		"an expired pull":   {nats.Msg{Header: status("408")}, "status 408", false},
		"a heartbeat":       {nats.Msg{Header: status("100")}, script.NoAnswer, true},
		"a word":            {nats.Msg{Subject: "s", Reply: delivery, Header: status("packed")}, "message 7 on s", true},
		"a code, delivered": {nats.Msg{Subject: "s", Reply: delivery, Header: status("404")}, "message 7 on s", true},
		"a code, read directly": {nats.Msg{Header: nats.Header{"Status": {"404"}, nats.JSSequence: {"7"},
			nats.JSSubject: {"s"}}}, "message 7 on s", true},
	} {
		_, more := script.Awaits(&nats.Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT.S.c", Data: []byte(`{"batch":3}`)})
		if gist, goesOn := script.Gist(&c.answer), more(&c.answer); gist != c.gist || goesOn != c.more {
			t.Errorf("%s: the gist is %q, and more follows: %t; want %q and %t", name, gist, goesOn, c.gist, c.more)
		}
	}
}

func TestAnApplicationsPayloadIsNoPullRequest(t *testing.T) {
	for subject, isPull := range map[string]bool{
		"$JS.API.CONSUMER.MSG.NEXT.S.c":     true,
		"$JS.hub.API.CONSUMER.MSG.NEXT.S.c": true,
		"orders.new":                        false,
		"$KV.conf.key":                      false,
		"audit.CONSUMER.MSG.NEXT.S.c":       false,
		"audit.DIRECT.GET.S":                false,
	} {
		within, more := script.Awaits(&nats.Msg{Subject: subject, Data: []byte(`{"batch":3,"expires":60000000000}`)})
		if goesOn := more(&nats.Msg{}); goesOn != isPull || (within > time.Minute) != isPull {
			t.Errorf("%s waits %v, and for a second answer: %t", subject, within, goesOn)
		}
	}
}
