package users

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// Identities knows all keys that can log in to a node: its own identity, static keys, and users.
type Identities struct {
	own    string // public key of the node's own identity
	static *StaticKeys
	users  *Cache
}

// NewIdentities returns the Identities of the node whose public key is own.
func NewIdentities(own string, static *StaticKeys, users *Cache) Identities {
	return Identities{own: own, static: static, users: users}
}

// Authenticator authenticates all of them. Call Use before the server starts.
func (d Identities) Authenticator(log *slog.Logger, outcome func(ok bool)) *Authenticator {
	known := userDirectory{plane: d.users, log: log}
	return &Authenticator{log: log, outcome: outcome, unsure: d.users.unsure, people: known, sites: siteDirectory{known},
		directories: []directory{internalDirectory{d.own}, staticDirectory{d.static}, known},
		catalog:     &d.users.catalog, memory: d.users.memory}
}

// NewInternalAuthenticator authenticates only the node itself.
func NewInternalAuthenticator(own string, log *slog.Logger) *Authenticator {
	return &Authenticator{log: log, outcome: func(bool) {}, unsure: func() bool { return false },
		directories: []directory{internalDirectory{own}}}
}

// Use sets the server whose clients log in.
func (a *Authenticator) Use(srv *server.Server) { a.srv = srv }

// Identity is the owner of a key as the control API sees it.
type Identity struct {
	Name    string // "" for a key without a record
	Control string // access.ControlNone, ControlRead or ControlWrite
}

// Identify returns the owner of a key at this moment.
func (d Identities) Identify(publicKey string) (Identity, error) {
	// the authenticator admits it only from that node's own host
	if publicKey == d.own || d.users.applied.isNode(publicKey) {
		return Identity{Control: access.ControlWrite}, nil
	}
	if k, ok := d.static.key(publicKey); ok && !k.system { // keys for SYS cannot reach the control API
		if k.admin {
			return Identity{Control: access.ControlWrite}, nil
		}
		return Identity{Control: access.ControlRead}, nil
	}
	name, level, err := d.users.caller(publicKey)
	return Identity{Name: name, Control: level}, err
}

// Reserved reports whether a key logs in without a user's record. No user may have it.
func (d Identities) Reserved(publicKey string) bool {
	_, static := d.static.key(publicKey)
	return static || publicKey == d.own
}

// ReservedKeys lists those keys.
func (d Identities) ReservedKeys() []string {
	if d.static == nil {
		return []string{d.own}
	}
	return append(slices.Sorted(maps.Keys(*d.static.current.Load())), d.own)
}
