package access

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

// Built-in roles. They have no records, so they can be neither changed nor deleted. A stored role
// called "site" takes the place of the built-in one.
const (
	RoleAdmin   = "admin"   // everything in the users' account, and the control API
	RoleMonitor = "monitor" // sees streams and consumers, but no messages; reads the control API
	RoleService = "service" // a member that also answers requests and can be discovered
	RoleMember  = "member"  // its rooms and nothing else
	RoleSite    = "site"    // another cluster, which mirrors streams of this one
)

// ControlAPI matches the subjects on which only the daemon answers.
const ControlAPI = "unibus.v1.>"

// Subjects of the control API, by who may call them. The daemon also checks every call.
var (
	controlAll = atNodes("unibus.v1.cluster.status", "unibus.v1.users.show")
	// For the owners of rooms. The daemon checks the ownership.
	controlOwner  = atNodes("unibus.v1.rooms.grant", "unibus.v1.rooms.revoke")
	controlMember = atNodes("unibus.v1.rooms.show")
	controlReads  = atNodes(
		"unibus.v1.settings.get", "unibus.v1.settings.list", "unibus.v1.users.list", "unibus.v1.roles.list",
		"unibus.v1.roles.show", "unibus.v1.audit.list",
		"unibus.v1.rooms.list", "unibus.v1.rooms.show",
	)
)

// atNodes adds the subjects at which single nodes answer.
func atNodes(subjects ...string) (all []string) {
	for _, s := range subjects {
		all = append(all, s, s+".*")
	}
	return all
}

const (
	userInfo      = "$SYS.REQ.USER.INFO" // tells a connection its own permissions
	serviceAll    = "$SRV.>"
	accountInfo   = "$JS.API.INFO"
	streamNames   = "$JS.API.STREAM.NAMES" // clients look up a stream by its subject
	inboxReserved = "_INBOX_"
)

// InboxPrefix begins every subject on which clients receive replies.
const InboxPrefix = "_INBOX"

// Everything is for administrators: all subjects of the users' account. They may not subscribe to
// requests for the control API, because they could answer them. They may not publish what JetStream
// reports for the audit trail.
func Everything() Permissions {
	return Permissions{Everything: true, PublishAllow: []string{">"}, PublishDeny: []string{"$JS.EVENT.ADVISORY.API"},
		SubscribeAllow: []string{">"}, SubscribeDeny: []string{ControlAPI}}
}

// Permissions are the subjects that a user may publish and subscribe to. Deny wins over allow. The
// allow lists are never empty, because nats-server takes an empty list for "everything".
type Permissions struct {
	PublishAllow   []string `json:"publish_allow"`
	PublishDeny    []string `json:"publish_deny,omitempty"`
	SubscribeAllow []string `json:"subscribe_allow"`
	SubscribeDeny  []string `json:"subscribe_deny,omitempty"`
	Respond        bool     `json:"respond,omitempty"` // one reply to each received request
	Everything     bool     `json:"everything,omitempty"`
	// ListStreams is no subject, because nats-server would list all streams. The node answers instead.
	ListStreams bool `json:"list_streams,omitempty"`
}

// Fingerprint is equal for permissions with the same effect on a connection.
func (p Permissions) Fingerprint() string {
	h := sha256.New()
	// a hash takes every write
	_, _ = fmt.Fprintf(h, "%q %q %q %q %t %t %t", p.PublishAllow, p.PublishDeny, p.SubscribeAllow, p.SubscribeDeny,
		p.Respond, p.Everything, p.ListStreams)
	return hex.EncodeToString(h.Sum(nil)[:12])
}

// MayPublish reports whether a message to that literal subject is allowed.
func (p Permissions) MayPublish(subject string) bool {
	return covered(p.PublishAllow, subject) && !covered(p.PublishDeny, subject)
}

// MaySubscribe reports whether nats-server accepts that subscription, which may have wildcards. It
// matches a subscription like a message, so '*' also matches the token '>'. It accepts a
// subscription that overlaps with a denied subject, but does not deliver the denied messages.
func (p Permissions) MaySubscribe(subject string) bool {
	matches := func(pattern string) bool { return looksUp(pattern, subject) }
	return slices.ContainsFunc(p.SubscribeAllow, matches) && !slices.ContainsFunc(p.SubscribeDeny, matches)
}

// InboxByName and InboxByKey return the prefixes of the user's private inbox. The second is for
// clients that know only their seed.
func InboxByName(name string) string { return inboxReserved + name }

// InboxByKey is described at InboxByName.
func InboxByKey(key string) string { return inboxReserved + key }

