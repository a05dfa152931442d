package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// auditPage is how many records of the trail are read or written at once.
const auditPage = 500

// auditList reads the trail from its stream's leader.
func (a *Server) auditList(ctx context.Context, _ caller, data []byte) (any, error) {
	var req control.AuditRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := checkLimit(req.Limit, auditPage); err != nil {
		return nil, err
	}
	if req.User != "" {
		if err := firstInvalid(access.CheckName("user", req.User)); err != nil {
			return nil, err
		}
	}
	resp, err := a.readTrail(ctx, req)
	if streams.NotSent(err) || errors.Is(err, context.DeadlineExceeded) {
		return nil, control.Errorf(control.Unavailable, "the audit trail has no leader")
	}
	if err != nil {
		return nil, control.Errorf(control.Unavailable, "the audit trail cannot be read: %v", err)
	}
	return resp, nil
}

func (a *Server) readTrail(ctx context.Context, req control.AuditRequest) (control.AuditResponse, error) {
	resp := control.AuditResponse{Records: []control.AuditRecord{}, Next: req.After}
	info, err := a.js.StreamInfo(ctx, streams.AuditStream)
	if err != nil {
		return resp, err
	}
	first, last := max(info.State.FirstSeq, req.After+1), info.State.LastSeq
	if req.After == 0 && !req.Since.IsZero() {
		older, err := a.trail.before(ctx, streams.AuditStream, ">", req.Since)
		if err != nil {
			return resp, err
		}
		first = max(first, older+1)
	}
	if first > last {
		return resp, nil
	}
	page, err := readPage(ctx, a.js, streams.AuditStream, ">", first-1, cmp.Or(req.Limit, auditPage))
	for _, m := range page {
		r := control.AuditRecord{Seq: m.Seq}
		if err := json.Unmarshal(m.Data, &r); err != nil {
			return resp, fmt.Errorf("decode record %d: %w", m.Seq, err)
		}
		if req.User == "" || concerns(r, req.User) {
			resp.Records = append(resp.Records, r)
		}
		resp.Next, resp.More = m.Seq, m.Seq < last
	}
	return resp, err
}

// concerns reports whether a change was made by that user, or to its record or memberships.
func concerns(r control.AuditRecord, user string) bool {
	return r.User == user || r.Bucket == streams.BucketUsers && (r.Name == user || r.Name == access.BindingKey(user)) ||
		r.Bucket == streams.BucketMembers && strings.HasSuffix(r.Name, "."+user)
}
