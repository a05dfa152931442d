package api

import (
	"encoding/json"
	"log/slog"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// A node that hears too late of a temporary consumer records its deletion.
func TestTemporaryConsumerIsAnnouncedWhileADeletionWaits(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 0)
	s := &StreamTrail{Trail: c.node("n1").trail, Holder: func(string) (string, bool) { return "", false }}
	announced := make(chan *nats.Msg, streamRecords)
	if _, err := c.js.NC.ChanSubscribe(subjectTemporary, announced); err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := s.Run(t.Context(), c.js.NC); err != nil {
			t.Error(err)
		}
	})
	report := func(subject, response string) {
		a := server.JSAPIAudit{Client: &server.ClientInfo{}, Subject: subject, Response: response}
		a.Time = time.Now().Add(time.Hour) // a deletion waits so long
		text, _ := json.Marshal(a)
		if err := c.js.NC.Publish(server.JSAuditAdvisory, text); err != nil {
			t.Fatal(err)
		}
	}
	untilTrue(t, "two watchers are announced, with a deletion between them", func() bool {
		report("$JS.API.CONSUMER.CREATE.S.watcher", `{"name":"watcher"}`)
		report("$JS.API.CONSUMER.DELETE.S.unknown", `{}`)
		return len(announced) >= 2
	})
}

func TestOnlyATemporaryConsumerThatStaysIsAnnounced(t *testing.T) {
	t.Parallel()
	js := oneServer(t, false)
	s := &StreamTrail{Trail: NewTrail(js, slog.New(slog.DiscardHandler), nil),
		Holder: func(string) (string, bool) { return "", false }}
	announced, err := js.NC.SubscribeSync(subjectTemporary)
	if err != nil {
		t.Fatal(err)
	}
	reports, changes := make(chan *nats.Msg, streamRecords), make(chan streamChange, streamRecords)
	for _, r := range [][2]string{{"CREATE.S.brief", `{"name":"brief"}`}, {"DELETE.S.brief", `{}`},
		{"CREATE.S.stays", `{"name":"stays"}`}, {"DELETE.S.durable", `{}`}} {
		text, _ := json.Marshal(server.JSAPIAudit{Client: &server.ClientInfo{}, Subject: "$JS.API.CONSUMER." + r[0],
			Response: r[1]})
		reports <- &nats.Msg{Data: text}
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	began := time.Now()
	running.Go(func() { s.sift(t.Context(), reports, changes) })

	c := <-changes
	stalled := time.Since(began) >= announceInterval // the brief consumer may then be announced too
	first, err := announced.NextMsg(servertest.WaitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	if !stalled && (c.Name != "S.durable" || string(first.Data) != "S.stays") {
		t.Errorf("%s is recorded and %s is announced, want S.durable and S.stays", c.Name, first.Data)
	}
}

func TestABurstOfChangesIsRecordedInOrderWithFewWrites(t *testing.T) {
	t.Parallel()
	js := oneServer(t, false)
	if err := js.CreateStream(t.Context(), streams.AuditConfig(1)); err != nil {
		t.Fatal(err)
	}
	const count, wantWrites = 2*changesInWrite + 1, 3
	changes := make(chan streamChange, count)
	for i := range count {
		name := strconv.Itoa(i)
		changes <- streamChange{id: name,
			AuditRecord: control.AuditRecord{What: "streams.purge", Bucket: trailStreams, Name: name}}
	}
	close(changes)
	(&StreamTrail{Trail: NewTrail(js, slog.New(slog.DiscardHandler), nil)}).write(t.Context(), changes)

	writes := 0
	for i := range uint64(count) {
		m, err := js.Next(t.Context(), streams.AuditStream, i+1, streams.AuditSubject(trailStreams))
		var r control.AuditRecord
		if err != nil || json.Unmarshal(m.Data, &r) != nil || r.Name != strconv.FormatUint(i, 10) {
			t.Fatalf("record %d is %s: %v", i, m.Data, err)
		}
		if m.Header.Get(nats.MsgIdHdr) != "" { // only the first record of a write has an id
			writes++
		}
	}
	if writes != wantWrites {
		t.Errorf("%d changes took %d writes, want %d", count, writes, wantWrites)
	}
}

func TestObjectTrafficLeavesRoomForOtherChanges(t *testing.T) {
	t.Parallel()
	js := oneServer(t, false)
	if err := js.CreateStream(t.Context(), streams.AuditConfig(1)); err != nil {
		t.Fatal(err)
	}
	changes := make(chan streamChange, 2*streamRecords+1)
	for i := range 2 * streamRecords {
		changes <- streamChange{id: strconv.Itoa(i),
			AuditRecord: control.AuditRecord{What: purgeStream, Bucket: trailStreams, Name: "OBJ_files"}}
	}
	changes <- streamChange{id: "last",
		AuditRecord: control.AuditRecord{What: "streams.delete", Bucket: trailStreams, Name: "ORDERS"}}
	close(changes)
	(&StreamTrail{Trail: NewTrail(js, slog.New(slog.DiscardHandler), nil)}).write(t.Context(), changes)

	for seq := uint64(streamRecords); ; seq++ {
		m, err := js.Next(t.Context(), streams.AuditStream, seq, streams.AuditSubject(trailStreams))
		var r control.AuditRecord
		if err != nil || json.Unmarshal(m.Data, &r) != nil {
			t.Fatalf("the deletion of ORDERS is not recorded: %v", err)
		}
		if r.Name == "ORDERS" {
			return
		}
	}
}