// PlainInbox is the part of a private inbox that stands for "_INBOX.". Clients that do not know
// their user expect replies there.
func PlainInbox(nameOrKey string) string { return inboxReserved + nameOrKey + ".-." }

func builtin(name string) (Role, bool) {
	i := slices.IndexFunc(builtins, func(r Role) bool { return r.Name == name })
	if i < 0 {
		return Role{}, false
	}
	return builtins[i], true
}

// Builtins lists the built-in roles for display. rolePermissions gives them their permissions.
func Builtins() []Role {
	roles := make([]Role, len(builtins))
	for i, r := range builtins {
		roles[i] = displayed(r)
	}
	return roles
}

var builtins = []Role{
	{Schema: Schema, Name: RoleAdmin, Control: ControlWrite, Respond: true,
		Description: "everything in the users' account, and the control API"},
	{Schema: Schema, Name: RoleMember, Description: "its rooms and nothing else"},
	{Schema: Schema, Name: RoleMonitor, Control: ControlRead,
		Description: "looks at streams, consumers and services, but reads no message; reads the control API"},
	{Schema: Schema, Name: RoleService, Respond: true, Description: "its rooms; answers requests and can be " +
		"discovered"},
	{Schema: Schema, Name: RoleSite, Description: "another cluster: its leaf nodes receive the streams that are " +
		"mirrored to it"},
}

// rolePermissions returns what a role gives to each of its users.
func rolePermissions(r Role) Permissions {
	p := Permissions{
		PublishAllow:   slices.Concat(r.Publish, controlAll, []string{userInfo}, r.jetStreamSubjects()),
		SubscribeAllow: slices.Concat(r.Subscribe, serviceSubjects(r.Services)),
		PublishDeny:    slices.Clone(r.Deny),
		SubscribeDeny:  slices.Clone(r.Deny),
		Respond:        r.Respond || len(r.Services) > 0,
		ListStreams:    r.ListStreams,
	}
	if r.Control == ControlRead {
		p.PublishAllow = append(p.PublishAllow, controlReads...)
	}
	if r.Discover {
		p.PublishAllow = append(p.PublishAllow, serviceAll)
	}
	switch r.Name {
	case RoleAdmin:
		p = Everything()
	case RoleMonitor:
		p.PublishAllow = append(p.PublishAllow, accountInfo, streamNames,
			"$JS.API.STREAM.LIST", "$JS.API.STREAM.INFO.*",
			"$JS.API.CONSUMER.NAMES.*", "$JS.API.CONSUMER.LIST.*", "$JS.API.CONSUMER.INFO.*.*", serviceAll)
	case RoleService:
		p.SubscribeAllow = append(p.SubscribeAllow, serviceAll)
		p.PublishAllow = append(p.PublishAllow, serviceAll)
	}
	return p
}

// streamSubjects returns the part of JetStream's API for one stream. It allows no creation or
// change of streams: a new stream could collect all users' messages.
func streamSubjects(stream string, read bool) []string {
	all := []string{
		"$JS.API.STREAM.INFO." + stream, "$JS.API.CONSUMER.INFO." + stream + ".*", "$JS.API.CONSUMER.NAMES." + stream,
		"$JS.API.CONSUMER.LIST." + stream, "$JS.API.CONSUMER.MSG.NEXT." + stream + ".*", "$JS.ACK." + stream +
			".>", "$JS.FC." + stream + ".>",
	}
	if !read {
		return all
	}
	return append(all, "$JS.API.DIRECT.GET."+stream, "$JS.API.DIRECT.GET."+stream+".>", "$JS.API.STREAM.MSG.GET."+
		stream,
		"$JS.API.CONSUMER.CREATE."+stream, "$JS.API.CONSUMER.CREATE."+stream+".>", "$JS.API.CONSUMER.DURABLE.CREATE."+
			stream+".*",
		"$JS.API.CONSUMER.DELETE."+stream+".*")
}

// membership is a user's level in a room.
type membership struct {
	room  Room
	level string
}

// userPermissions adds up the role, the rooms and the user's own inbox.
func userPermissions(u User, role Permissions, rooms []membership) Permissions {
	if role.Everything {
		return role
	}
	own := []string{InboxByName(u.Name) + ".>", InboxByKey(u.Key) + ".>"}
	p := Permissions{
		PublishAllow:   slices.Concat(role.PublishAllow, own),
		SubscribeAllow: slices.Concat(role.SubscribeAllow, own),
		PublishDeny:    role.PublishDeny,
		SubscribeDeny:  role.SubscribeDeny,
		Respond:        role.Respond,
		ListStreams:    role.ListStreams,
	}
	owner := false
	for _, m := range rooms {
		p.SubscribeAllow = append(p.SubscribeAllow, m.room.Subjects...)
		if m.level != LevelObserver {
			p.PublishAllow = append(p.PublishAllow, m.room.Subjects...)
		}
		owner = owner || m.level == LevelOwner
	}
	if len(rooms) > 0 {
		p.PublishAllow = append(p.PublishAllow, controlMember...)
	}
	if owner {
		p.PublishAllow = append(p.PublishAllow, controlOwner...)
	}
	for _, list := range []*[]string{&p.PublishAllow, &p.SubscribeAllow} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	return p
}

