package api

import (
	"context"
	"errors"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nuid"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file implements the bulk import of users. The users are written in atomic batches. Each batch is planned against
// this node's index, its in-memory copy of the KV buckets, and its first message expects the bucket to still be at the
// index's revision. If another write gets in between, JetStream rejects the whole batch, and it is planned again.
//
// A rejection is not always final: a deposed stream leader may reject a batch that the real leader has stored. The next
// plan then finds that the users exist, and the response would say that none was added. So the last rejected attempt
// is remembered, and Server.wasStoredAnyway checks whether it was stored after all.

// maxImportBatch is the maximum number of users in one atomic batch.
const maxImportBatch = 250

// userImport adds users in order, and stops at the first error. If some users were processed by then, the error is
// returned inside the response, together with their number.
func (a *Server) userImport(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.UserImportRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if n := len(req.Users); n == 0 || n > control.MaxImport {
		return nil, control.Errorf(control.Invalid, "%d users: want 1 to %d", n, control.MaxImport)
	}
	var roles []string
	for _, u := range req.Users {
		roles = append(roles, u.Role)
	}
	// This node may not have seen the creation or deletion of the roles yet.
	if err := a.catchUpRoles(ctx, roles...); err != nil {
		return nil, err
	}
	var err error
	var resp control.UserImportResponse
	for resp.Done < len(req.Users) && err == nil {
		part := req.Users[resp.Done:min(resp.Done+maxImportBatch, len(req.Users))]
		var n int
		n, err = a.importPart(ctx, who, part, &resp)
		resp.Done += n
	}
	if err != nil {
		var e *control.Error
		if !errors.As(err, &e) {
			e = control.Errorf(control.Unknown, "%v", err)
		}
		if resp.Done == 0 {
			return nil, e
		}
		resp.Error = e
	}
	resp.Applied, resp.Pending = a.waitFollowers(ctx,
		access.Revisions{access.Users: resp.Revision, access.Roles: a.revisionOfRoles(roles...)})
	return resp, nil
}

// importPart atomically adds users up to the first one that cannot be added, and updates resp. It returns how many of
// the leading users exist now, and that user's error, if any. It handles races and uncertain writes in the same way
// as [Server.commit].
func (a *Server) importPart(ctx context.Context, who caller, users []control.UserAddRequest,
	resp *control.UserImportResponse) (int, error) {
	// The write turn serializes this node's writes to the bucket. It is held for one batch only, so that a revocation
	// need not wait for the whole import.
	turn := writeTurn{server: a, bucket: access.Users}
	if err := turn.take(ctx); err != nil {
		return 0, err
	}
	defer turn.release()
	who.change = nuid.Next()     // identifies this batch in all its attempts
	var rejected attempt         // the last batch that failed; zero if none has
	var rejectedMsgs []*nats.Msg // the messages of that batch
	for {
		revisions, _ := a.users.Index().Revisions()
		revision := revisions[access.Users]
		current, err := a.reauthorize(who) // the caller may have lost its rights meanwhile
		if err != nil {
			// A plain denial would be wrong if the rejected batch was stored after all. deniedAfterAttempt returns nil in
			// that case, and otherwise the denial, or an error that says that the outcome is unknown.
			if _, err := a.deniedAfterAttempt(ctx, access.Users, rejected, err); err != nil {
				return 0, err
			}
			return 0, control.Errorf(control.Unknown, "permission was revoked during the import; some users were added")
		}
		who = current
		msgs, done, userErr := a.planImport(who, users, revision)
		if len(msgs) == 0 {
			// With nothing to write, JetStream does not check the revision, so ask whether the index was current.
			switch fresh, err := a.upToDate(ctx, access.Users, revision); {
			case err != nil:
				return 0, err
			case !fresh:
				continue
			case a.wasStoredAnyway(ctx, access.Users, rejected):
				// The batch was stored directly after the revision that it expected, one revision per message.
				a.recordImported(ctx, resp, rejectedMsgs, rejected.revision+uint64(len(rejectedMsgs)))
			}
			resp.Revision = max(resp.Revision, revision)
			return done, userErr
		}
		last, err := a.publishImport(ctx, msgs)
		if err == nil {
			a.recordImported(ctx, resp, msgs, last)
			return done, userErr
		}
		rejected, rejectedMsgs = attempt{m: msgs[0], revision: revision}, msgs
		if err := a.afterRejectedBatch(ctx, rejected, err); err != nil {
			return 0, err
		}
	}
}

// recordImported adds a stored batch to resp, and announces its last revision to the other nodes.
func (a *Server) recordImported(ctx context.Context, resp *control.UserImportResponse, msgs []*nats.Msg, last uint64) {
	resp.Revision, resp.Changed = last, true
	for _, m := range msgs {
		if m.Header.Get(headerWhat) != whatBind { // an SSO binding is a second message for the same user
			resp.Added++
		}
	}
	a.announce(ctx, access.Users, last)
}

// publishImport writes a batch of new users and their SSO bindings.
//
// The bucket keeps a limited number of revisions per key, so a write can evict a revision that the audit trail has not
// copied yet. protectAuditRecords keeps that revision's audit record from being lost. In an import, only the name of a
// deleted user has earlier revisions.
func (a *Server) publishImport(ctx context.Context, msgs []*nats.Msg) (uint64, error) {
	var g errgroup.Group
	g.SetLimit(listReaders)
	for _, m := range msgs {
		name, _, _ := strings.Cut(strings.TrimPrefix(m.Subject, streams.KeySubject(streams.BucketUsers, "")), ".")
		if deletionRevision := a.users.Index().Deleted(access.Users, name); deletionRevision > 0 {
			g.Go(func() error { return a.protectAuditRecords(ctx, access.Users, fillLimitToAdd, deletionRevision, m) })
		}
	}
	if err := g.Wait(); err != nil {
		return 0, err
	}
	return a.js.PublishBatch(ctx, msgs)
}

// afterRejectedBatch handles the error of a failed batch. It returns nil if the batch should be planned and tried
// again.
func (a *Server) afterRejectedBatch(ctx context.Context, rejected attempt, why error) error {
	switch _, typed := errors.AsType[*control.Error](why); {
	case typed: // already an error for the client
		return why
	case streams.NotSent(why) && await.Sleep(ctx, raceWait):
		return nil
	case streams.HasCode(why, streams.CodeNoBatches): // an older release created the bucket
		if err := a.js.AllowBatches(ctx, streams.BucketStream(streams.BucketUsers)); err != nil {
			return unreadableBucket(access.Users, err)
		}
		return nil
	case streams.HasCode(why, streams.CodeWrongSequence, streams.CodeInProcess, streams.CodeIncompleteBatch):
		return a.afterRace(ctx, access.Users, rejected.revision)
	case isFull(why):
		_, err := a.refusedFull(ctx, access.Users, rejected)
		return err
	}
	return a.writeFailed(access.Users, why)
}

// planImport returns the messages that add users to the bucket at the given revision. It stops at the first user that
// cannot be added. The done result is the number of users before that one, and userErr is the reason.
func (a *Server) planImport(who caller, users []control.UserAddRequest, revision uint64) (msgs []*nats.Msg, done int,
	userErr error) {
	planned := &batch{names: map[string]string{}, keys: map[string]string{}}
	expect := &streams.Expect{Seq: revision, Whole: true} // set on the first message only; guards the whole batch
	for i, req := range users {
		if err := checkAdd(req); err != nil {
			return msgs, i, err
		}
		if planned.keys[req.Key] == req.Name {
			continue // a duplicate within this batch
		}
		p, err := a.planAdd(req, planned)
		if err != nil {
			return msgs, i, err
		}
		if p.unchanged {
			continue
		}
		m, err := a.message(who, "users.import", access.Users, p, expect)
		if err == nil {
			err = a.checkSpace(streams.BucketUsers, m, fillLimitToAdd)
		}
		if err != nil {
			return msgs, i, err
		}
		userMsgs := []*nats.Msg{m}
		if !req.SSO.IsZero() {
			p = planBinding(req.Name, a.users.Index().Deleted(access.Users, req.Name), req.SSO)
			if m, err = a.message(who, whatBind, access.Users, p, nil /* expect */); err != nil {
				return msgs, i, err
			}
			userMsgs = append(userMsgs, m)
		}
		msgs, expect = append(msgs, userMsgs...), nil
		planned.add(req)
	}
	return msgs, len(users), nil
}
