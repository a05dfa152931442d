package api

import (
	"cmp"
	"context"
	"time"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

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
	if err := a.rules().CheckAddUser(u); err != nil {
		return plan{}, err
	}
	if before != nil {
		if other := cmp.Or(before.names[access.Skeleton(req.Name)], before.keys[req.Key]); other != "" {
			return plan{}, control.Errorf(control.Conflict, "the request repeats the name or the key of %q", other)
		}
	}
	return plan{key: u.Name, record: u, fillLimit: fillLimitToAdd}, nil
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
		if err := checkRevision("user", name, stored.Revision, expect); err != nil {
			return plan{}, err
		}
		next := stored.User
		change(&next)
		if next == stored.User {
			return plan{unchanged: true, revision: stored.Revision}, nil
		}
		if err := a.rules().CheckChangeUser(stored.User, next); err != nil {
			return plan{}, err
		}
		p := plan{key: name, record: next}
		if next.Disabled && !stored.Disabled {
			p.fillLimit = fillLimitToRevoke
		}
		return p, nil
	})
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
	if err := a.rememberKey(ctx, req); err != nil {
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

func (a *Server) userList(ctx context.Context, _ caller, data []byte) (any, error) {
	req, err := parsePageRequest(data)
	if err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Users); err != nil {
		return nil, err
	}
	if req.Deleted {
		names, next := a.deletedPage(access.Users, req)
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
	var req control.UserShowRequest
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
	if req.Deleted {
		return a.deletedUser(ctx, name)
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
