package api

import (
	"context"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/users"
)

// firstInvalid turns the first error into an answer.
func firstInvalid(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return control.Errorf(control.Invalid, "%v", err)
		}
	}
	return nil
}

// expected refuses a change that was meant for another revision of the record.
func expected(what, name string, have uint64, want *uint64) error {
	if want != nil && *want != have {
		return control.Errorf(control.Conflict, "the %s %q has the revision %d, not %d", what, name, have, *want)
	}
	return nil
}

// catchUp waits until the index is as new as the bucket's leader.
func (a *Server) catchUp(ctx context.Context, buckets ...access.Bucket) error {
	for _, b := range buckets {
		if why := a.bucketDown(users.BucketNames[b], b.String()); why != "" {
			return control.Errorf(control.Unavailable, "%s", why)
		}
		revisions, _ := a.users.Index().Revisions()
		if _, err := a.upToDate(ctx, b, revisions[b]); err != nil {
			return err
		}
	}
	return nil
}

// catchUpRoles must come before a user gets a role: this node may have missed its creation or deletion.
// Built-in roles need no bucket.
func (a *Server) catchUpRoles(ctx context.Context, names ...string) error {
	for _, name := range names {
		if r, _ := a.users.Index().Role(name); !r.Builtin {
			return a.catchUp(ctx, access.Roles)
		}
	}
	return nil
}

// revisionOfRoles is what a node must have applied before it lets the users of these roles in.
func (a *Server) revisionOfRoles(names ...string) (revision uint64) {
	for _, name := range names {
		r, _ := a.users.Index().Role(name)
		revision = max(revision, r.Revision)
	}
	return revision
}
