package api

import (
	"context"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// deletion decides about deleting a record that exists or has existed. A repeated deletion changes
// nothing.
func (a *Server) deletion(b access.Bucket, name string, exists bool) (plan, error) {
	if exists {
		return plan{key: name, fillLimit: fillLimitToRevoke}, nil
	}
	if revision := a.users.Index().Deleted(b, name); revision > 0 {
		return plan{unchanged: true, revision: revision}, nil
	}
	return plan{}, control.Errorf(control.NotFound, "there is no %s %q", strings.TrimSuffix(b.String(), "s"), name)
}

// userDelete refuses to delete the owner of a room.
func (a *Server) userDelete(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.UserRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := firstInvalid(access.CheckName("user", req.Name)); err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Rooms); err != nil {
		return nil, err
	}
	return a.commit(ctx, who, "users.delete", access.Users, func(caller) (plan, error) {
		x := a.users.Index()
		stored, ok := x.User(req.Name)
		if q, quarantined := x.QuarantinedUser(req.Name); quarantined {
			stored.Revision, ok = q.Revision, true
		}
		if err := checkRevision("user", req.Name, stored.Revision, req.Expect); ok && err != nil {
			return plan{}, err
		}
		if err := a.rules().CheckDeleteUser(req.Name); ok && err != nil {
			return plan{}, err
		}
		return a.deletion(access.Users, req.Name, ok)
	})
}

func (a *Server) roomDelete(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.RoomRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := firstInvalid(access.CheckName("room", req.Name)); err != nil {
		return nil, err
	}
	return a.commit(ctx, who, "rooms.delete", access.Rooms, func(caller) (plan, error) {
		_, ok := a.users.Index().Room(req.Name)
		return a.deletion(access.Rooms, req.Name, ok)
	})
}
