// Package control defines the control API of a cluster: subjects, JSON, errors and a client.
//
// The API is a NATS micro service that every node answers. Neither side retries a request, because
// a write may succeed although its answer is lost.
package control

import (
	"fmt"
)

// Subjects of the API in account BUS.
const (
	SubjectSettingsPut  = "unibus.v1.settings.put"
	SubjectSettingsGet  = "unibus.v1.settings.get"
	SubjectSettingsList = "unibus.v1.settings.list"
	SubjectScale        = "unibus.v1.cluster.scale"
	SubjectStatus       = "unibus.v1.cluster.status"
	SubjectResolve      = "unibus.v1.cluster.resolve"
	SubjectNodesRemove  = "unibus.v1.nodes.remove"
)

// At returns the subject at which only that node answers.
func At(subject, node string) string { return subject + "." + node }

// WriteSubjects returns the subjects that only administrators may publish to. The owners of rooms
// may also publish to the last two.
func WriteSubjects() (all []string) {
	for _, s := range []string{
		SubjectSettingsPut, SubjectScale, SubjectResolve, SubjectNodesRemove,
		SubjectUsersAdd, SubjectUsersImport, SubjectUsersDisable, SubjectUsersEnable,
		SubjectUsersDelete, SubjectUsersRotate, SubjectUsersSetRole, SubjectUsersSetExpiry, SubjectRolesPut,
		SubjectRolesDelete, SubjectUsersBind, SubjectUsersUnbind,
		SubjectRoomsCreate, SubjectRoomsUpdate, SubjectRoomsDelete, SubjectRoomsGrant, SubjectRoomsRevoke,
	} {
		all = append(all, s, At(s, "*"))
	}
	return all
}

// ReservedPrefix begins the names of the daemon's own settings.
const ReservedPrefix = "unibus."

// SettingReplicas holds the wanted number of replicas of the control plane's buckets.
const SettingReplicas = ReservedPrefix + "replicas"

// SettingBackup is written after each backup of all streams. It is the only one of the daemon's own
// settings that clients write.
const SettingBackup = ReservedPrefix + "backup"

// Code says what is guaranteed about a request that failed.
type Code string

// Codes of errors.
const (
	Invalid     Code = "invalid"     // not valid; not done
	Denied      Code = "denied"      // not permitted; not done
	NotFound    Code = "not_found"   // the named record does not exist; not done
	Conflict    Code = "conflict"    // the expected revision is not the current one; not done
	Unavailable Code = "unavailable" // not possible at the moment; certainly not done
	Unknown     Code = "unknown"     // may have been done, or may still be
)

// Error is the answer to a request that failed.
type Error struct {
	Code    Code   `json:"code"`
	Message string `json:"message"`
}

// Error implements error.
func (e *Error) Error() string { return fmt.Sprintf("%s (%s)", e.Message, e.Code) }

// Errorf formats an Error.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// PutRequest writes a setting.
type PutRequest struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	// Expect is the present revision of the setting, 0 if it must not exist. nil accepts any.
	Expect *uint64 `json:"expect,omitempty"`
}

// PutResponse means that a majority has the setting on disk.
type PutResponse struct {
	Revision uint64 `json:"revision"`
}

// GetRequest reads a setting.
type GetRequest struct {
	Name string `json:"name"`
}

// Setting is a setting and its present revision.
type Setting struct {
	Name     string `json:"name"`
	Value    string `json:"value"`
	Revision uint64 `json:"revision"`
}

// ListResponse is a page of the settings, sorted by name. Next is the After of the next page, "" at
// the end.
type ListResponse struct {
	Settings []Setting `json:"settings"`
	Next     string    `json:"next,omitempty"`
}

// ScaleRequest sets the number of replicas of every control-plane bucket. It is also the answer.
type ScaleRequest struct {
	Replicas int `json:"replicas"`
}

// ResolveRequest says which copy of a stream is right, where the nodes cannot tell. It is also the answer.
type ResolveRequest struct {
	Stream string `json:"stream"` // ACCOUNT/NAME
	Keep   string `json:"keep"`   // the name of a node
}

// NodeRequest names a node.
type NodeRequest struct {
	Name string `json:"name"`
	// Down removes the node although it does not run, and the others may lack what only it has.
	Down bool `json:"down,omitempty"`
}

// NodeRemoveResponse tells how far a removal is. Repeat the request until the node is removed.
type NodeRemoveResponse struct {
	Removed bool   `json:"removed"`
	Waits   string `json:"waits,omitempty"` // for what, if it is not removed yet
	// Stopping means that the other nodes have everything, and the node goes down for good.
	Stopping bool `json:"stopping,omitempty"`
}
