package explore

import (
	"fmt"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/explore/bugs"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// testSignature checks that the stored finding of a bug is recognised, and that none of the neighbouring failures is.
// Each neighbour changes one property of the finding.
func testSignature(t *testing.T, bug string, neighbours map[string]func(*bugs.Failure)) {
	t.Helper()
	f := must(ReadFinding("../regress/testdata/" + bug + ".json"))(t)
	if got := bugs.Recognise(f.Build, f.Marks()); got != bug {
		t.Errorf("its own finding is known as %q", got)
	}
	for name, change := range neighbours {
		marks := f.Marks()
		change(&marks)
		if got := bugs.Recognise(f.Build, marks); got != "" {
			t.Errorf("%s: the failure is known as %q", name, got)
		}
	}
}

func TestSignatureOfPurgedReturn(t *testing.T) {
	testSignature(t, "purged-return", map[string]func(*bugs.Failure){
		"a gap without returned messages": func(f *bugs.Failure) { f.Facts = nil },
		"a gap among the kept messages":   func(f *bugs.Failure) { f.Text = "First: sequence 11 is missing" },
		"a lost message":                  func(f *bugs.Failure) { f.Name = "purges-exact-acked-missing" },
		"a crash at another file":         func(f *bugs.Failure) { f.Steps = []string{"2s crash (file: 1.blk) on n1"} },
		"too many messages after a kill": func(f *bugs.Failure) {
			f.Name, f.Steps = "purges-exact-over-limit", []string{"2s kill on n1"}
		},
	})
}

func TestSignatureOfMemberRefused(t *testing.T) {
	testSignature(t, "member-refused", map[string]func(*bugs.Failure){
		"no meta leader":      func(f *bugs.Failure) { f.Facts = []string{string(observe.MetaLeaderless)} },
		"a surplus member":    func(f *bugs.Failure) { f.Text = "but its group has 4 members." },
		"no node has died":    func(f *bugs.Failure) { f.Steps = []string{"2s pause on n1"} },
		"a running cluster":   func(f *bugs.Failure) { f.Features = []string{"3 nodes", Running} },
		"a five-node cluster": func(f *bugs.Failure) { f.Features = []string{"5 nodes", FirstStart} },
	})
}

// The signature of purged-return depends on the order and the wording of the checker's witnesses, so this test takes
// the failure from the checker. The stream may keep three of its eight messages.
func TestPurgedReturnIsToldFromAGapAmongTheKeptMessages(t *testing.T) {
	stored := must(ReadFinding("../regress/testdata/purged-return.json"))(t)
	claim := reports.Claim{ID: "purges-exact", Spec: check.Of(check.StreamAccounting{Target: "RECENT", MaxMsgs: 3})}
	for _, c := range []struct {
		present []uint64
		known   string
	}{
		{[]uint64{4, 5, 6, 7, 8}, "purged-return"},
		{[]uint64{2, 3, 6, 7, 8}, "purged-return"},
		{[]uint64{2, 3, 6, 8}, ""},
	} {
		h := &history.History{Drains: []history.Drain{{Target: "RECENT", At: 100, Complete: true,
			First: c.present[0], Last: 8, Items: len(c.present)}}}
		for seq := int64(1); seq <= 8; seq++ {
			h.Ops = append(h.Ops, history.Op{ID: seq, Client: "c", Kind: history.Publish, Target: "RECENT", Key: "r",
				Value: fmt.Sprint(seq), Seq: uint64(seq), Invoke: 2 * seq, Complete: 2*seq + 1, Outcome: history.OK})
		}
		for _, seq := range c.present {
			h.Items = append(h.Items, history.Item{Target: "RECENT", Seq: seq, Key: "r", Value: fmt.Sprint(seq)})
		}
		r := Result{Run: stored.Run}
		ev := reports.Evidence{Build: reports.Build{Kind: "nats-server", Version: "v2.15.3"}, Claims: []reports.Claim{claim}}
		if err := r.judgeRecord(ev, h, nodeLogs{}); err != nil || len(r.Failed) != 1 {
			t.Fatalf("%v: the failures are %+v, and the open claims %q (%v)", c.present, r.Failed, r.Open, err)
		}
		if got := r.Known(r.Failed[0]); got != c.known {
			t.Errorf("%v: %+v is known as %q, want %q", c.present, r.Failed[0], got, c.known)
		}
	}
}
