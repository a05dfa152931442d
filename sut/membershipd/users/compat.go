package users

import (
	"context"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// readRoles reads from the leader the roles that the copy on disk has no value of. It reports whether
// it got them all. The next call continues with the rest.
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
