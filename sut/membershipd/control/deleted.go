package control

import (
	"context"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// errNoDeletedLists is for a node that ignores PageRequest.Deleted, and answers with the records that exist.
var errNoDeletedLists = Errorf(Invalid, "the node cannot list deleted roles and rooms: upgrade the cluster first")

// DeletedRoles lists the names of roles that were deleted and not created again.
func (c *Client) DeletedRoles(ctx context.Context) ([]string, error) {
	return pages(func(after string) ([]string, string, error) {
		var resp RoleListResponse
		err := c.call(ctx, SubjectRolesList, PageRequest{After: after, Deleted: true}, &resp)
		if len(resp.Roles) > 0 {
			err = errNoDeletedLists
		}
		return resp.Deleted, resp.Next, err
	})
}

// DeletedRooms lists the names of rooms that were deleted and not created again.
func (c *Client) DeletedRooms(ctx context.Context) ([]string, error) {
	return pages(func(after string) ([]string, string, error) {
		var resp RoomListResponse
		err := c.call(ctx, SubjectRoomsList, PageRequest{After: after, Deleted: true}, &resp)
		if len(resp.Rooms) > 0 {
			err = errNoDeletedLists
		}
		return resp.Deleted, resp.Next, err
	})
}

// formerKeyMarkers lists the markers of the keys that rotations have replaced; see [access.FormerKeyPrefix].
func (c *Client) formerKeyMarkers(ctx context.Context) ([]string, error) {
	return pages(func(after string) ([]string, string, error) {
		resp, err := c.UsersPage(ctx, PageRequest{After: after, Prefix: access.FormerKeyPrefix, Deleted: true})
		return resp.Deleted, resp.Next, err
	})
}

// DeletedUser shows a deleted user as it was just before the deletion, with its levels in the rooms that still exist.
func (c *Client) DeletedUser(ctx context.Context, name string) (User, error) {
	var u User
	err := c.call(ctx, SubjectUsersShow, UserShowRequest{Name: name, Deleted: true}, &u)
	return u, err
}

// GrantFirst is like [Client.Grant], but changes nothing if the user has or ever had a level in the room.
func (c *Client) GrantFirst(ctx context.Context, room, user, level string) (Change, error) {
	return c.change(ctx, SubjectRoomsGrant, RoomGrantRequest{Room: room, User: user, Level: level, OnlyFirst: true})
}
