package access

import (
	"fmt"
	"slices"
	"strings"
)

// This file decides who may update or delete an existing consumer. A consumer belongs to the role of the user who
// created it, because the instances of an application are often different users with one role.

// CreatorKey is the consumer metadata key for the result of [Index.ConsumerCreator].
const CreatorKey = "unibus.creator"

// Consumer describes an existing consumer to [Index.MayChangeConsumer].
type Consumer struct {
	Stream, Name string
	// Creator is a result of [Index.ConsumerCreator], or just the name of a role. It is "" for a consumer that an
	// administrator or a release up to 0.8.0 has created.
	Creator string
	// Owner is the user who set up a push consumer that delivers outside the user's inbox.
	Owner          string
	DeliverSubject string
}

// Ownerless reports whether nothing shows which role the consumer belongs to.
func (c Consumer) Ownerless() bool { return c.Creator == "" && c.recipient() == "" }

// recipient returns the name or key of the user for whom a push consumer delivers, or "" if that is unknown.
func (c Consumer) recipient() string {
	inbox, ok := strings.CutPrefix(c.DeliverSubject, inboxReserved)
	if !ok {
		return c.Owner
	}
	nameOrKey, _, _ := strings.Cut(inbox, ".")
	return nameOrKey
}

// ConsumerCreator returns "ROLE/USER/GENERATION", which identifies the user as the creator of a consumer, or "" if
// there is no such user.
func (x *Index) ConsumerCreator(name string) string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	u, ok := x.users[name]
	if !ok {
		return ""
	}
	return u.Role + "/" + u.identity()
}

// identity tells a user from a deleted user of the same name.
func (u *user) identity() string { return fmt.Sprintf("%s/%d", u.Name, u.Generation) }

// MayChangeConsumer reports whether the named user, who must also be allowed to create consumers on the stream, may
// update or delete the consumer.
func (x *Index) MayChangeConsumer(name string, c Consumer) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	u, ok := x.users[name]
	if !ok {
		return false
	}
	if r, ok := x.roles[u.Role]; ok && r.managesConsumer(c.Stream, c.Name) {
		return true
	}
	if c.Creator != "" {
		role, creator, _ := strings.Cut(c.Creator, "/")
		return role == u.Role || creator == u.identity() // the creator may have got another role since
	}
	// Without a creator, only a push consumer shows whose it is.
	other, ok := x.keys[c.recipient()]
	if !ok {
		other, ok = x.users[c.recipient()]
	}
	return ok && other.Role == u.Role
}

// managesConsumer reports whether the role may change the consumer, whoever has created it.
func (r Role) managesConsumer(stream, name string) bool {
	bucket, isBucket := strings.CutPrefix(stream, "KV_")
	listed := slices.Contains(r.Consumers, stream+"/"+name) || slices.Contains(r.Consumers, stream+"/"+anyName)
	return listed || slices.Contains(r.Streams, StreamGrant{Name: stream, Access: StreamManage}) ||
		isBucket && slices.Contains(r.Buckets, BucketGrant{Name: bucket, Access: BucketManage})
}
