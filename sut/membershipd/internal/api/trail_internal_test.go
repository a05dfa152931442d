package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

func testAuditor(js streams.Client, log *slog.Logger, ask func()) *Trail {
	a := NewTrail(js, log, func() bool { return true })
	a.ask = ask
	return a
}

// revise writes a setting like the API does after waitForRecords.
func revise(t *testing.T, a *Trail, key string, i int) {
	t.Helper()
	h := nats.Header{headerWhat: {"settings.put"}}
	if _, err := a.js.Publish(t.Context(), streams.KeySubject(streams.BucketSettings, key), h, fmt.Append(nil, i),
		nil); err != nil {
		t.Fatal(err)
	}
}

// trailOf returns the audit records of the settings.
func trailOf(t *testing.T, js streams.Client) (all []control.AuditRecord) {
	t.Helper()
	for seq := uint64(1); ; {
		m, err := js.Next(t.Context(), streams.AuditStream, seq, streams.AuditSubject(streams.BucketSettings))
		if err != nil {
			t.Fatal(err)
		}
		if m.Seq == 0 {
			return all
		}
		var r control.AuditRecord
		if err := json.Unmarshal(m.Data, &r); err != nil {
			t.Fatal(err)
		}
		all, seq = append(all, r), m.Seq+1
	}
}

// TestRoomKeepsTheTrailWhole changes a setting far more often than its history is long, while the
// trail is copied only now and then. Another node, which knows nothing of the copies, decides about
// the changes.
func TestRoomKeepsTheTrailWhole(t *testing.T) {
	js := oneServer(t, true)
	works := testAuditor(js, slog.New(slog.DiscardHandler), nil)
	asked := 0
	node := testAuditor(js, slog.New(slog.DiscardHandler), func() {
		asked++
		if err := works.catchUp(t.Context(), streams.BucketSettings); err != nil {
			t.Error(err)
		}
	})
	history := streams.History(streams.BucketSettings)
	changes := 5*history + 3
	for i := range changes {
		if err := node.waitForRecords(t.Context(), streams.BucketSettings, "hot", history); err != nil {
			t.Fatal(err)
		}
		revise(t, node, "hot", i)
	}
	if err := works.catchUp(t.Context(), streams.BucketSettings); err != nil {
		t.Fatal(err)
	}
	all := trailOf(t, js)
	if len(all) != changes {
		t.Errorf("%d records of %d changes", len(all), changes)
	}
	for i, r := range all {
		if r.Revision != uint64(i+1) {
			t.Fatalf("record %d has revision %d", i, r.Revision)
		}
	}
	if want := changes/history - 1; asked < want || asked > want+2 {
		t.Errorf("the auditor was asked %d times for %d changes: want about once per %d", asked, changes, history)
	}
}

// smallTrail returns a client of a server with two buckets and room for some dozen audit records.
func smallTrail(t *testing.T) streams.Client {
	t.Helper()
	js := oneServer(t, false)
	for _, a := range streams.All() {
		if a.Label == streams.BucketUsers {
			if err := js.CreateStream(t.Context(), a.Config(1)); err != nil {
				t.Fatal(err)
			}
		}
	}
	trail := streams.AuditConfig(1)
	trail.MaxBytes = 16 << 10
	if err := js.CreateStream(t.Context(), trail); err != nil {
		t.Fatal(err)
	}
	return js
}

// made returns how many records the trail ever had.
func made(t *testing.T, js streams.Client) int {
	t.Helper()
	info, err := js.StreamInfo(t.Context(), streams.AuditStream)
	if err != nil {
		t.Fatal(err)
	}
	return int(info.State.LastSeq)
}

