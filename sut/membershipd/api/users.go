package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"iter"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nuid"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/streams"
	"github.com/unibus/unibus/sut/membershipd/users"
)

const (
	importBatch = 250    // users that are written at once
	memberPage  = 10_000 // fit into an answer, with the longest names
)

func (a *Server) userEndpoints() []endpoint {
	return []endpoint{
		{control.SubjectUsersAdd, needWrite, a.userAdd},
		{control.SubjectUsersImport, needWrite, a.userImport},
		{control.SubjectUsersList, needRead, a.userList},
		{control.SubjectUsersShow, needNothing, a.userShow},
		{control.SubjectUsersDisable, needWrite, a.userDisable},
		{control.SubjectUsersEnable, needWrite, a.userEnable},
		{control.SubjectUsersDelete, needWrite, a.userDelete},
		{control.SubjectUsersRotate, needWrite, a.userRotate},
		{control.SubjectUsersSetRole, needWrite, a.userSetRole},
		{control.SubjectUsersSetExpiry, needWrite, a.userSetExpiry},
		{control.SubjectUsersBind, needWrite, a.userBind},
		{control.SubjectUsersUnbind, needWrite, a.userUnbind},
		{control.SubjectRolesPut, needWrite, a.rolePut},
		{control.SubjectRolesList, needRead, a.roleList},
		{control.SubjectRolesShow, needRead, a.roleShow},
		{control.SubjectRolesDelete, needWrite, a.roleDelete},
		{control.SubjectRoomsCreate, needWrite, a.roomCreate},
		{control.SubjectRoomsUpdate, needWrite, a.roomUpdate},
		{control.SubjectRoomsDelete, needWrite, a.roomDelete},
		{control.SubjectRoomsList, needRead, a.roomList},
		{control.SubjectRoomsShow, needNothing, a.roomShow},
		{control.SubjectRoomsGrant, needNothing, a.roomGrant},
		{control.SubjectRoomsRevoke, needNothing, a.roomRevoke},
	}
}

// firstInvalid turns the first error into an answer.
func firstInvalid(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return control.Errorf(control.Invalid, "%v", err)
		}
	}
	return nil
}

func (a *Server) userAdd(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.UserAddRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := checkAdd(req); err != nil {
		return nil, err
	}
	if err := a.catchUpRoles(ctx, req.Role); err != nil {
		return nil, err
	}
	ch, err := a.commit(ctx, who, "users.add", access.Users, func(caller) (plan, error) { return a.planAdd(req, nil) })
	if err != nil || req.SSO.IsZero() {
		return ch, err
	}
	bound, err := a.bind(ctx, who, whatBind, control.UserBindRequest{Name: req.Name, Key: req.Key, SSO: req.SSO})
	if err != nil && ch.Changed {
		return nil, control.Errorf(control.Unknown, "the user was added, but binding it failed: %v", err)
	}
	bound.Changed, bound.Differs = bound.Changed || ch.Changed, ch.Differs
	return bound, err
}

func checkAdd(req control.UserAddRequest) error {
	if err := req.SSO.Check(); err != nil && !req.SSO.IsZero() {
		return firstInvalid(err)
	}
	return firstInvalid(access.CheckName("user", req.Name), access.CheckKey(req.Key),
		access.CheckName("role", req.Role))
}

// batch holds users of an import that are not in the index yet.
type batch struct {
	names, keys map[string]string // name by skeleton, name by key
}

func (b *batch) add(req control.UserAddRequest) {
	b.names[access.Skeleton(req.Name)], b.keys[req.Key] = req.Name, req.Name
}

// planAdd decides about a new user. before may be nil.
func (a *Server) planAdd(req control.UserAddRequest, before *batch) (plan, error) {
	x := a.users.Index()
	if u, ok := x.User(req.Name); ok {
		if u.Key == req.Key {
			return plan{unchanged: true, revision: u.Revision, differs: differences(u.User, req)}, nil
		}
		return plan{}, control.Errorf(control.Conflict, "the user %q exists with another key", req.Name)
	}
	if req.UnlessDeleted && x.Deleted(access.Users, req.Name) > 0 {
		return plan{}, control.Errorf(control.Conflict, "the user %q was deleted; an administrator can add it again",
			req.Name)
	}
	u := access.User{Schema: access.Schema, Name: req.Name, Key: req.Key, Role: req.Role, Created: time.Now().UTC(),
		Disabled: req.Disabled, Expires: req.Expires.UTC(), Generation: x.Deleted(access.Users, req.Name)}
	if err := a.rules().AddUser(u); err != nil {
		return plan{}, err
	}
	if before != nil {
		if other := cmp.Or(before.names[access.Skeleton(req.Name)], before.keys[req.Key]); other != "" {
			return plan{}, control.Errorf(control.Conflict, "the request repeats the name or the key of %q", other)
		}
	}
	return plan{key: u.Name, record: u, room: roomToAdd}, nil
}

