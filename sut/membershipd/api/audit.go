package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// auditPage is how many records of the trail a request looks at, at most.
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
	resp.Next = min(last, first+uint64(cmp.Or(req.Limit, auditPage))-1) //nolint:gosec // it is not negative
	resp.More = resp.Next < last
	resp.Records = make([]control.AuditRecord, resp.Next-first+1)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(listReaders)
	for i := range resp.Records {
		g.Go(func() error {
			m, err := a.js.Next(ctx, streams.AuditStream, first+uint64(i), ">")
			if err != nil || m.Seq != first+uint64(i) { // a new record may have pushed it out
				return err
			}
			if err := json.Unmarshal(m.Data, &resp.Records[i]); err != nil {
				return fmt.Errorf("decode record %d: %w", m.Seq, err)
			}
			resp.Records[i].Seq = m.Seq
			return nil
		})
	}
	err = g.Wait()
	resp.Records = slices.DeleteFunc(resp.Records, func(r control.AuditRecord) bool {
		return r.Seq == 0 || req.User != "" && !concerns(r, req.User)
	})
	return resp, err
}

// concerns reports whether a change was made by that user, or to its record or memberships.
func concerns(r control.AuditRecord, user string) bool {
	return r.User == user || r.Bucket == streams.BucketUsers && (r.Name == user || r.Name == access.BindingKey(user)) ||
		r.Bucket == streams.BucketMembers && strings.HasSuffix(r.Name, "."+user)
}