// pushOut changes users until the trail has no record of a setting left. It returns the number of
// changes.
func pushOut(t *testing.T, a *Trail) (changes int) {
	t.Helper()
	for ; ; changes++ {
		m, err := a.js.Last(t.Context(), streams.AuditStream, streams.AuditSubject(streams.BucketSettings))
		if err != nil {
			t.Fatal(err)
		}
		if m.Seq == 0 {
			return changes
		}
		h := nats.Header{headerWhat: {"users.add"}}
		if _, err := a.js.Publish(t.Context(), streams.KeySubject(streams.BucketUsers,
			fmt.Sprintf("user%d-%d", m.Seq, changes)), h, []byte("{}"), nil); err != nil {
			t.Fatal(err)
		}
		works(t, a, streams.BucketUsers)
	}
}

func works(t *testing.T, a *Trail, buckets ...string) {
	t.Helper()
	for _, b := range buckets {
		if err := a.catchUp(t.Context(), b); err != nil {
			t.Fatal(err)
		}
	}
}

// TestPushedOutIsNotRepeated lets the records of a busy bucket push those of a quiet one out of the
// trail, repeatedly. No node may record a change twice or miss one.
func TestPushedOutIsNotRepeated(t *testing.T) {
	js := smallTrail(t)
	a, want := testAuditor(js, slog.New(slog.DiscardHandler), nil), 0
	another := func() *Trail { return testAuditor(js, slog.New(slog.DiscardHandler), nil) }
	for round := range 3 {
		for i := range 5 {
			revise(t, a, fmt.Sprint("key", i), round)
			want++
		}
		works(t, a, streams.BucketSettings)
		want += pushOut(t, another()) // which knows nothing of the settings
		works(t, another(), streams.BucketSettings)
		if got := made(t, js); got != want {
			t.Fatalf("round %d: %d records of %d changes", round, got, want)
		}
		a = another() // a new process knows only the trail, and begins with the busy bucket
		if _, err := js.Publish(t.Context(), streams.KeySubject(streams.BucketUsers, fmt.Sprint("late", round)), nil,
			[]byte("{}"), nil); err != nil {
			t.Fatal(err)
		}
		want++
		works(t, a, streams.BucketUsers, streams.BucketSettings)
		works(t, another(), streams.BucketSettings, streams.BucketUsers)
		if got := made(t, js); got != want {
			t.Fatalf("round %d, another auditor: %d records of %d changes", round, got, want)
		}
	}
	revise(t, a, "key0", 9)
	late := another()
	works(t, late, streams.BucketSettings)
	works(t, a, streams.BucketSettings)
	if all := trailOf(t, js); len(all) != 1 || all[0].Name != "key0" || all[0].Revision != 16 {
		t.Errorf("a change since: %+v", all)
	}
	if got := made(t, js); got != want+1 {
		t.Errorf("%d records of %d changes", got, want+1)
	}
}

// TestTwoAuditors lets two nodes copy at the same time. Each record must be made once.
func TestTwoAuditors(t *testing.T) {
	js := smallTrail(t)
	a := testAuditor(js, slog.New(slog.DiscardHandler), nil)
	revise(t, a, "key", 0)
	works(t, a, streams.BucketSettings)
	want := 1 + pushOut(t, a)
	for i := range 10 {
		revise(t, a, fmt.Sprint("new", i), 0)
	}
	var both sync.WaitGroup
	for range 2 {
		both.Go(func() {
			b := testAuditor(js, slog.New(slog.DiscardHandler), nil)
			for deadline := time.Now().Add(servertest.WaitTimeout); time.Now().Before(deadline); {
				if b.catchUp(t.Context(), streams.BucketSettings) == nil && b.auditedRevision(streams.BucketSettings) == 11 {
					return
				}
			}
			t.Error("it does not come to the end")
		})
	}
	both.Wait()
	if got := made(t, js); got != want+10 {
		t.Errorf("%d records of %d changes", got, want+10)
	}
}

