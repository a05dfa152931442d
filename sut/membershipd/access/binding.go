package access

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxBindingPart limits an issuer and a subject. OpenID Connect allows a subject 255 bytes.
const maxBindingPart = 512

// Binding names the one account at an OpenID Connect issuer whose tokens log in as a user. The zero
// value is none: the next login binds the user.
type Binding struct {
	Issuer  string `json:"issuer"`
	Subject string `json:"sub"`
}

// IsZero reports whether b names no account.
func (b Binding) IsZero() bool { return b == Binding{} }

// String describes the account for people.
func (b Binding) String() string { return fmt.Sprintf("sub %q of %s", b.Subject, b.Issuer) }

// Check requires an issuer and a subject.
func (b Binding) Check() error {
	for _, part := range [][2]string{{"issuer", b.Issuer}, {"sub", b.Subject}} {
		switch name, s := part[0], part[1]; {
		case s == "":
			return invalid("the %s is missing", name)
		case len(s) > maxBindingPart || !utf8.ValidString(s) || strings.ContainsFunc(s, unicode.IsControl):
			return invalid("the %s is longer than %d bytes, or not text", name, maxBindingPart)
		}
	}
	return nil
}

// BindingRecord is stored in the bucket of users, under [BindingKey]. After a reset the record
// stays, without a binding.
//
// Releases without bindings must keep serving the user, during a rolling upgrade and after a
// rollback. They quarantine a [User] with an unknown field, so the binding is a record of its own.
// Its message has the header of a deletion, which makes those releases ignore the value. Their
// snapshots then lack it: see [Index.UnreadBindings]. After a rollback they quarantine the bindings
// in the node's own copy on disk, which affects no user.
type BindingRecord struct {
	Schema         int     `json:"schema"`
	User           string  `json:"user"`
	UserGeneration uint64  `json:"user_generation,omitempty"`
	SSO            Binding `json:"sso,omitzero"`
}

const bindingSuffix = ".sso" // no user's name has a dot

// BindingKey returns the key of a user's [BindingRecord].
func BindingKey(user string) string { return user + bindingSuffix }

// IsBinding reports whether a key of a bucket is that of a [BindingRecord].
func IsBinding(b Bucket, key string) bool { return b == Users && strings.HasSuffix(key, bindingSuffix) }

func parseBinding(key string, value []byte) (BindingRecord, error) {
	var r BindingRecord
	if err := parse(value, &r); err != nil {
		return r, err
	}
	if BindingKey(r.User) != key {
		return r, invalid("the record under %q binds the user %q", key, r.User)
	}
	if err := checkSchema(r.Schema); err != nil || r.SSO.IsZero() {
		return r, err
	}
	return r, r.SSO.Check()
}

// StoredBinding is a user's binding with the revision of its record, 0 for none.
type StoredBinding struct {
	Binding  Binding
	Revision uint64
	Unknown  bool // the record is quarantined or not read yet, so the user may be bound
}

type binding struct {
	BindingRecord
	revision uint64
}

func (x *Index) applyBinding(r Record) ([]Effect, error) {
	effects := []Effect{{User: strings.TrimSuffix(r.Key, bindingSuffix)}}
	delete(x.deleted[Users], r.Key)
	delete(x.bindings, r.Key)
	delete(x.unread, r.Key)
	if len(r.Value) == 0 {
		x.unread[r.Key] = r.Revision
		return effects, nil
	}
	parsed, err := parseBinding(r.Key, r.Value)
	if err == nil {
		x.bindings[r.Key] = binding{parsed, r.Revision}
	}
	return effects, err
}

func (x *Index) bindingOf(u *user) StoredBinding {
	key := BindingKey(u.Name)
	if revision := max(x.unread[key], x.quarantine[Users][key].Revision); revision > 0 {
		return StoredBinding{Revision: revision, Unknown: true}
	}
	b := x.bindings[key]
	if b.UserGeneration != u.Generation {
		return StoredBinding{Revision: b.revision}
	}
	return StoredBinding{Binding: b.SSO, Revision: b.revision}
}

// UnreadBindings lists the keys of the bindings whose value an earlier release left out of its
// snapshot. Pass their records to [Index.ReadBinding].
func (x *Index) UnreadBindings() []string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.Collect(maps.Keys(x.unread))
}

// ReadBinding supplies the value of an unread binding. It ignores a record of another revision,
// which [Index.Apply] gets in its turn.
func (x *Index) ReadBinding(r Record) []Effect {
	x.mu.Lock()
	defer x.mu.Unlock()
	if revision, ok := x.unread[r.Key]; !ok || revision != r.Revision {
		return nil
	}
	effects := x.apply(r)
	delete(x.unread, r.Key) // without a value it really was deleted
	return effects
}