// differences says how a user's record is not what a repeated request to add the user wants.
func differences(u access.User, req control.UserAddRequest) string {
	switch {
	case u.Disabled && !req.Disabled:
		return "disabled"
	case !u.Disabled && req.Disabled:
		return "enabled"
	case u.Role != req.Role:
		return "role " + u.Role
	case !u.Expires.Equal(req.Expires):
		return "another expiry"
	}
	return ""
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

// userImport writes many users in a chain. Each write expects the bucket to end with the previous
// one.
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
	if err := a.catchUpRoles(ctx, roles...); err != nil {
		return nil, err
	}
	var err error
	var resp control.UserImportResponse
	for resp.Done < len(req.Users) && err == nil {
		part := req.Users[resp.Done:min(resp.Done+importBatch, len(req.Users))]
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

// importPart adds the users before the first one that is refused, all or none. It decides as
// [Server.commit] does. It returns how many exist now.
func (a *Server) importPart(ctx context.Context, who caller, users []control.UserAddRequest,
	resp *control.UserImportResponse) (int, error) {
	turn := writeTurn{server: a, bucket: access.Users} // for a part only: a revocation may be waiting
	if err := turn.take(ctx); err != nil {
		return 0, err
	}
	defer turn.release()
	who.change = nuid.Next()
	var before attempt
	var tried []*nats.Msg // in that attempt
	added := func(msgs []*nats.Msg, last uint64) {
		resp.Revision, resp.Changed = last, true
		for _, m := range msgs {
			if m.Header.Get(headerWhat) != whatBind {
				resp.Added++
			}
		}
		a.announce(ctx, access.Users, last)
	}
	for {
		revisions, _ := a.users.Index().Revisions()
		revision := revisions[access.Users]
		now, err := a.reauthorize(who)
		if err != nil {
			if _, err := a.deniedAfterAttempt(ctx, access.Users, before, err); err != nil {
				return 0, err
			}
			return 0, control.Errorf(control.Unknown, "permission was revoked during the import; some users were added")
		}
		who = now
		msgs, done, refused := a.planImport(who, users, revision)
		if len(msgs) == 0 {
			switch fresh, err := a.upToDate(ctx, access.Users, revision); {
			case err != nil:
				return 0, err
			case !fresh:
				continue
			case a.wasDone(ctx, access.Users, before):
				added(tried, before.revision+uint64(len(tried)))
			}
			resp.Revision = max(resp.Revision, revision)
			return done, refused
		}
		last, err := a.publishImport(ctx, msgs)
		if err == nil {
			added(msgs, last)
			return done, refused
		}
		before, tried = attempt{m: msgs[0], revision: revision}, msgs
		if err := a.afterRefusedBatch(ctx, before, err); err != nil {
			return 0, err
		}
	}
}

// publishImport writes new users and their bindings. Only names that were deleted have a history.
func (a *Server) publishImport(ctx context.Context, msgs []*nats.Msg) (uint64, error) {
	var g errgroup.Group
	g.SetLimit(listReaders)
	for _, m := range msgs {
		name, _, _ := strings.Cut(strings.TrimPrefix(m.Subject, streams.KeySubject(streams.BucketUsers, "")), ".")
		if deleted := a.users.Index().Deleted(access.Users, name); deleted > 0 {
			g.Go(func() error { return a.keepRecords(ctx, access.Users, roomToAdd, deleted, m) })
		}
	}
	if err := g.Wait(); err != nil {
		return 0, err
	}
	return a.js.PublishBatch(ctx, msgs)
}

// afterRefusedBatch returns nil if the import can be planned again.
func (a *Server) afterRefusedBatch(ctx context.Context, w attempt, why error) error {
	switch _, typed := errors.AsType[*control.Error](why); {
	case typed:
		return why
	case streams.NotSent(why) && await.Sleep(ctx, raceWait):
		return nil
	case streams.HasCode(why, streams.CodeNoBatches): // an older release has created the bucket
		if err := a.js.AllowBatches(ctx, streams.BucketStream(streams.BucketUsers)); err != nil {
			return unreadableBucket(access.Users, err)
		}
		return nil
	case streams.HasCode(why, streams.CodeWrongSequence, streams.CodeInProcess, streams.CodeIncompleteBatch):
		return a.afterRace(ctx, access.Users, w.revision)
	case isFull(why):
		_, err := a.refusedFull(ctx, access.Users, w)
		return err
	}
	return a.writeFailed(access.Users, why)
}

// planImport returns the messages to write, and how many users exist after them. refused is the error of
// the next user.
func (a *Server) planImport(who caller, users []control.UserAddRequest, revision uint64) (msgs []*nats.Msg, done int,
	refused error) {
	before := &batch{names: map[string]string{}, keys: map[string]string{}}
	expect := &streams.Expect{Seq: revision, Whole: true} // of the first message, for the whole batch
	for i, req := range users {
		if err := checkAdd(req); err != nil {
			return msgs, i, err
		}
		if before.keys[req.Key] == req.Name {
			continue // the same user again
		}
		p, err := a.planAdd(req, before)
		if err != nil {
			return msgs, i, err
		}
		if p.unchanged {
			continue
		}
		m, err := a.message(who, "users.import", access.Users, p, expect)
		if err == nil {
			err = a.checkSpace(streams.BucketUsers, m, roomToAdd)
		}
		if err != nil {
			return msgs, i, err
		}
		both := []*nats.Msg{m}
		if !req.SSO.IsZero() {
			p = planBinding(req.Name, a.users.Index().Deleted(access.Users, req.Name), req.SSO)
			if m, err = a.message(who, whatBind, access.Users, p, nil); err != nil {
				return msgs, i, err
			}
			both = append(both, m)
		}
		msgs, expect = append(msgs, both...), nil
		before.add(req)
	}
	return msgs, len(users), nil
}

// changeUser rewrites a user's record with what change does to a copy.
func (a *Server) changeUser(ctx context.Context, who caller, what, name string, expect *uint64,
	change func(*access.User)) (any, error) {
	if err := firstInvalid(access.CheckName("user", name)); err != nil {
		return nil, err
	}
	return a.commit(ctx, who, what, access.Users, func(caller) (plan, error) {
		stored, err := a.rules().User(name)
		if err != nil {
			return plan{}, err
		}
		if err := expected("user", name, stored.Revision, expect); err != nil {
			return plan{}, err
		}
		next := stored.User
		change(&next)
		if next == stored.User {
			return plan{unchanged: true, revision: stored.Revision}, nil
		}
		if err := a.rules().ChangeUser(stored.User, next); err != nil {
			return plan{}, err
		}
		p := plan{key: name, record: next}
		if next.Disabled && !stored.Disabled {
			p.room = roomToRevoke
		}
		return p, nil
	})
}

// expected refuses a change that was meant for another revision of the record.
func expected(what, name string, have uint64, want *uint64) error {
	if want != nil && *want != have {
		return control.Errorf(control.Conflict, "the %s %q has the revision %d, not %d", what, name, have, *want)
	}
	return nil
}

func (a *Server) userDisable(ctx context.Context, who caller, data []byte) (any, error) {
	return a.setDisabled(ctx, who, "users.disable", data, true)
}

func (a *Server) userEnable(ctx context.Context, who caller, data []byte) (any, error) {
	return a.setDisabled(ctx, who, "users.enable", data, false)
}

func (a *Server) setDisabled(ctx context.Context, who caller, what string, data []byte, disabled bool) (any, error) {
	var req control.UserRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	return a.changeUser(ctx, who, what, req.Name, req.Expect, func(u *access.User) {
		u.Disabled = disabled
	})
}

func (a *Server) userRotate(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.UserRotateRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := firstInvalid(access.CheckKey(req.Key)); err != nil {
		return nil, err
	}
	return a.changeUser(ctx, who, "users.rotate", req.Name, req.Expect, func(u *access.User) {
		u.Key = req.Key
	})
}

func (a *Server) userSetRole(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.UserSetRoleRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := firstInvalid(access.CheckName("role", req.Role)); err != nil {
		return nil, err
	}
	if err := a.catchUpRoles(ctx, req.Role); err != nil {
		return nil, err
	}
	return a.changeUser(ctx, who, "users.setrole", req.Name, req.Expect, func(u *access.User) {
		u.Role = req.Role
	})
}

func (a *Server) userSetExpiry(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.UserSetExpiryRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	return a.changeUser(ctx, who, "users.setexpiry", req.Name, req.Expect, func(u *access.User) {
		if !u.Expires.Equal(req.Expires) {
			u.Expires = req.Expires.UTC()
		}
	})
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

func page(data []byte) (control.PageRequest, error) {
	var req control.PageRequest
	if err := decode(data, &req); err != nil {
		return req, err
	}
	if err := checkLimit(req.Limit, control.MaxListPage); err != nil {
		return req, err
	}
	if req.Limit == 0 {
		req.Limit = control.MaxListPage
	}
	return req, nil
}

// pageBytes ends a page. An answer of more than 1 MiB would never reach the client.
const pageBytes = 512 << 10

func checkLimit(limit, most int) error {
	if limit < 0 || limit > most {
		return control.Errorf(control.Invalid, "the limit is %d: want 0 to %d", limit, most)
	}
	return nil
}

// paginate returns a page of a list that is sorted by name.
func paginate[T any](all iter.Seq[T], name func(T) string, req control.PageRequest) (part []T, next string) {
	part = []T{}
	size := 0
	for v := range all {
		if n := name(v); n <= req.After || !strings.HasPrefix(n, req.Prefix) {
			continue
		}
		body, err := json.Marshal(v)
		if size += len(body); err == nil && len(part) > 0 && size > pageBytes || len(part) == req.Limit {
			return part, name(part[len(part)-1])
		}
		part = append(part, v)
	}
	return part, ""
}

func (a *Server) userList(ctx context.Context, _ caller, data []byte) (any, error) {
	req, err := page(data)
	if err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Users); err != nil {
		return nil, err
	}
	if req.Deleted {
		names, next := paginate(a.users.Index().DeletedAfter(access.Users, req.After),
			func(n string) string { return n }, req)
		return control.UserListResponse{Users: []control.User{}, Deleted: names, Next: next}, nil
	}
	if err := a.bindingsRead(); err != nil {
		return nil, err
	}
	stored, next := a.users.Index().UserPage(req.After, req.Prefix, req.Limit)
	resp := control.UserListResponse{Users: []control.User{}, Next: next, Total: a.users.Index().Stats().Users}
	for _, u := range stored {
		resp.Users = append(resp.Users, control.User{User: u.User, Revision: u.Revision, SSO: u.SSO.Binding})
	}
	if req.After == "" {
		resp.ReservedKeys, resp.Quarantined = a.identities.ReservedKeys(), a.quarantinedUsers()
	}
	return resp, nil
}

// quarantinedUsers returns up to a page of the names whose record this node cannot read.
func (a *Server) quarantinedUsers() (names []string) {
	for _, q := range a.users.Index().Quarantined() {
		if _, read := a.users.Index().UserRecord(q.Key); q.Bucket == access.Users && !read &&
			!access.IsBinding(q.Bucket, q.Key) {
			names = append(names, q.Key)
		}
	}
	return names[:min(len(names), control.MaxListPage)]
}

// userShow lets every user see its own record.
func (a *Server) userShow(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.UserRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	name := cmp.Or(req.Name, who.name)
	if name != who.name && !who.may(needRead) {
		return nil, control.Errorf(control.Denied, "this key may only see its own user")
	}
	if err := firstInvalid(access.CheckName("user", name)); err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Users, access.Rooms, access.Members); err != nil {
		return nil, err
	}
	if q, ok := a.users.Index().QuarantinedUser(name); ok {
		return control.User{User: access.User{Name: name}, Revision: q.Revision, Quarantined: q.Why}, nil
	}
	u, ok := a.users.Index().User(name)
	if !ok {
		return nil, control.Errorf(control.NotFound, "there is no user %q", name)
	}
	if err := a.bindingsRead(); err != nil {
		return nil, err
	}
	out := control.User{User: u.User, Revision: u.Revision, Rooms: u.Rooms, SSO: u.SSO.Binding}
	if holder, ok := a.users.Index().Holder(u.Key); ok && holder != name {
		out.Quarantined = "its key belongs to " + holder
	}
	return out, nil
}

func (a *Server) rolePut(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.RolePutRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	r := req.Role
	r.Schema = access.Schema
	if err := checkRecord(ctx, r, r.Subscribe); err != nil {
		return nil, err
	}
	return a.commit(ctx, who, "roles.put", access.Roles, func(caller) (plan, error) {
		old, exists := a.users.Index().Role(r.Name)
		if err := expected("role", r.Name, old.Revision, req.Expect); err != nil {
			return plan{}, err
		}
		if err := a.rules().PutRole(r.Name); err != nil {
			return plan{}, err
		}
		if err := a.readableByAll(old.Role, r); err != nil {
			return plan{}, err
		}
		if exists && !old.Trimmed && reflect.DeepEqual(old.Role, r) {
			return plan{unchanged: true, revision: old.Revision}, nil
		}
		p := plan{key: r.Name, record: r}
		switch {
		case !exists || old.Builtin:
			p.room = roomToAdd
		case r.Narrows(old.Role):
			p.room = roomToRevoke
		}
		return p, nil
	})
}

func roleOf(r access.StoredRole) control.Role {
	return control.Role{Role: r.Role, Revision: r.Revision, Builtin: r.Builtin, Users: r.Users}
}

func (a *Server) roleList(ctx context.Context, _ caller, data []byte) (any, error) {
	req, err := page(data)
	if err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Roles); err != nil {
		return nil, err
	}
	part, next := paginate(a.users.Index().RolesAfter(req.After), func(r access.StoredRole) string { return r.Name }, req)
	resp := control.RoleListResponse{Roles: []control.Role{}, Next: next}
	for _, r := range part {
		resp.Roles = append(resp.Roles, roleOf(r))
	}
	return resp, nil
}

