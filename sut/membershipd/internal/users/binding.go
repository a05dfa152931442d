package users

import (
	"context"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// displaced reports whether a connection came in with the token of another account than its user
// is bound to now. A reset displaces nobody: the client would reconnect and bind the user again.
func (p *Cache) displaced(s session) bool {
	if s.client.until.IsZero() {
		return false
	}
	u, _ := p.index.User(s.name)
	return !u.SSO.Binding.IsZero() && u.SSO.Binding != s.client.binding
}

// readBindings reads from the leader the bindings that the index has no value of. It reports whether
// it got them all. The next call continues with the rest.
func (f *bucketWatcher) readBindings(ctx context.Context) bool {
	if f.bucket != access.Users {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, followAsk)
	defer cancel()
	var records []access.Record
	defer func() { f.cache.readBindings(records) }()
	for _, key := range f.cache.index.UnreadBindings() {
		m, err := f.js.Last(ctx, f.stream(), streams.KeySubject(f.name, key))
		if err != nil {
			return false
		}
		records = append(records, access.Record{Bucket: access.Users, Key: key, Revision: m.Seq, Value: m.Data})
	}
	return true
}

func (p *Cache) readBindings(records []access.Record) {
	if len(records) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range records {
		p.enact(p.index.ReadBinding(r))
	}
	if p.saved || p.saving {
		p.requestSnapshot()
		p.signal()
	}
}
