package api

import (
	"context"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// settingResolved holds the last decision between replicas. It is written for the audit trail.
const settingResolved = control.ReservedPrefix + "resolved"

type resolver func(ctx context.Context, req control.ResolveRequest, record func() error) error

// resolve passes on which copy of a stream an operator holds to be right.
func (a *Server) resolve(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.ResolveRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if a.resolver == nil {
		return nil, control.Errorf(control.Unavailable, "this node compares no replicas")
	}
	return req, a.resolver(ctx, req, func() error {
		_, err := a.write(ctx, who, "cluster.resolve", settingResolved, req.Stream+" as on "+req.Keep, nil)
		return err
	})
}
