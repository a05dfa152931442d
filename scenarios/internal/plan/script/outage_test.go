package script_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

func TestOnlyAMissingRecipientExplainsNoResponders(t *testing.T) {
	s, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, JetStream: true, StoreDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(s.Shutdown)
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal("the server did not start")
	}
	nc, err := nats.Connect("", nats.InProcessServer(s))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	for _, create := range [][2]string{
		{"STREAM.CREATE.S", `{"name": "S", "subjects": ["s.>"]}`},
		{"STREAM.CREATE.D", `{"name": "D", "allow_direct": true}`},
		{"CONSUMER.CREATE.S.c", `{"stream_name": "S", "config": {"durable_name": "c", "ack_policy": "explicit"}}`},
	} {
		if _, err := nc.Request("$JS.API."+create[0], []byte(create[1]), time.Minute); err != nil {
			t.Fatal(err)
		}
	}
	noResponders := script.ReplyTo("s", script.WithStatus(nil, nats.ErrNoResponders))
	for subject, absent := range map[string]bool{
		"s.a":                              false,
		"nowhere":                          true,
		"$JS.API.CONSUMER.MSG.NEXT.S.c":    false,
		"$JS.API.CONSUMER.MSG.NEXT.S.gone": true,
		"$JS.ACK.S.c":                      false,
		"$JS.ACK.S.gone":                   true,
		"$JS.API.DIRECT.GET.D":             false,
		"$JS.API.DIRECT.GET.S":             true,
		"$JS.API.DIRECT.GET.GONE":          true,
		"$JS.API.STREAM.CREATE.NEW":        false,
	} {
		if got := (script.Recipient{Conn: nc, Subject: subject}).Absent(noResponders); got != absent {
			t.Errorf("the recipient of %s is absent: %t, want %t", subject, got, absent)
		}
	}
}

func TestStreamForFindsTheStreamOfASubject(t *testing.T) {
	create := func(name, config string) script.Step {
		return script.Step{Do: script.Request, Line: 1, Subject: "$JS.API.STREAM.CREATE." + name, Data: config}
	}
	s := script.Script{Steps: []script.Step{create("S", `{"subjects": ["s.>"]}`), create("T", `{}`)}}
	for subject, want := range map[string]string{"s.a": "S", "T": "T", "nowhere": ""} {
		if got := s.StreamFor(script.Step{Do: script.Request, Line: 2, Subject: subject}); got != want {
			t.Errorf("%s is stored in %q, want %q", subject, got, want)
		}
	}
}