func (a *Server) roleShow(ctx context.Context, _ caller, data []byte) (any, error) {
	var req control.RoleRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Roles); err != nil {
		return nil, err
	}
	r, ok := a.users.Index().Role(req.Name)
	if !ok {
		return nil, control.Errorf(control.NotFound, "there is no role %q", req.Name)
	}
	return roleOf(r), nil
}

// roleDelete refuses to delete a role that users have. A user who gets the role at this very moment
// can do nothing afterwards.
func (a *Server) roleDelete(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.RoleRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Users); err != nil {
		return nil, err
	}
	return a.commit(ctx, who, "roles.delete", access.Roles, func(caller) (plan, error) {
		r, ok := a.users.Index().Role(req.Name)
		if r.Builtin && a.users.Index().Deleted(access.Roles, req.Name) > 0 {
			ok = false // the stored role of that name is gone already
		} else if err := a.rules().DeleteRole(req.Name); err != nil {
			return plan{}, err
		}
		return a.deletion(access.Roles, req.Name, ok)
	})
}

func (a *Server) roomCreate(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.RoomCreateRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	r := access.Room{Schema: access.Schema, Name: req.Name, Owner: req.Owner, Subjects: req.Subjects,
		Description: req.Description, Created: time.Now().UTC()}
	if err := checkRecord(ctx, r, r.Subjects); err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Users); err != nil {
		return nil, err
	}
	return a.commit(ctx, who, "rooms.create", access.Rooms, func(caller) (plan, error) {
		if old, ok := a.users.Index().Room(r.Name); ok {
			if old.Owner == r.Owner && slices.Equal(old.Subjects, r.Subjects) {
				return plan{unchanged: true, revision: old.Revision}, nil
			}
			return plan{}, control.Errorf(control.Conflict, "the room %q exists with another owner or other subjects",
				r.Name)
		}
		owner, err := a.rules().User(r.Owner)
		r.Generation, r.OwnerGeneration = a.users.Index().Deleted(access.Rooms, r.Name), owner.Generation
		return plan{key: r.Name, record: r, room: roomToAdd}, err
	})
}