// TestTrailOfAnEarlierVersion uses a trail whose records do not tell how far it is. Changes that
// are older than the trail must count as recorded, and no change may have to wait.
func TestTrailOfAnEarlierVersion(t *testing.T) {
	js := smallTrail(t)
	a := testAuditor(js, slog.New(slog.DiscardHandler), func() {})
	history := streams.History(streams.BucketSettings)
	for i := range history {
		revise(t, a, "full", i)
	}
	works(t, a, streams.BucketSettings)
	pushOut(t, a)
	for marked := true; marked; { // replace all remaining records by those of an earlier version
		m, err := js.Last(t.Context(), streams.AuditStream, streams.AuditSubject(streams.BucketUsers))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.Publish(t.Context(), streams.AuditSubject(streams.BucketUsers), nil, m.Data, nil); err != nil {
			t.Fatal(err)
		}
		first, err := js.Next(t.Context(), streams.AuditStream, 1, streams.AuditSubject(">"))
		if err != nil {
			t.Fatal(err)
		}
		marked = first.Header.Get(headerAudited) != ""
	}
	before := made(t, js)
	node, fresh := testAuditor(js, slog.New(slog.DiscardHandler), func() {}),
		testAuditor(js, slog.New(slog.DiscardHandler), nil)
	node.slack, fresh.slack = 0, 0
	ctx := servertest.Context(t)
	if err := node.waitForRecords(ctx, streams.BucketSettings, "full", history); err != nil {
		t.Errorf("a change on a node that does not audit: %v", err)
	}
	revise(t, node, "full", history)
	works(t, fresh, streams.BucketSettings, streams.BucketUsers)
	if all := trailOf(t, js); len(all) != 1 || all[0].Revision != uint64(history)+1 || made(t, js) != before+1 {
		t.Errorf("of one change: %d records, of these in the trail: %+v", made(t, js)-before, all)
	}
}

// TestRoomInEveryCluster requires that clusters of all allowed sizes can write settings.
func TestRoomInEveryCluster(t *testing.T) {
	js := oneServer(t, true)
	a := testAuditor(js, slog.New(slog.DiscardHandler), func() {})
	for size := 3; size <= MaxClusterSize; size++ {
		ctx, cancel := context.WithTimeout(t.Context(), servertest.WaitTimeout)
		if err := a.waitForRecords(ctx, streams.BucketSettings,
			"new", streams.History(streams.BucketSettings)-size*writesPerKey); err != nil {
			t.Errorf("%d nodes: %v", size, err)
		}
		cancel()
	}
	if streams.History(streams.BucketSettings)-(MaxClusterSize+1)*writesPerKey > 0 {
		t.Error("larger clusters are refused for nothing")
	}
}

// TestNoRoomWithoutTrail requires that a key is refused more changes than its history holds, that
// other keys are not, and that all is well once there is a trail.
func TestNoRoomWithoutTrail(t *testing.T) {
	js := oneServer(t, false)
	a := testAuditor(js, slog.New(slog.DiscardHandler), func() {})
	history := streams.History(streams.BucketSettings)
	for i := range history {
		if err := a.waitForRecords(t.Context(), streams.BucketSettings, "hot", history); err != nil {
			t.Fatal(err)
		}
		revise(t, a, "hot", i)
	}
	short, cancel := context.WithTimeout(t.Context(), 10*auditRoomWait)
	defer cancel()
	err := a.waitForRecords(short, streams.BucketSettings, "hot", history)
	if e, ok := errors.AsType[*control.Error](err); !ok || e.Code != control.Unavailable ||
		!strings.Contains(e.Message, "audit trail is behind") {
		t.Errorf("more changes than the history holds: %v", err)
	}
	if err := a.waitForRecords(t.Context(), streams.BucketSettings, "cold", history); err != nil {
		t.Errorf("another key: %v", err)
	}
	if err := js.CreateStream(t.Context(), streams.AuditConfig(1)); err != nil {
		t.Fatal(err)
	}
	if err := a.catchUp(t.Context(), streams.BucketSettings); err != nil {
		t.Fatal(err)
	}
	if err := a.waitForRecords(t.Context(), streams.BucketSettings, "hot", history); err != nil {
		t.Errorf("with a trail: %v", err)
	}
	if got := len(trailOf(t, js)); got != history {
		t.Errorf("%d records of %d changes", got, history)
	}
}

