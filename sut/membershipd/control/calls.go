package control

import (
	"context"
	"errors"
	"time"
)

// AddUser creates a user; see [UserAddRequest].
func (c *Client) AddUser(ctx context.Context, req UserAddRequest) (Change, error) {
	return c.change(ctx, SubjectUsersAdd, req)
}

// ImportUsers creates up to [MaxImport] users in one request.
func (c *Client) ImportUsers(ctx context.Context, users []UserAddRequest) (UserImportResponse, error) {
	var resp UserImportResponse
	err := c.call(ctx, SubjectUsersImport, UserImportRequest{Users: users}, &resp)
	return resp, err
}

// DisableUser refuses the user from now on. The record stays.
func (c *Client) DisableUser(ctx context.Context, name string) (Change, error) {
	return c.change(ctx, SubjectUsersDisable, UserRequest{Name: name})
}

// EnableUser lets a disabled user in again.
func (c *Client) EnableUser(ctx context.Context, name string) (Change, error) {
	return c.change(ctx, SubjectUsersEnable, UserRequest{Name: name})
}

// DeleteUser deletes a user who owns no room, and its memberships. Another user can then have the
// name.
func (c *Client) DeleteUser(ctx context.Context, name string) (Change, error) {
	return c.change(ctx, SubjectUsersDelete, UserRequest{Name: name})
}

// RotateUser replaces a user's public nkey.
func (c *Client) RotateUser(ctx context.Context, name, key string) (Change, error) {
	return c.change(ctx, SubjectUsersRotate, UserRotateRequest{Name: name, Key: key})
}

// SetUserRole gives a user another role.
func (c *Client) SetUserRole(ctx context.Context, name, role string) (Change, error) {
	return c.change(ctx, SubjectUsersSetRole, UserSetRoleRequest{Name: name, Role: role})
}

// SetUserExpiry sets when a user may not log in any more; the zero time is never.
func (c *Client) SetUserExpiry(ctx context.Context, name string, at time.Time) (Change, error) {
	return c.change(ctx, SubjectUsersSetExpiry, UserSetExpiryRequest{Name: name, Expires: at})
}

// BindUser binds a user to an account of single sign-on; see [UserBindRequest].
func (c *Client) BindUser(ctx context.Context, req UserBindRequest) (Change, error) {
	return c.change(ctx, SubjectUsersBind, req)
}

// UnbindUser lets the next login with a token bind the user anew.
func (c *Client) UnbindUser(ctx context.Context, name string) (Change, error) {
	return c.change(ctx, SubjectUsersUnbind, UserUnbindRequest{Name: name})
}

// User shows one user.
func (c *Client) User(ctx context.Context, name string) (User, error) {
	var u User
	err := c.call(ctx, SubjectUsersShow, UserRequest{Name: name}, &u)
	return u, err
}

// UsersPage lists one page of users.
func (c *Client) UsersPage(ctx context.Context, page PageRequest) (UserListResponse, error) {
	var resp UserListResponse
	err := c.call(ctx, SubjectUsersList, page, &resp)
	return resp, err
}

// Users lists all users. Each page is consistent, but the whole list is not.
func (c *Client) Users(ctx context.Context) ([]User, error) {
	return pages(func(after string) ([]User, string, error) {
		resp, err := c.UsersPage(ctx, PageRequest{After: after})
		return resp.Users, resp.Next, err
	})
}

// DeletedUsers lists the names of users who were deleted and whose names are free.
func (c *Client) DeletedUsers(ctx context.Context) ([]string, error) {
	return pages(func(after string) ([]string, string, error) {
		resp, err := c.UsersPage(ctx, PageRequest{After: after, Deleted: true})
		return resp.Deleted, resp.Next, err
	})
}

// PutRole creates or replaces a role; expect may be nil.
func (c *Client) PutRole(ctx context.Context, req RolePutRequest) (Change, error) {
	return c.change(ctx, SubjectRolesPut, req)
}

// DeleteRole removes a role that no user has.
func (c *Client) DeleteRole(ctx context.Context, name string) (Change, error) {
	return c.change(ctx, SubjectRolesDelete, RoleRequest{Name: name})
}

// Role shows one role.
func (c *Client) Role(ctx context.Context, name string) (Role, error) {
	var r Role
	err := c.call(ctx, SubjectRolesShow, RoleRequest{Name: name}, &r)
	return r, err
}

// Roles lists all roles, built-in ones first.
func (c *Client) Roles(ctx context.Context) ([]Role, error) {
	return pages(func(after string) ([]Role, string, error) {
		var resp RoleListResponse
		err := c.call(ctx, SubjectRolesList, PageRequest{After: after}, &resp)
		return resp.Roles, resp.Next, err
	})
}

// CreateRoom creates a room; see [RoomCreateRequest].
func (c *Client) CreateRoom(ctx context.Context, req RoomCreateRequest) (Change, error) {
	return c.change(ctx, SubjectRoomsCreate, req)
}

// UpdateRoom changes a room; see [RoomUpdateRequest].
func (c *Client) UpdateRoom(ctx context.Context, req RoomUpdateRequest) (Change, error) {
	return c.change(ctx, SubjectRoomsUpdate, req)
}

// DeleteRoom deletes a room and its memberships.
func (c *Client) DeleteRoom(ctx context.Context, name string) (Change, error) {
	return c.change(ctx, SubjectRoomsDelete, RoomRequest{Name: name})
}

// Grant gives a user a level in a room.
func (c *Client) Grant(ctx context.Context, room, user, level string) (Change, error) {
	return c.change(ctx, SubjectRoomsGrant, RoomGrantRequest{Room: room, User: user, Level: level})
}

// Revoke removes a user from a room.
func (c *Client) Revoke(ctx context.Context, room, user string) (Change, error) {
	return c.change(ctx, SubjectRoomsRevoke, RoomRevokeRequest{Room: room, User: user})
}

// Room shows one room with its members.
func (c *Client) Room(ctx context.Context, name string) (Room, error) {
	var r Room
	for after := ""; ; after, r.Next = r.Next, "" { // each answer adds to r.Members
		err := c.call(ctx, SubjectRoomsShow, RoomShowRequest{Name: name, After: &after}, &r)
		if e, ok := errors.AsType[*Error](err); ok && e.Code == Invalid { // an earlier release has no pages
			err = c.call(ctx, SubjectRoomsShow, RoomShowRequest{Name: name}, &r)
		}
		if err != nil || r.Next == "" {
			return r, err
		}
	}
}

// Rooms lists all rooms, without members.
func (c *Client) Rooms(ctx context.Context) ([]Room, error) {
	return pages(func(after string) ([]Room, string, error) {
		var resp RoomListResponse
		err := c.call(ctx, SubjectRoomsList, PageRequest{After: after}, &resp)
		return resp.Rooms, resp.Next, err
	})
}

func (c *Client) change(ctx context.Context, subject string, req any) (Change, error) {
	var resp Change
	err := c.call(ctx, subject, req, &resp)
	if err == nil && len(resp.Applied)+len(resp.Pending) == 0 { // such as a stream's acknowledgement
		return resp, Errorf(Unknown, "the answer to %s does not come from the control API", subject)
	}
	return resp, err
}

// pages reads a list to its end.
func pages[T any](page func(after string) ([]T, string, error)) ([]T, error) {
	var all []T
	for after := ""; ; {
		part, next, err := page(after)
		if err != nil {
			return nil, err
		}
		all = append(all, part...)
		if next == "" {
			return all, nil
		}
		after = next
	}
}