// roomUpdate changes what the request names, and keeps the rest.
func (a *Server) roomUpdate(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.RoomUpdateRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := firstInvalid(access.CheckName("room", req.Name)); err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Users); err != nil {
		return nil, err
	}
	return a.commit(ctx, who, "rooms.update", access.Rooms, func(caller) (plan, error) {
		old, ok := a.users.Index().Room(req.Name)
		if !ok {
			return plan{}, control.Errorf(control.NotFound, "there is no room %q", req.Name)
		}
		if err := expected("room", req.Name, old.Revision, req.Expect); err != nil {
			return plan{}, err
		}
		next := old.Room
		if req.Owner != "" {
			owner, err := a.rules().User(req.Owner)
			if err != nil {
				return plan{}, err
			}
			next.Owner, next.OwnerGeneration = owner.Name, owner.Generation
		}
		if len(req.Subjects) > 0 {
			next.Subjects = req.Subjects
		}
		if req.Description != nil {
			next.Description = *req.Description
		}
		if reflect.DeepEqual(next, old.Room) {
			return plan{unchanged: true, revision: old.Revision}, nil
		}
		if err := checkRecord(ctx, next, next.Subjects); err != nil {
			return plan{}, err
		}
		return plan{key: next.Name, record: next}, nil
	})
}

