package compare

import (
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// A replaced replica has other messages at the same sequences. If it differs again, those need their own file.
func TestAReplacedReplicaHasKeptNothingAside(t *testing.T) {
	c := &Comparer{Config: Config{QuarantineDir: &diverged.Dir{DataDir: t.TempDir()}, OnHealthChange: func() {}}}
	r := &replica{disputeSaved: true, quarantinedSeqs: seqset.Range(3, 5)}
	c.recordResync(r)
	if r.disputeSaved || len(r.quarantinedSeqs) > 0 {
		t.Errorf("it would not keep %v again", r.quarantinedSeqs)
	}
}
