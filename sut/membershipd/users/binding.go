package users

import (
	"context"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// held is a binding that only this node knows, because the cluster had no quorum to store it. It
// counts while the user has this key and generation, and no newer record of a binding.
type held struct {
	binding              access.Binding
	key                  string
	generation, revision uint64
}

// Hold binds an unbound user in this node's memory, unless it holds a binding already. It returns the
// binding that counts.
func (p *Cache) Hold(u access.StoredUser, b access.Binding) access.Binding {
	p.heldMu.Lock()
	defer p.heldMu.Unlock()
	if first := p.held[u.Name].of(u); !first.IsZero() {
		return first
	}
	if p.held == nil {
		p.held = map[string]held{}
	}
	p.held[u.Name] = held{b, u.Key, u.Generation, u.SSO.Revision}
	return b
}

// Binding returns the user's stored binding, or else that of [Cache.Hold], or else none.
func (p *Cache) Binding(u access.StoredUser) access.Binding {
	p.heldMu.Lock()
	defer p.heldMu.Unlock()
	if !u.SSO.Binding.IsZero() {
		return u.SSO.Binding
	}
	return p.held[u.Name].of(u)
}

func (h held) of(u access.StoredUser) access.Binding {
	if h.key != u.Key || h.generation != u.Generation || h.revision != u.SSO.Revision {
		return access.Binding{}
	}
	return h.binding
}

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