func (a *Server) roomList(ctx context.Context, _ caller, data []byte) (any, error) {
	req, err := page(data)
	if err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Rooms); err != nil {
		return nil, err
	}
	part, next := paginate(a.users.Index().RoomsAfter(req.After), func(r access.StoredRoom) string { return r.Name }, req)
	resp := control.RoomListResponse{Rooms: []control.Room{}, Next: next}
	for _, r := range part {
		resp.Rooms = append(resp.Rooms, control.Room{Room: r.Room, Revision: r.Revision})
	}
	return resp, nil
}

// roomShow is for administrators, monitors and the room's members.
func (a *Server) roomShow(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.RoomShowRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Rooms, access.Members); err != nil {
		return nil, err
	}
	if !who.may(needRead) && (who.name == "" || a.users.Index().Level(req.Name, who.name) == "") {
		return nil, control.Errorf(control.Denied, "this key may only see its own rooms")
	}
	r, ok := a.users.Index().Room(req.Name)
	if !ok {
		return nil, control.Errorf(control.NotFound, "there is no room %q", req.Name)
	}
	out := control.Room{Room: r.Room, Revision: r.Revision, Members: r.Members}
	if req.After != nil {
		maps.DeleteFunc(out.Members, func(user, _ string) bool { return user <= *req.After })
		if len(out.Members) > memberPage {
			out.Next = slices.Sorted(maps.Keys(out.Members))[memberPage-1]
			maps.DeleteFunc(out.Members, func(user, _ string) bool { return user > out.Next })
		}
	}
	return out, nil
}

