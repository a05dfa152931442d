package users

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/memory"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// grant is what an authenticated connection may do.
type grant struct {
	account     string
	permissions *server.Permissions // nil for everything in the account
	rules       firewall.Rules      // what nats-server does not check itself
	rights                          // for a user: what the permissions derive from
	parked      bool                // the connection only waits for the node to be current again; see stale.go
}

// directory is one source of identities.
type directory interface {
	// lookup is called after the client has proved the key.
	lookup(publicKey string, conn connection) (grant, bool)
}

// connection describes how a client connected.
type connection struct {
	client    client
	id        uint64 // never reused by this process
	inProcess bool
	loopback  bool   // from this host
	name      string // chosen by the client, not verified
}

// admitter is a directory whose users' rights can change at any time. It registers the
// connection, which has its rights by then, and checks them again. So a change meanwhile either
// fails this check or finds the connection.
type admitter interface {
	directory
	admit(g grant, conn connection) bool
}

// Authenticator replaces nats-server's own authentication of clients, so it also verifies the
// signature of the nonce. It refuses a key that no directory knows.
//
//	CONNECT {nkey, sig(nonce)} -> signature valid? -> internal identity -> static keys -> users
//	                              no: refuse          first match: account and permissions
//	                                                  no match: refuse
type Authenticator struct {
	log         *slog.Logger
	directories []directory
	people      directory     // users with a record
	sites       directory     // of leaf nodes; nil refuses them
	tokens      Tokens        // nil refuses them
	outcome     func(ok bool) // counts clients that proved a key, or had a valid token
	unsure      func() bool   // whether users are refused only because none are known yet
	srv         *server.Server
	catalog     *catalog       // of the users' account; nil if only the node itself logs in
	memory      *memory.Budget // nil counts nothing
}

// Tokens returns the nkey of the user whom a token names, and when the token expires. It also
// returns the key with an error if the token is valid. A login calls it twice.
type Tokens func(ctx context.Context, token string) (key string, expires time.Time, err error)

// AcceptTokens lets users log in with a token in the place of a signature. The client sends it as its
// token or password. Call it before the server starts.
func (a *Authenticator) AcceptTokens(t Tokens) { a.tokens = t }

// Check implements server.Authentication.
func (a *Authenticator) Check(c server.ClientAuthentication) bool {
	opts := c.GetOpts()
	if token := cmp.Or(opts.Token, opts.Password); opts.Nkey == "" && token != "" && c.Kind() == server.CLIENT {
		return a.checkToken(c, token)
	}
	if !provesKey(opts.Nkey, opts.Sig, c.GetNonce()) {
		return false
	}
	switch c.Kind() {
	case server.CLIENT:
	case server.LEAF:
		return a.sites != nil && a.admitted(a.sites, opts.Nkey, connection{client: client{server: c, leaf: true},
			id: c.GetID()})
	default:
		return false
	}
	through, ok := firewall.Of(c)
	if !ok && !isInProcess(c) {
		a.log.Error("refuse a client that did not come through the firewall", "address", c.RemoteAddress())
		return false
	}
	conn := connection{client: client{server: c, through: through}, id: c.GetID(), inProcess: !ok,
		loopback: ok && isLoopback(through.Client()), name: opts.Name}
	ok = slices.ContainsFunc(a.directories, func(d directory) bool { return a.admitted(d, opts.Nkey, conn) })
	return a.result(ok, through)
}

// result counts a login and returns ok. While this node cannot tell who may log in, it closes the connection
// before nats-server answers: a client gives up for good when a server has refused it twice.
func (a *Authenticator) result(ok bool, through *firewall.Conn) bool {
	a.outcome(ok)
	if !ok && through != nil && a.unsure() {
		through.Drop()
	}
	return ok
}

