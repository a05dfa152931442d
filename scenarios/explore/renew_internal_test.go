package explore

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func TestRenewSaysWhatItDid(t *testing.T) {
	lost := Failure{Claim: "stream-intact", Code: "acked-missing"}
	fails := func(hash, cause string) Result {
		return Result{Hash: hash, Failed: []Failure{lost},
			symptoms: map[Failure]symptom{lost: {cause: cause, identity: Identity{Facts: cause}}}}
	}
	var s Setup
	s.job.Build.Digest = "today"
	for name, c := range map[string]struct {
		digest     string
		runs       []Result // the recorded one, and the others
		hash, says string
		want       error
	}{
		"still fails":   {"earlier", []Result{fails("a", "gone"), fails("b", "gone")}, "old", "", nil},
		"another chaos": {"today", []Result{{}, {}, fails("b", "gone")}, "b", "chaos or Go has changed", nil},
		"another build": {"earlier", []Result{{}, fails("a", "else"), fails("b", "gone")}, "b", "run 2 with other", nil},
		"fixed":         {"earlier", []Result{{}, {}, {}}, "old", "nor do 2 runs", ErrPasses},
		"another cause": {"today", []Result{{}, fails("a", "else")}, "old", "1 fails the same claim", ErrPasses},
		"interrupted":   {"today", []Result{{}, {Hash: "stop"}}, "old", "trying", context.Canceled},
	} {
		others := func(yield func(Result, error) bool) {
			for _, r := range c.runs[1:] {
				if !yield(r, map[string]error{"stop": context.Canceled}[r.Hash]) {
					return
				}
			}
		}
		var log strings.Builder
		old := Finding{Digest: c.digest, Hash: "old", Failure: lost, Cause: "gone", Identity: &Identity{Facts: "gone"}}
		f, err := s.renew(old, c.runs[0], others, &log)
		said := log.String()
		if err != nil {
			said += err.Error()
		}
		if f.Hash != c.hash || !errors.Is(err, c.want) || !strings.Contains(said, c.says) || c.says == "" && said != "" {
			t.Errorf("%s: the run %q, and %q; want %q and %q", name, f.Hash, said, c.hash, c.says)
		}
	}
}
