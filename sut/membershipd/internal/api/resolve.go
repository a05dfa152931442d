package api

import (
	"context"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// settingResolved is the key of the setting that holds the latest resolution. It is written only so that the
// resolution appears in the audit trail.
const settingResolved = control.ReservedPrefix + "resolved"

// A resolver carries out an operator's choice between diverged replicas. It calls record to add the choice to the
// audit trail.
type resolver func(ctx context.Context, req control.ResolveRequest, record func() error) error

// resolve handles an operator's decision about which of a stream's diverged replicas to keep.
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
