package api

import (
	"context"
	"encoding/json"
	"log/slog"
	"strconv"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

func TestADeletionThatTwoNodesReportIsRecordedOnce(t *testing.T) {
	t.Parallel()
	js := oneServer(t, false)
	if err := js.CreateStream(t.Context(), streams.AuditConfig(1)); err != nil {
		t.Fatal(err)
	}
	s := &StreamTrail{Trail: NewTrail(js, slog.New(slog.DiscardHandler), nil),
		Holder: func(string) (string, bool) { return "", false }}
	deletion := s.recordDeletion(streams.ConsumerDeletion{Stream: "S", Consumer: "worker"})
	changes := make(chan streamChange, 3)
	changes <- deletion
	changes <- deletion
	changes <- streamChange{control.AuditRecord{What: "streams.delete", Bucket: trailStreams, Name: "S"}, "next"}
	close(changes)
	s.write(t.Context(), changes)

	for i, want := range []string{"S.worker", "S"} {
		m, err := js.Next(t.Context(), streams.AuditStream, uint64(i+1), streams.AuditSubject(">"))
		var r control.AuditRecord
		if err != nil || json.Unmarshal(m.Data, &r) != nil || r.Name != want {
			t.Fatalf("record %d is %s, want one for %s: %v", i+1, m.Data, want, err)
		}
	}
}

func TestAStoppingNodeRecordsTheWaitingDeletions(t *testing.T) {
	t.Parallel()
	js := oneServer(t, false)
	if err := js.CreateStream(t.Context(), streams.AuditConfig(1)); err != nil {
		t.Fatal(err)
	}
	const count = 5
	deletions := make(chan streams.ConsumerDeletion, count)
	for i := range count {
		deletions <- streams.ConsumerDeletion{Account: streams.AccountBus, Stream: "S", Consumer: strconv.Itoa(i)}
	}
	s := &StreamTrail{Trail: NewTrail(js, slog.New(slog.DiscardHandler), nil), Deletions: deletions,
		Holder: func(string) (string, bool) { return "", false }, DrainTimeout: servertest.WaitTimeout}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Run(ctx, js.NC); err != nil {
		t.Fatal(err)
	}
	last, err := js.Last(t.Context(), streams.AuditStream, streams.AuditSubject(trailConsumers))
	if err != nil || last.Seq != count {
		t.Errorf("of %d deletions, %d are recorded: %v", count, last.Seq, err)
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
