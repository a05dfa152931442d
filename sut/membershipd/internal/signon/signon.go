// Package signon turns the token of an OpenID Connect issuer into a user of the cluster.
package signon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/sso"
	"github.com/unibus/unibus/sut/membershipd/users"
)

const (
	// signOnTime is for the changes that one login makes. It must be shorter than the time that a
	// client has to log in.
	signOnTime = 3 * time.Second
	bindRetry  = 100 * time.Millisecond // while the users have no leader
)

// A Service logs people in at one node.
type Service struct {
	Issuer      *sso.Issuer
	Users       *users.Cache
	Roles       GroupRoles // empty if only administrators add users
	GroupsClaim string
	Client      func() (*control.Client, error) // calls the control API as this node
	Quorum      func() health.Quorum
	Log         *slog.Logger
}

// Login returns the key of the user whom a token names, and when the token expires.
func (s Service) Login(ctx context.Context, token string) (key string, expires time.Time, err error) {
	p, err := s.Issuer.Login(ctx, token)
	if err == nil {
		err = s.signOn(ctx, p)
	}
	return p.Key, p.Expires, err
}

// signOn checks that the person's account is the one that its user is bound to. Only then may the
// person's groups change the user's role.
func (s Service) signOn(ctx context.Context, p sso.Person) error {
	account := access.Binding{Issuer: p.Issuer, Subject: p.Subject}
	if err := account.Check(); err != nil {
		return fmt.Errorf("the token of %s names no account: %w", p.Name, err)
	}
	ctx, cancel := context.WithTimeout(ctx, signOnTime)
	defer cancel()
	role, err := s.groupRole(p)
	if err != nil {
		return err
	}
	if role != "" {
		if err := s.addUser(ctx, p, role); err != nil {
			return err
		}
	}
	if err := s.bind(ctx, p, account); err != nil {
		return err
	}
	return s.FollowGroups(ctx, p)
}

// bind refuses another account than the user's, and binds a user who has none. The cluster decides
// between first logins. Without a quorum the node lets in the first account that it sees, and stores
// that one at the user's next login.
func (s Service) bind(ctx context.Context, p sso.Person, account access.Binding) error {
	x := s.Users.Index()
	var failure error
	for {
		name, _ := x.Holder(p.Key)
		u, ok := x.User(name)
		bound := u.SSO.Binding
		switch q := s.Quorum(); {
		case !ok:
			return fmt.Errorf("%s has no user", p.Name)
		case u.SSO.Unknown:
			return fmt.Errorf("the binding of the user %s is quarantined, or %w", name, users.ErrNotLoaded)
		case !u.MayLogIn():
			return fmt.Errorf("the user %s is disabled or has expired", name)
		case !bound.IsZero():
		case q.Have < q.Need:
			bound = s.Users.Hold(u, account)
		case ctx.Err() != nil:
			return fmt.Errorf("bind the user %s at its first login: %w", name, errors.Join(failure, ctx.Err()))
		default:
			// The index tells who has won, also after a conflict or a lost answer.
			if failure = s.storeBinding(ctx, u, cmp.Or(s.Users.Binding(u), account)); failure != nil {
				await.Sleep(ctx, bindRetry)
			}
			continue
		}
		if bound != account {
			return fmt.Errorf("the user %s is bound to %s, but the token of %s has %s; if the person has a new "+
				"account, see \"membershipd user bind --help\"", name, bound, p.Name, account)
		}
		return nil
	}
}

// storeBinding returns nil once this node's index has the binding.
func (s Service) storeBinding(ctx context.Context, u access.StoredUser, to access.Binding) error {
	c, err := s.Client()
	if err != nil {
		return err
	}
	ch, err := c.BindUser(ctx, control.UserBindRequest{Name: u.Name, Key: u.Key, SSO: to})
	if err != nil {
		return err
	}
	if ch.Changed {
		s.Log.Info("bind a user to its account", "user", u.Name, "issuer", to.Issuer, "sub", to.Subject)
	}
	return s.Users.WaitApplied(ctx, access.Users, ch.Revision)
}

// groupRole returns the role that the person's groups give. It is "" without --oidc-roles, and for a
// user that an administrator has added under another name.
func (s Service) groupRole(p sso.Person) (string, error) {
	if holder, known := s.Users.Index().Holder(p.Key); len(s.Roles) == 0 || known && holder != userName(p.Name) {
		return "", nil
	}
	role := s.Roles.of(p)
	if role == "" {
		return "", fmt.Errorf("%s is in no group of --oidc-roles: %s", p.Name, describeGroups(p, s.GroupsClaim))
	}
	return role, nil
}

// addUser gives a person a user, unless it has one. A deleted user does not come back.
func (s Service) addUser(ctx context.Context, p sso.Person, role string) error {
	if _, known := s.Users.Index().Holder(p.Key); known {
		return nil
	}
	name := userName(p.Name)
	c, err := s.Client()
	if err == nil {
		_, err = c.AddUser(ctx, control.UserAddRequest{Name: name, Key: p.Key, Role: role, UnlessDeleted: true})
	}
	if err != nil {
		return fmt.Errorf("add %s as %s with the role %s: %w; to choose another name, see \"membershipd key sso --help\"",
			p.Name, name, role, err)
	}
	return nil
}

// FollowGroups gives a person's user the role of its groups.
func (s Service) FollowGroups(ctx context.Context, p sso.Person) error {
	role, err := s.groupRole(p)
	if role == "" {
		return err
	}
	if err := s.addUser(ctx, p, role); err != nil {
		return err
	}
	name := userName(p.Name)
	if u, _ := s.Users.Index().User(name); u.Role == role {
		return nil
	}
	c, err := s.Client()
	if err == nil {
		_, err = c.SetUserRole(ctx, name, role)
	}
	if err != nil {
		return fmt.Errorf("give %s the role %s: %w", name, role, err)
	}
	return nil
}
