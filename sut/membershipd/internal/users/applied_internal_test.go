package users

import (
	"encoding/json"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
)

func TestOnlyRevisionsOfTheSameContentCountAsApplied(t *testing.T) {
	type step struct {
		announced, mine, want uint64
		applied               bool
	}
	for name, steps := range map[string][]step{
		"the peer follows":                {{4, 5, 5, false}, {5, 5, 5, true}},
		"the peer is always ahead":        {{7, 5, 5, false}, {9, 7, 5, true}},
		"the peer has a former content":   {{900, 5, 5, false}, {900, 6, 5, false}, {4, 6, 5, false}, {6, 6, 5, true}},
		"this node reads the bucket anew": {{900, 900, 900, true}, {900, 5, 5, false}, {5, 5, 5, true}},
		"the peer's disk fails":           {{5, 5, 5, true}, {0, 5, 5, false}},
	} {
		a := newAppliedRevisions()
		for i, s := range steps {
			notice, err := json.Marshal(applyNotice{Node: "n2", Applied: access.Revisions{s.announced}})
			if err != nil {
				t.Fatal(err)
			}
			a.onAnnouncement("n1", notice)
			done, _, _, _ := a.splitByProgress(map[string]bool{"n2": true}, access.Revisions{s.want}, access.Revisions{s.mine})
			if applied := len(done) == 1; applied != s.applied {
				t.Errorf("%s, step %d: applied is %t, want %+v", name, i+1, applied, s)
			}
		}
	}
}
