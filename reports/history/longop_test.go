package history_test

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/history"
)

func TestAnOperationLongerThanALineIsReadBack(t *testing.T) {
	var file bytes.Buffer
	r, err := history.NewRecorder(&file)
	if err != nil {
		t.Fatal(err)
	}
	answers := slices.Repeat([]history.Message{{Data: strings.Repeat("é", 70)}, {Data: "\xff"}}, 10_000)
	r.Complete(&history.Op{Kind: history.Sent, Outcome: history.OK, Wire: &history.Wire{Answers: answers}})
	r.Mark("after")
	if err := r.Close(); err != nil {
		t.Fatal(err)
	}
	lines := slices.Collect(strings.Lines(file.String()))
	h, err := history.Read(&file)
	if err != nil || len(h.Ops) != 1 || !reflect.DeepEqual(h.Ops[0].Wire.Answers, answers) || len(h.Events) != 1 {
		t.Fatalf("the history is not read back whole: %v", err)
	}
	firstPart := lines[0] + lines[1]
	for _, cut := range []string{firstPart, firstPart + lines[len(lines)-1]} {
		if _, err := history.Read(strings.NewReader(cut)); !errors.Is(err, history.ErrCorrupt) {
			t.Errorf("without the later parts: %v, want ErrCorrupt", err)
		}
	}
}
