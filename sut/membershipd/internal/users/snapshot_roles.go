package users

import (
	"context"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file handles an upgrade after which the node accepts roles that its previous release rejected. A node keeps a
// snapshot of users and roles on disk. A rejected record is "quarantined": the snapshot has only its key and revision.
// The bucketWatcher, which follows one KV bucket into the Cache, must therefore fetch such roles again.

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

// readRole adds a fetched role to the index, applies the effects to open connections (enact), and has the snapshot on
// disk rewritten.
func (p *Cache) readRole(r access.Record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.enact(p.index.ReadRole(r))
	if p.saved || p.saving {
		p.requestSnapshot()
		p.signal()
	}
}