// covered reports whether one of the patterns matches everything that the subject matches.
func covered(patterns []string, subject string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return Covers(p, subject) })
}

// looksUp matches like nats-server, which takes wildcards in the subject for ordinary tokens.
func looksUp(pattern, subject string) bool {
	p, s := strings.Split(pattern, "."), strings.Split(subject, ".")
	for i, t := range p {
		if t == ">" {
			return len(s) > i
		}
		if i >= len(s) || t != "*" && t != s[i] {
			return false
		}
	}
	return len(p) == len(s)
}

// Covers reports whether the pattern matches every subject that the other pattern matches.
func Covers(pattern, subject string) bool {
	for {
		p, restP, moreP := strings.Cut(pattern, ".")
		s, restS, moreS := strings.Cut(subject, ".")
		switch {
		case p == ">":
			return true
		case s == ">" || p != "*" && p != s:
			return false
		case !moreP || !moreS:
			return moreP == moreS
		}
		pattern, subject = restP, restS
	}
}

// ControlPermissions are for a node's own identity, when its host's administrator uses it. Beside
// the control API they allow backups: whoever has this key can read the node's store anyway.
func ControlPermissions(key string) Permissions {
	return Permissions{PublishAllow: []string{ControlAPI, userInfo, streamNames, "$JS.API.STREAM.INFO.*",
		"$JS.API.STREAM.SNAPSHOT.*", "$JS.SNAPSHOT.ACK.>", "$JS.API.CONSUMER.NAMES.*", "$JS.API.CONSUMER.INFO.*.*"},
		SubscribeAllow: []string{InboxByKey(key) + ".>"}}
}

// MirrorSubject is where a stream's messages go for their mirror at another site. No user may have a
// subject that begins like this one.
func MirrorSubject(site, stream string) string { return "unibus.mirror." + site + "." + stream }

// SitePermissions are for the leaf nodes of another site, and valid in an account of their own. They
// allow what mirrors send and receive: to start again a consumer with the site's name, to
// acknowledge its messages, and to receive them. An administrator creates these consumers. The
// answers to "$JSC.R.*" describe consumers; every site can see them.
func SitePermissions(site string) Permissions {
	return Permissions{
		PublishAllow:   []string{"$JS.*.API.CONSUMER.RESET.*." + site, "$JS.FC.*." + site + ".*"},
		SubscribeAllow: []string{MirrorSubject(site, "*"), "$JSC.R.*"},
	}
}

// SystemPermissions are those of an operator in the account SYS. They allow what the tools of NATS
// ask servers for, the servers' events, and two commands: one moves the meta leader, one removes a
// dead node. The nodes' own traffic is in the same account: votes, replication, assignments. An
// operator can neither read nor forge it, nor purge accounts or move streams past the control API,
// nor disconnect clients: the nodes are clients of themselves.
func SystemPermissions(key string) Permissions {
	return Permissions{
		PublishAllow: []string{"$SYS.REQ.SERVER.>", "$SYS.REQ.ACCOUNT.>", userInfo,
			"$JS.API.META.LEADER.STEPDOWN", "$JS.API.META.RESCUE", "$JS.API.SERVER.REMOVE", InboxByKey(key) + ".>"},
		PublishDeny: []string{"$SYS.REQ.ACCOUNT.*.CLAIMS.>", "$SYS.REQ.SERVER.*.RELOAD", "$SYS.REQ.SERVER.*.KICK",
			"$SYS.REQ.SERVER.*.LDM"},
		SubscribeAllow: []string{InboxByKey(key) + ".>", "$SYS.ACCOUNT.>", "$SYS.SERVER.>", "$JS.EVENT.>"},
	}
}

// displayed returns a role as the API shows it. Programs written against 0.5.0 expect the admin role to have three
// explicit limits. The real role sets none, so that a node's configuration can raise them.
func displayed(r Role) Role {
	if r.Name == RoleAdmin {
		r.Limits = defaultLimits
		r.Limits.Payload = 0 // leaves the three: connections, subscriptions and pending bytes
	}
	return r
}
