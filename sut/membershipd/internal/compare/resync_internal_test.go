package compare

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// A replaced replica has other messages at the same sequences. If it differs again, those need their own file.
func TestAReplacedReplicaHasKeptNothingAside(t *testing.T) {
	c := &Comparer{Config: Config{Diverged: &diverged.Dir{DataDir: t.TempDir()}, Changed: func() {}}}
	r := &replica{disputeSaved: true, quarantined: seqset.Range(3, 5)}
	c.noteReplaced(r)
	if r.disputeSaved || len(r.quarantined) > 0 {
		t.Errorf("it would not keep %v again", r.quarantined)
	}
}
