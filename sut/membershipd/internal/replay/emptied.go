package replay

import "github.com/unibus/unibus/sut/membershipd/internal/workaround"

// finishEmptying follows a purge. One that ends at a deleted message, and leaves none, does not move the first
// sequence of the last block. The purged messages would return when the server reads that block again.
func (r *recorder) finishEmptying() (err error) {
	if now := r.end.Extent(); now.LastSeq > 0 && now.Msgs == 0 && min(now.FirstSeq, now.Begins) <= now.LastSeq {
		r.set.Count(workaround.PurgedCounted)
		_, err = r.store.Compact(now.LastSeq + 1) // begins a new block
	}
	return err
}