// checkToken lets a user in until the token expires. It knows users with a record only, and those only
// through the firewall.
func (a *Authenticator) checkToken(c server.ClientAuthentication, token string) bool {
	through, ok := firewall.Of(c)
	if a.tokens == nil || !ok {
		return false
	}
	key, expires, err := a.tokens(context.Background(), token)
	if err == nil {
		conn := connection{client: client{server: c, through: through, until: expires}, id: c.GetID()}
		// A new binding meanwhile either fails the second check or finds the connection.
		if !a.admitted(a.people, key, conn) {
			err = errors.New("the user with the key " + key + " has too many connections, or has lost its rights")
		} else if _, _, err = a.tokens(context.Background(), token); err == nil {
			return a.result(true, through)
		}
	}
	a.log.Info("refuse a token", "address", through.Client().String(), "error", err)
	if errors.Is(err, ErrNotLoaded) || errors.Is(err, context.DeadlineExceeded) {
		through.Drop() // the client shall try again
	}
	return key != "" && a.result(false, through)
}

// admitTries is how often one login looks up the user's rights. They can change meanwhile, which is
// no reason to refuse the user. A user whose rights change more often is refused and can reconnect.
const admitTries = 5

// admitted looks the key up, gives the connection its rights, and registers it if the directory is
// an admitter.
func (a *Authenticator) admitted(d directory, publicKey string, conn connection) bool {
	noted, notes := d.(admitter)
	if a.catalog != nil {
		conn.client.streams = a.catalog
	}
	for range admitTries {
		g, ok := d.lookup(publicKey, conn)
		if !ok {
			return false
		}
		account, err := a.srv.LookupAccount(g.account)
		if err == nil {
			conn.client.router = a.routerFor(conn.client, account)
			err = conn.client.login(publicKey, account, g)
		}
		if err != nil {
			a.log.Error("refuse a client", "account", g.account, "error", err)
			return false
		}
		if !notes || noted.admit(g, conn) {
			return a.count(cmp.Or(g.name, publicKey), conn.client) == nil
		}
	}
	return false
}

// count adds a client to the budget of memory. The node's own connections and leaf nodes are exempt.
func (a *Authenticator) count(user string, c client) error {
	if a.memory == nil || c.through == nil {
		return nil
	}
	load, err := seam.WatchClient(c.server)
	if err == nil {
		a.memory.Add(user, c.through, load)
	}
	return err
}

// provesKey verifies the signature of this connection's nonce.
func provesKey(publicKey, signature string, nonce []byte) bool {
	if len(nonce) == 0 || signature == "" || access.CheckKey(publicKey) != nil {
		return false
	}
	sig, err := base64.RawURLEncoding.DecodeString(signature)
	if err != nil {
		if sig, err = base64.StdEncoding.DecodeString(signature); err != nil {
			return false
		}
	}
	key, err := nkeys.FromPublicKey(publicKey)
	return err == nil && key.Verify(nonce, sig) == nil
}

// isInProcess reports whether the connection is a pipe from this process, which no client can open.
func isInProcess(c server.ClientAuthentication) bool {
	addr := c.RemoteAddress()
	return addr != nil && addr.Network() == "pipe"
}

// internalDirectory knows the node's own identity. It is not valid over the network.
type internalDirectory struct {
	publicKey string
}

// isLoopback reports whether the connection comes from this host.
func isLoopback(a net.Addr) bool {
	addr, ok := a.(*net.TCPAddr)
	return ok && addr.IP.IsLoopback()
}

// Client names of connections with the node's own identity. They select the account.
const (
	InternalName = "membershipd"
	SystemName   = "membershipd-system"
	BusName      = "membershipd-bus"
	localName    = "membershipd-cli" // the administrator of this host, who can read the identity
)

func (d internalDirectory) lookup(publicKey string, conn connection) (grant, bool) {
	if publicKey != d.publicKey {
		return grant{}, false
	}
	if conn.loopback && conn.name == localName {
		return enforced(streams.AccountBus, access.ControlPermissions(publicKey), publicKey), true
	}
	if !conn.inProcess {
		return grant{}, false
	}
	switch conn.name {
	case InternalName:
		return grant{account: streams.AccountControl}, true
	case SystemName:
		return grant{account: streams.AccountSystem}, true
	case BusName:
		return grant{account: streams.AccountBus}, true
	}
	return grant{}, false
}

// staticDirectory knows the keys of --static-keys-file. It needs no bucket.
type staticDirectory struct{ *StaticKeys }

func (d staticDirectory) lookup(publicKey string, _ connection) (grant, bool) {
	key, ok := d.key(publicKey)
	if !ok {
		return grant{}, false
	}
	if key.system {
		return enforced(streams.AccountSystem, access.SystemPermissions(publicKey), publicKey), true
	}
	return unenforced(key.admin), true
}

