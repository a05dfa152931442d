package conduct_test

import (
	"testing"

	"github.com/unibus/unibus/reports/internal/conduct"
)

func TestSentenceAgreesWithTheCount(t *testing.T) {
	for count, want := range map[int]string{1: "1 message was lost.", 2: "2 messages were lost."} {
		f := conduct.Finding{What: "{message|messages} {was|were} lost", Count: count}
		if got := f.Sentence(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
