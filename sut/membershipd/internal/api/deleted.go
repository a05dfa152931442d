package api

import (
	"context"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file answers questions about records that were deleted or revoked. A restore needs the answers to tell what a
// cluster never had from what an administrator has taken away.

// deletedPage returns a page of the names that are deleted in a bucket. It lists the markers of former keys only if the
// request has their prefix.
func (a *Server) deletedPage(b access.Bucket, req control.PageRequest) (names []string, next string) {
	deleted := func(yield func(string) bool) {
		for name := range a.users.Index().DeletedAfter(b, req.After) {
			hidden := strings.HasPrefix(name, access.FormerKeyPrefix) && req.Prefix != access.FormerKeyPrefix
			if !hidden && !yield(name) {
				return
			}
		}
	}
	return paginate(deleted, func(name string) string { return name }, req)
}

// deletedUser returns a deleted user as it was just before the deletion. The index has dropped that record, but the
// bucket still has it in the key's history.
func (a *Server) deletedUser(ctx context.Context, name string) (control.User, error) {
	deletedAt := a.users.Index().Deleted(access.Users, name)
	history, err := a.trail.revisionsAfter(ctx, streams.BucketUsers, name, 0, streams.History(streams.BucketUsers))
	if err != nil {
		return control.User{}, control.Errorf(control.Unavailable, "cannot read the history of the user %q: %v", name, err)
	}
	deletion := slices.IndexFunc(history, func(m streams.Stored) bool { return m.Seq == deletedAt })
	if deletion < 1 {
		return control.User{}, control.Errorf(control.NotFound, "there is no record of a deleted user %q", name)
	}
	last := history[deletion-1]
	u, err := access.ParseUser(name, last.Data)
	if err != nil {
		return control.User{}, control.Errorf(control.NotFound, "the last record of the user %q is invalid: %v", name, err)
	}
	var binding access.BindingRecord
	if _, err := a.readRecord(ctx, streams.BucketUsers, access.BindingKey(name), &binding); err != nil {
		return control.User{}, err
	}
	out := control.User{User: u, Revision: last.Seq, Rooms: a.users.Index().FormerLevels(name, u.Generation)}
	if binding.UserGeneration == u.Generation {
		out.SSO = binding.SSO
	}
	return out, nil
}

// wasMember reports whether m's user was ever granted a level in m's room. The index forgets a revoked membership, but
// the bucket keeps its record.
func (a *Server) wasMember(ctx context.Context, m access.Member) (bool, error) {
	var stored access.Member
	found, err := a.readRecord(ctx, streams.BucketMembers, access.MemberKey(m.Room, m.User), &stored)
	return found && stored.RoomGeneration == m.RoomGeneration && stored.UserGeneration == m.UserGeneration, err
}

// readRecord decodes the current value of a key into record, and reports whether the key has a value.
func (a *Server) readRecord(ctx context.Context, bucket, key string, record any) (bool, error) {
	m, err := a.js.Last(ctx, streams.BucketStream(bucket), streams.KeySubject(bucket, key))
	if err == nil && len(m.Data) > 0 {
		err = access.Decode(m.Data, record)
	}
	if err != nil {
		return false, control.Errorf(control.Unavailable, "cannot read the record %q: %v", key, err)
	}
	return len(m.Data) > 0, nil
}