// TestUnstick requires that only lasting failures are logged, and that only refused records make
// the audit stream's leader step down.
func TestUnstick(t *testing.T) {
	refused := &streams.APIError{ErrCode: streams.CodeInProcess, Description: "in process"}
	other := &streams.APIError{ErrCode: streams.CodeNoMessage, Description: "something else"}
	long := time.Now().Add(-2 * auditPatience)
	for _, c := range []struct {
		name         string
		since        time.Time // zero for the first failure
		err          error
		warns, moves bool
	}{
		{name: "the first failure", err: refused},
		{name: "refused, not for long", since: time.Now(), err: refused},
		{name: "refused for long", since: long, err: refused, warns: true, moves: true},
		{name: "fails otherwise for long", since: long, err: other, warns: true},
		{name: "well again", since: long},
	} {
		t.Run(c.name, func(t *testing.T) {
			js := oneServer(t, false)
			moved, err := js.NC.SubscribeSync("$JS.API.STREAM.LEADER.STEPDOWN." + streams.AuditStream)
			if err != nil {
				t.Fatal(err)
			}
			var log lockedBuffer
			a := testAuditor(js, slog.New(slog.NewTextHandler(&log, nil)), nil)
			if !c.since.IsZero() {
				a.failing[streams.BucketUsers] = &streak{since: c.since, warned: c.since, moved: c.since}
			}
			a.replaceStuckLeader(t.Context(), streams.BucketUsers, c.err)
			if err := servertest.Flush(js.NC); err != nil {
				t.Fatal(err)
			}
			if got := strings.Contains(log.String(), "missing in the trail"); got != c.warns {
				t.Errorf("warned: %t\n%s", got, log.String())
			}
			if asked, _, err := moved.Pending(); err != nil || asked > 0 != c.moves {
				t.Errorf("the leader was asked to step down %d times, %v", asked, err)
			}
			if known := a.failing[streams.BucketUsers] != nil; known != (c.err != nil) {
				t.Errorf("the failure is remembered: %t", known)
			}
		})
	}
}

func TestKeySlots(t *testing.T) {
	var k keySlots
	var leaves []func()
	for range writesPerKey {
		leave, ok := k.enter(t.Context(), "a")
		if !ok {
			t.Fatal("a free slot was refused")
		}
		leaves = append(leaves, leave)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, ok := k.enter(ended, "a"); ok {
		t.Error("more writers than slots")
	}
	if leave, ok := k.enter(t.Context(), "b"); !ok {
		t.Error("another key had to wait")
	} else {
		leave()
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		if leave, ok := k.enter(t.Context(), "a"); ok {
			leave()
		} else {
			t.Error("the one who waited was not let in")
		}
	})
	for _, leave := range leaves {
		leave()
	}
	wg.Wait()
	if len(k.keys) != 0 {
		t.Errorf("%d keys are remembered", len(k.keys))
	}
}

func TestARecordIsNotRepeatedAfterTheDuplicateWindow(t *testing.T) {
	js, trail := oneServer(t, false), streams.AuditConfig(1)
	trail.Duplicates, trail.Sources = 0, []*jetstream.StreamSource{{Name: "NONE"}} // so it remembers no id
	if err := js.CreateStream(t.Context(), trail); err != nil {
		t.Fatal(err)
	}
	record := single{js: js, subject: streams.AuditSubject("store"), id: "a"}
	other := single{js: js, subject: record.subject, id: "b"}
	_, err := record.find(t.Context()) // an attempt that is lost on its way
	err = errors.Join(err, other.store(t.Context()), record.store(t.Context()), record.store(t.Context()))
	if err != nil || made(t, js) != 2 {
		t.Errorf("the trail has %d records, want 2: %v", made(t, js), err)
	}
}