// mayGrant allows administrators and the room's owners.
func (a *Server) mayGrant(who caller, room string) error {
	if who.may(needWrite) || who.name != "" && a.users.Index().Level(room, who.name) == access.LevelOwner {
		return nil
	}
	return control.Errorf(control.Denied, "only an administrator or an owner of the room %q may do that", room)
}

func (a *Server) roomGrant(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.RoomGrantRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := firstInvalid(access.CheckLevel(req.Level)); err != nil {
		return nil, err
	}
	return a.setLevel(ctx, who, "rooms.grant", req.Room, req.User, req.Level)
}

func (a *Server) roomRevoke(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.RoomRevokeRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	return a.setLevel(ctx, who, "rooms.revoke", req.Room, req.User, "")
}

func (a *Server) setLevel(ctx context.Context, who caller, what, room, user, level string) (any, error) {
	if err := firstInvalid(access.CheckName("room", room), access.CheckName("user", user)); err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Users, access.Rooms); err != nil {
		return nil, err
	}
	return a.commit(ctx, who, what, access.Members, func(who caller) (plan, error) {
		if err := a.mayGrant(who, room); err != nil {
			return plan{}, err
		}
		m, err := a.rules().Member(room, user, level)
		if err != nil {
			return plan{}, err
		}
		had := a.users.Index().Level(room, user)
		if had == level {
			revisions, _ := a.users.Index().Revisions()
			return plan{unchanged: true, revision: revisions[access.Members]}, nil
		}
		p := plan{key: access.MemberKey(room, user), record: m}
		switch {
		case level == "":
			p.room = roomToRevoke
		case had == "":
			p.room = roomToAdd
		}
		return p, nil
	})
}
