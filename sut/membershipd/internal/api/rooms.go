package api

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file implements the control API's endpoints for rooms. A room is a named set of subjects that its members
// share, and each member has a level, such as owner.
//
// The handlers read from the index, this node's in-memory copy of the KV buckets, which catchUp first brings up to
// date. A write goes through Server.commit, whose callback checks the request against the index and returns the one
// record to write. If another write gets in first, commit calls it again, so the callback must have no side effects.

// membersPerPage is the number of members per response. That many fit even if all have names of the maximum length.
const membersPerPage = 10_000

// roomCreate creates a room. It succeeds without a change if the room exists with the same owner and subjects.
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
		// A generation is the revision at which an earlier record with the same name was deleted, or 0. It keeps references
		// to that earlier room or user from applying to the new one.
		r.Generation, r.OwnerGeneration = a.users.Index().Deleted(access.Rooms, r.Name), owner.Generation
		return plan{key: r.Name, record: r, fillLimit: fillLimitToAdd}, err
	})
}

// roomUpdate changes the fields that are set in the request, and keeps the others.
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
		if err := checkRevision("room", req.Name, old.Revision, req.Expect); err != nil {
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
	req, err := parsePageRequest(data)
	if err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Rooms); err != nil {
		return nil, err
	}
	if req.Deleted {
		names, next := a.deletedPage(access.Rooms, req)
		return control.RoomListResponse{Rooms: []control.Room{}, Deleted: names, Next: next}, nil
	}
	part, next := paginate(a.users.Index().RoomsAfter(req.After), func(r access.StoredRoom) string { return r.Name }, req)
	resp := control.RoomListResponse{Rooms: []control.Room{}, Next: next}
	for _, r := range part {
		resp.Rooms = append(resp.Rooms, control.Room{Room: r.Room, Revision: r.Revision})
	}
	return resp, nil
}

// roomShow returns a room with its members. Administrators, monitors and the room's members may call it. The members
// are paginated only if the request sets After.
func (a *Server) roomShow(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.RoomShowRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Rooms, access.Members); err != nil {
		return nil, err
	}
	isMember := func() bool { return who.name != "" && a.users.Index().Level(req.Name, who.name) != "" }
	if !who.may(needRead) && !isMember() {
		return nil, control.Errorf(control.Denied, "this key may only see its own rooms")
	}
	r, ok := a.users.Index().Room(req.Name)
	if !ok {
		return nil, control.Errorf(control.NotFound, "there is no room %q", req.Name)
	}
	out := control.Room{Room: r.Room, Revision: r.Revision, Members: r.Members}
	if req.After != nil {
		maps.DeleteFunc(out.Members, func(user, _ string) bool { return user <= *req.After })
		if len(out.Members) > membersPerPage {
			out.Next = slices.Sorted(maps.Keys(out.Members))[membersPerPage-1]
			maps.DeleteFunc(out.Members, func(user, _ string) bool { return user > out.Next })
		}
	}
	return out, nil
}

// checkMayGrant returns an error unless the caller is an administrator or an owner of the room.
func (a *Server) checkMayGrant(who caller, room string) error {
	if who.may(needWrite) || (who.name != "" && a.users.Index().Level(room, who.name) == access.LevelOwner) {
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
	return a.setLevel(ctx, who, "rooms.grant", req)
}

func (a *Server) roomRevoke(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.RoomRevokeRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	return a.setLevel(ctx, who, "rooms.revoke", control.RoomGrantRequest{Room: req.Room, User: req.User})
}

// setLevel sets a user's membership level in a room. An empty level revokes the membership. The what argument names
// the operation in the audit trail.
func (a *Server) setLevel(ctx context.Context, who caller, what string, req control.RoomGrantRequest) (any, error) {
	room, user, level := req.Room, req.User, req.Level
	if err := firstInvalid(access.CheckName("room", room), access.CheckName("user", user)); err != nil {
		return nil, err
	}
	if err := a.catchUp(ctx, access.Users, access.Rooms); err != nil {
		return nil, err
	}
	return a.commit(ctx, who, what, access.Members, func(who caller) (plan, error) {
		if err := a.checkMayGrant(who, room); err != nil {
			return plan{}, err
		}
		member, err := a.rules().NewMember(room, user, level)
		if err != nil {
			return plan{}, err
		}
		oldLevel := a.users.Index().Level(room, user)
		unchanged := oldLevel == level
		if req.OnlyFirst && !unchanged {
			if unchanged, err = a.wasMember(ctx, member); err != nil {
				return plan{}, err
			}
		}
		if unchanged {
			revisions, _ := a.users.Index().Revisions()
			return plan{unchanged: true, revision: revisions[access.Members]}, nil
		}
		p := plan{key: access.MemberKey(room, user), record: member}
		// A revocation is accepted in a fuller bucket than a new membership, so that rights can always be taken away.
		switch {
		case level == "":
			p.fillLimit = fillLimitToRevoke
		case oldLevel == "":
			p.fillLimit = fillLimitToAdd
		}
		return p, nil
	})
}
