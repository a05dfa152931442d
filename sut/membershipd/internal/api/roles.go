package api

import (
	"context"
	"reflect"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file implements the control API's endpoints for roles. A role is a named set of permissions, and every user has
// one.
//
// The handlers read from the index, this node's in-memory copy of the KV buckets; catchUp first brings it up to date.
// They make a change by passing a function to Server.commit, which checks the request against the index and plans the
// one record to write. If another write gets in first, commit calls that function again, so the function must have no
// side effects.

// rolePut creates or replaces a role.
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
		if err := checkRevision("role", r.Name, old.Revision, req.Expect); err != nil {
			return plan{}, err
		}
		if err := a.rules().CheckPutRole(r.Name); err != nil {
			return plan{}, err
		}
		if err := a.checkNodesSupportRole(old.Role, r); err != nil {
			return plan{}, err
		}
		// Trimmed means that the stored role has a grant which this release ignores, so it differs from old.Role.
		if exists && !old.Trimmed && reflect.DeepEqual(old.Role, r) {
			return plan{unchanged: true, revision: old.Revision}, nil
		}
		// JetStream refuses every write to a full bucket. p.fillLimit therefore limits how full the bucket may be for this
		// change: additions stop early, so that there is always space to take permissions away.
		p := plan{key: r.Name, record: r}
		switch {
		case !exists || old.Builtin: // a built-in role has no stored record yet
			p.fillLimit = fillLimitToAdd
		case r.Narrows(old.Role):
			p.fillLimit = fillLimitToRevoke
		}
		return p, nil
	})
}

func roleOf(r access.StoredRole) control.Role {
	return control.Role{Role: r.Role, Revision: r.Revision, Builtin: r.Builtin, Users: r.Users}
}

func (a *Server) roleList(ctx context.Context, _ caller, data []byte) (any, error) {
	req, err := parsePageRequest(data)
	if err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Roles); err != nil {
		return nil, err
	}
	if req.Deleted {
		names, next := a.deletedPage(access.Roles, req)
		return control.RoleListResponse{Roles: []control.Role{}, Deleted: names, Next: next}, nil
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

// roleDelete deletes a role, unless a user has it. Users and roles are in different buckets, so a concurrent request
// can still assign the role. That user is left with no permissions.
func (a *Server) roleDelete(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.RoleRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	// The check that no user has the role needs the current users.
	if err := a.catchUp(ctx, access.Users); err != nil {
		return nil, err
	}
	return a.commit(ctx, who, "roles.delete", access.Roles, func(caller) (plan, error) {
		r, exists := a.users.Index().Role(req.Name)
		if r.Builtin && a.users.Index().Deleted(access.Roles, req.Name) > 0 {
			exists = false // the stored role that replaced this built-in role is already deleted
		} else if err := a.rules().CheckDeleteRole(req.Name); err != nil {
			return plan{}, err
		}
		// Repeating a deletion succeeds and changes nothing.
		return a.deletion(access.Roles, req.Name, exists)
	})
}
