package api

import (
	"context"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file remembers the keys that users have given up, so that an outdated access file cannot bring back a key that
// was rotated because it leaked. The key's history in the bucket is too short for that.
//
// A former key is a deletion marker in the users bucket, under access.FormerKeyPrefix. The bucket and the index keep
// such markers for ever, and earlier releases take them for deleted users, which does no harm.

// rememberKey marks a user's present key as a former key, if the rotation can proceed. Call it before the rotation.
// Afterwards the key would be unknown if this step failed, whereas a marker for a key that is still in use affects
// nobody.
func (a *Server) rememberKey(ctx context.Context, rotation control.UserRotateRequest) error {
	if err := a.catchUp(ctx, access.Users); err != nil {
		return err
	}
	u, exists := a.users.Index().UserRecord(rotation.Name)
	next := u.User
	next.Key = rotation.Key
	proceeds := exists && next != u.User && checkRevision("user", u.Name, u.Revision, rotation.Expect) == nil &&
		a.rules().CheckChangeUser(u.User, next) == nil
	if !proceeds || a.users.Index().Deleted(access.Users, access.FormerKeyPrefix+u.Key) > 0 {
		return nil
	}
	subject := streams.KeySubject(streams.BucketUsers, access.FormerKeyPrefix+u.Key)
	revision, err := a.js.Publish(ctx, subject, nats.Header{"KV-Operation": {"DEL"}}, nil, nil)
	if err != nil {
		return control.Errorf(control.Unavailable, "cannot record the former key of %q: %v", u.Name, err)
	}
	a.announce(ctx, access.Users, revision)
	return nil
}
