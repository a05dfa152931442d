package mutant_test

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
)

func TestNothingIsPlanted(t *testing.T) {
	if mutant.Planted != mutant.None {
		t.Fatalf("this build has the planted bug %q", mutant.Planted)
	}
}
