package calls

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

func TestOnlyTheNewestLogIsAdmitted(t *testing.T) {
	for name, tc := range map[string]struct {
		other *logEnd
		want  bool
	}{
		"empty":        {&logEnd{}, true},
		"same":         {&logEnd{Term: 2, Index: 5}, true},
		"earlier term": {&logEnd{Term: 1, Index: 9}, true},
		"longer":       {&logEnd{Term: 2, Index: 6}, false},
		"later term":   {&logEnd{Term: 3, Index: 4}, false},
		"leader":       {&logEnd{Term: 2, Index: 5, Leads: true}, false},
		"unknown":      {nil, false},
	} {
		if got := tc.other.yields(seam.RaftStatus{LastTerm: 2, LastIndex: 5}); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