// userDirectory knows the users in the buckets.
type userDirectory struct {
	plane *Cache
	log   *slog.Logger
}

// lookup implements directory.
func (d userDirectory) lookup(publicKey string, conn connection) (grant, bool) {
	login, err := d.plane.login(publicKey)
	if errors.Is(err, errStale) {
		return d.plane.parking.lookup(publicKey, conn.client)
	}
	if err != nil {
		if !errors.Is(err, access.ErrUnknown) {
			d.log.Debug("refuse a user", "error", err)
		}
		return grant{}, false
	}
	if !d.plane.hasRoom(login.Name, login.Limits.Connections) {
		d.log.Warn("refuse a user with too many connections to this node", "user", login.Name,
			"limit", login.Limits.Connections)
		return grant{}, false
	}
	return d.plane.grantOf(publicKey, login), true
}

// siteDirectory knows the users that stand for another site. Their leaf nodes come in past the
// firewall, into an account without anything to attack.
type siteDirectory struct{ userDirectory }

// lookup implements directory.
func (d siteDirectory) lookup(publicKey string, conn connection) (grant, bool) {
	g, ok := d.userDirectory.lookup(publicKey, conn)
	if !ok || !g.site {
		return grant{}, false
	}
	return grant{account: streams.AccountSites, permissions: serverPermissions(access.SitePermissions(g.name)),
		rights: g.rights}, true
}

// admit implements admitter.
func (d userDirectory) admit(g grant, conn connection) bool {
	if g.parked {
		d.plane.parking.park(conn.id, session{g.rights, conn.client})
		return true
	}
	if !conn.client.until.IsZero() {
		u, _ := d.plane.index.User(g.name)
		conn.client.binding = u.SSO.Binding
	}
	d.plane.sessions.put(conn.id, session{g.rights, conn.client})
	now, err := d.plane.login(g.key)
	if err != nil || d.plane.rightsOf(g.key, now) != g.rights {
		d.plane.sessions.remove(conn.id)
		return false
	}
	return true
}

// enforced grants exactly these permissions.
func enforced(account string, p access.Permissions, owner string) grant {
	rules := firewall.Rules{Everything: p.Everything, MayPublish: p.MayPublish, MaySubscribe: p.MaySubscribe}
	for _, s := range p.SubscribeAllow {
		if inbox, ok := strings.CutSuffix(s, ">"); ok && strings.HasPrefix(inbox, access.InboxPrefix) {
			rules.Inboxes = append(rules.Inboxes, inbox)
		}
	}
	if !p.Everything { // administrators may listen to "_INBOX." itself
		rules.PlainInbox = access.PlainInbox(owner)
	}
	return grant{account: account, permissions: serverPermissions(p), rules: rules}
}

// unenforced grants everything in the users' account, except changes through the control API.
func unenforced(admin bool) grant {
	p := access.Everything()
	if !admin {
		p.PublishDeny = append(p.PublishDeny, control.WriteSubjects()...)
	}
	g := enforced(streams.AccountBus, p, "")
	g.rules.Everything = admin
	g.rules.Inboxes = []string{access.InboxPrefix}
	return g
}

// serverPermissions translates. To nats-server, an empty list of allowed subjects means everything.
func serverPermissions(p access.Permissions) *server.Permissions {
	out := &server.Permissions{Publish: subjects(p.PublishAllow, p.PublishDeny),
		Subscribe: subjects(p.SubscribeAllow, p.SubscribeDeny)}
	if p.Respond {
		out.Response = &server.ResponsePermission{MaxMsgs: respondMax, Expires: respondWithin}
	}
	return out
}

func subjects(allow, deny []string) *server.SubjectPermission {
	switch {
	case len(allow) == 0:
		return &server.SubjectPermission{Deny: []string{">"}}
	case slices.Contains(allow, ">"): // spares the server a look at every message
		return &server.SubjectPermission{Deny: deny}
	}
	return &server.SubjectPermission{Allow: allow, Deny: deny}
}

// How many replies a user may send to one request, and for how long. Discovery and streamed replies
// need more than one.
const (
	respondMax    = 64
	respondWithin = 2 * time.Minute
)
