package api

import (
	"github.com/unibus/unibus/sut/membershipd/control"
)

// userEndpoints lists the endpoints for users, roles and rooms. Handlers marked needNothing do their own
// authorization.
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
