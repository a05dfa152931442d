package users

import (
	"context"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// readRoles fetches from the bucket's leader the roles that were quarantined in the snapshot on disk; see
// [access.Index.UnreadRoles]. It reports whether it fetched them all. If not, the next call continues with the rest.
func (f *bucketWatcher) readRoles(ctx context.Context) bool {
	if f.bucket != access.Roles {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, followAsk)
	defer cancel()
	for _, key := range f.cache.index.UnreadRoles() {
		m, err := f.js.Last(ctx, f.stream(), streams.KeySubject(f.name, key))
		if err != nil {
			return false
		}
		f.cache.readRole(access.Record{Bucket: access.Roles, Key: key, Revision: m.Seq, Value: m.Data})
	}
	return true
}

func (p *Cache) readRole(r access.Record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.enact(p.index.ReadRole(r))
	if p.saved || p.saving {
		p.requestSnapshot()
		p.signal()
	}
}
