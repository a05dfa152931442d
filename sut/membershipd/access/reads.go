package access

import (
	"slices"
	"strings"
)

// AnyStream stands for all streams of the users' account.
const AnyStream = ">"

// reads is what a user may read from streams.
type reads struct {
	level map[string]int // by stream
	deny  []string       // subjects
}

const (
	levelConsume = 1 + iota // fetch from consumers that exist
	levelRead               // and create consumers
)

func (r Role) reads() reads {
	out := reads{level: map[string]int{}, deny: r.Deny}
	if r.Name == RoleAdmin {
		out.level[AnyStream] = levelRead
	}
	for _, g := range r.Streams {
		out.level[g.Name] = levelConsume
		if g.Access != StreamConsume {
			out.level[g.Name] = levelRead
		}
	}
	for _, g := range r.Buckets {
		out.level["KV_"+g.Name] = levelRead
	}
	for _, g := range r.ObjectStores {
		out.level["OBJ_"+g.Name] = levelRead
	}
	return out
}

// without returns the streams that before gives more of than after does.
func (before reads) without(after reads) (lost []string) {
	denied := slices.ContainsFunc(after.deny, func(s string) bool { return !slices.Contains(before.deny, s) })
	for stream, level := range before.level {
		if denied || max(after.level[stream], after.level[AnyStream]) < level {
			lost = append(lost, stream)
		}
	}
	slices.Sort(lost)
	return lost
}

// readsOf returns what a user, or a user with a role, may read now. Other records open no streams.
func (x *Index) readsOf(b Bucket, key string) reads {
	if b == Users {
		u, ok := x.users[key]
		if !ok || !u.MayLogIn() {
			return reads{}
		}
		key = u.Role
	} else if b != Roles {
		return reads{}
	}
	if r, ok := x.roles[key]; ok {
		return r.reads()
	}
	return reads{}
}

// InboxReader says whose inbox a subject belongs to, and whether that user may create consumers of
// a stream. denied are subjects that they must not deliver. known is false for a subject that is in
// no user's inbox.
func (x *Index) InboxReader(subject, stream string) (may bool, denied []string, known bool) {
	owner, ok := strings.CutPrefix(subject, inboxReserved)
	if !ok {
		return false, nil, false
	}
	owner, _, _ = strings.Cut(owner, ".")
	x.mu.RLock()
	defer x.mu.RUnlock()
	if holder, ok := x.keys[owner]; ok {
		owner = holder.Name
	} else if x.freed[owner] {
		return false, nil, true
	} else if CheckName("user", owner) != nil {
		return false, nil, false // the key of a node, or one that works without a record
	}
	r := x.readsOf(Users, owner)
	return max(r.level[stream], r.level[AnyStream]) >= levelRead, r.deny, true
}

// MayConsume reports whether a user may get a stream's messages from any of its consumers.
func (x *Index) MayConsume(user, stream string) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	r := x.readsOf(Users, user)
	return max(r.level[stream], r.level[AnyStream]) >= levelConsume
}

// ReadWithDenials reports whether any role that has denied subjects may read the stream.
func (x *Index) ReadWithDenials(stream string) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, r := range x.roles {
		if len(r.Deny) > 0 && r.reads().level[stream] > 0 {
			return true
		}
	}
	return false
}
