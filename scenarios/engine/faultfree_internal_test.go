package engine

import (
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/check"
)

func TestResetsAreFoundInALog(t *testing.T) {
	start := time.Date(2027, 1, 8, 12, 0, 0, 0, time.UTC)
	const log = `[7] 2027/01/08 12:00:01.500000 [WRN] Resetting stream cluster state for '$G > S'
[7] 2027/01/08 12:00:02.000000 [WRN] Will not reset stream '$G > S', stream is closed
[7] 2027/01/08 12:00:02.000000 [WRN] Catchup for stream '$G > S' resetting first sequence: 7 on catchup request
[7] 2027/01/08 12:00:02.000000 [WRN] Temporary storage directory used, data could be lost on system reboot
time=2027-01-08T14:00:03.000+02:00 level=WARN msg="this node replaces its replica with the leader's"
{"time":"2027-01-08T12:00:04Z","level":"ERROR","msg":"acknowledged messages are lost, or are on no other node"}
[7] [WRN] RAFT [a - b] Corrupt WAL, will truncate
[7] 2031/01/08 12:00:05.000000 [WRN] Detected bad stream state, resetting '$G > S'`
	var got []string
	for _, e := range resetEvents("n1", log, start, start.Add(time.Minute)) {
		switch {
		case e.Kind != check.KindReset:
			got = append(got, e.Kind)
		case e.Data[check.DataUndated] != nil:
			got = append(got, "undated")
		default:
			got = append(got, time.Duration(e.At).String())
		}
	}
	if want := []string{"1.5s", "3s", "4s", "undated", "undated", check.KindResetSearch}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The checker recognizes the daemon's lines by their wording, so it would silently miss a line that was reworded.
func TestTheDaemonsResetLinesAreRecognized(t *testing.T) {
	for file, want := range map[string]int{"internal/compare/resync.go": 1, "internal/compare/merge.go": 1,
		"internal/calls/memory_reset.go": 1, "repair/kept.go": 2, "repair/crash.go": 1} {
		source, err := fs.ReadFile(os.DirFS("../../sut/membershipd"), file)
		if err != nil {
			t.Fatal(err)
		}
		got := 0
		for line := range strings.Lines(string(source)) {
			if check.IsResetLine(line) && strings.Contains(strings.ToLower(line), "log.") {
				got++
			}
		}
		if got != want {
			t.Errorf("%s logs %d lines that check.IsResetLine recognizes, want %d", file, got, want)
		}
	}
}
