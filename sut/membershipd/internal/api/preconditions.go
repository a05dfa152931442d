package api

import (
	"context"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
)

// This file has checks that the API's handlers run before they decide on a request. Handlers read from the index, this
// node's in-memory copy of the KV buckets of users, roles, rooms and members. The index can lag behind a write that
// another node has just made, so a handler first catches up with the buckets that it depends on.

// firstInvalid returns the first non-nil error as a control.Invalid error, or nil if there is none.
func firstInvalid(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return control.Errorf(control.Invalid, "%v", err)
		}
	}
	return nil
}

// checkRevision returns a control.Conflict error if the client expects the record to have a different revision. A nil
// want accepts any revision.
func checkRevision(what, name string, have uint64, want *uint64) error {
	if want != nil && *want != have {
		return control.Errorf(control.Conflict, "the %s %q has the revision %d, not %d", what, name, have, *want)
	}
	return nil
}

// catchUp waits until this node's index has caught up with the leader of each bucket.
func (a *Server) catchUp(ctx context.Context, buckets ...access.Bucket) error {
	for _, b := range buckets {
		if why := a.bucketDown(users.BucketNames[b], b.String()); why != "" {
			return control.Errorf(control.Unavailable, "%s", why)
		}
		revisions, _ := a.users.Index().Revisions()
		// upToDate waits for the missing revisions. Its result only says whether there were any.
		if _, err := a.upToDate(ctx, b, revisions[b]); err != nil {
			return err
		}
	}
	return nil
}

// catchUpRoles catches up with the roles bucket, unless all the named roles are built in. It must be called before a
// role is assigned to a user, because this node may not have seen the role's creation or deletion yet.
func (a *Server) catchUpRoles(ctx context.Context, names ...string) error {
	for _, name := range names {
		if r, _ := a.users.Index().Role(name); !r.Builtin {
			return a.catchUp(ctx, access.Roles)
		}
	}
	return nil
}

// revisionOfRoles returns the revision of the roles bucket that a node must have applied before users with the named
// roles can log in there.
func (a *Server) revisionOfRoles(names ...string) (revision uint64) {
	for _, name := range names {
		r, _ := a.users.Index().Role(name)
		revision = max(revision, r.Revision)
	}
	return revision
}
