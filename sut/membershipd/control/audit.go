package control

import (
	"context"
	"time"
)

// SubjectAudit lists what was changed, by whom.
const SubjectAudit = "unibus.v1.audit.list"

// AuditRecord is an entry of the audit trail.
type AuditRecord struct {
	Seq      uint64    `json:"seq,omitempty"`  // position in the trail
	Who      string    `json:"who"`            // public nkey of the caller
	User     string    `json:"user,omitempty"` // owner of that key; "" for a static key and a node's own
	What     string    `json:"what"`           // such as "settings.put" or "users.disable"
	When     time.Time `json:"when"`           // when the change was stored
	Node     string    `json:"node"`           // that answered the request
	Bucket   string    `json:"bucket"`
	Name     string    `json:"name"` // of the record: a user, "room.user", a setting
	Revision uint64    `json:"revision"`
}

// AuditRequest asks for a page of the audit trail, oldest first.
type AuditRequest struct {
	After uint64    `json:"after,omitempty"` // only later positions
	Since time.Time `json:"since,omitzero"`  // only later records; ignored with After
	User  string    `json:"user,omitempty"`  // only changes by this user or of this user
	Limit int       `json:"limit,omitempty"` // of the records that are looked at; 0 means 500, which is the most
}

// AuditResponse is a page of the trail. More follows After Next.
type AuditResponse struct {
	Records []AuditRecord `json:"records"`
	Next    uint64        `json:"next"`
	More    bool          `json:"more"` // there are later records already
}

// Audit reads a page of the audit trail.
func (c *Client) Audit(ctx context.Context, req AuditRequest) (AuditResponse, error) {
	var resp AuditResponse
	err := c.call(ctx, SubjectAudit, req, &resp)
	return resp, err
}
