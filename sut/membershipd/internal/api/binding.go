package api

import (
	"context"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

const whatBind = "users.bind" // in the audit trail

func (a *Server) userBind(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.UserBindRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := firstInvalid(access.CheckName("user", req.Name), req.SSO.Check()); err != nil {
		return nil, err
	}
	return a.bind(ctx, who, whatBind, req)
}

func (a *Server) userUnbind(ctx context.Context, who caller, data []byte) (any, error) {
	var req control.UserUnbindRequest
	if err := decode(data, &req); err != nil {
		return nil, err
	}
	if err := firstInvalid(access.CheckName("user", req.Name)); err != nil {
		return nil, err
	}
	return a.bind(ctx, who, "users.unbind", control.UserBindRequest{Name: req.Name, Replace: true})
}

// bind writes a binding, or none. Of two first logins on any nodes, one gets a conflict.
func (a *Server) bind(ctx context.Context, who caller, what string, req control.UserBindRequest) (control.Change,
	error) {
	return a.commit(ctx, who, what, access.Users, func(caller) (plan, error) {
		u, err := a.rules().User(req.Name)
		switch {
		case err != nil:
			return plan{}, err
		case req.Key != "" && req.Key != u.Key:
			return plan{}, control.Errorf(control.Conflict, "the user %q has another key", req.Name)
		case u.SSO.Unknown && !req.Replace:
			return plan{}, control.Errorf(control.Unavailable, "this node cannot read the binding of %q", req.Name)
		case !u.SSO.Unknown && u.SSO.Binding == req.SSO:
			return plan{unchanged: true, revision: max(u.Revision, u.SSO.Revision)}, nil
		case !u.SSO.Binding.IsZero() && !req.Replace:
			return plan{}, control.Errorf(control.Conflict, "the user %q is bound to %s", req.Name, u.SSO.Binding)
		}
		return planBinding(req.Name, u.Generation, req.SSO), nil
	})
}

func planBinding(user string, generation uint64, to access.Binding) plan {
	return plan{key: access.BindingKey(user),
		record: access.BindingRecord{Schema: access.Schema, User: user, UserGeneration: generation, SSO: to}}
}

// bindingsRead keeps an answer, and so an export or a backup, from showing a bound user as unbound.
func (a *Server) bindingsRead() error {
	if n := len(a.users.Index().UnreadBindings()); n > 0 {
		return control.Errorf(control.Unavailable, "this node has not read the bindings of %s yet; try again",
			english.Plural(n, "user", ""))
	}
	return nil
}
