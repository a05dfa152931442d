package history_test

import (
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/unibus/unibus/reports/history"
)

// TestStoredLongOperationOpens reads an operation that release 0.8.0 has split over several lines. Every second
// answer has a payload that is not UTF-8.
func TestStoredLongOperationOpens(t *testing.T) {
	file, err := os.Open("testdata/edd52e42/long-op.jsonl.zst")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close() //nolint:errcheck // only read
	lines, err := zstd.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	defer lines.Close()
	h, err := history.Read(lines)
	if err != nil {
		t.Fatal(err)
	}
	want := slices.Repeat([]history.Message{{Data: strings.Repeat("é", 70)}, {Data: "\xff"}}, 10_000)
	if len(h.Ops) != 1 || !reflect.DeepEqual(h.Ops[0].Wire.Answers, want) {
		t.Errorf("the history has %d operations, want one with all %d stored answers", len(h.Ops), len(want))
	}
}
