// Package signon maps an OpenID Connect token to a user of the cluster. With --oidc-roles it also creates the user at
// the first login, and keeps the user's role in line with the person's groups.
//
// A token selects its user by a name, such as an email address, which the issuer may later give to somebody else. At
// the first login the user is therefore bound to the person's account: the token's issuer and subject. Tokens of any
// other account are refused from then on.
package signon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

// A verified token yields an sso.Person, whose Key is derived from the person's name and identifies the user's record.
// Users are read from this node's in-memory index, and changed through the control API, as an administrator would.

const (
	// signOnTimeout limits the control API calls of one login. It must be shorter than the client's login timeout.
	signOnTimeout  = 3 * time.Second
	bindRetryDelay = 100 * time.Millisecond // for example while the users bucket has no leader
)

// A Service handles single sign-on logins on one node.
type Service struct {
	Issuer      *sso.Issuer
	Users       *users.Cache
	Roles       GroupRoles // empty if only administrators add users
	GroupsClaim string
	Client      func() (*control.Client, error) // calls the control API as this node
	Quorum      func() health.Quorum
	Log         *slog.Logger
}

// Login verifies a token, and returns the key of its user and the token's expiry time.
func (s Service) Login(ctx context.Context, token string) (key string, expires time.Time, err error) {
	p, err := s.Issuer.Login(ctx, token)
	if err == nil {
		err = s.signOn(ctx, p)
	}
	return p.Key, p.Expires, err
}

// signOn creates the person's user if necessary, checks the binding, and updates the role. The role comes last, so
// that a token of the wrong account cannot change it.
func (s Service) signOn(ctx context.Context, p sso.Person) error {
	account := access.Binding{Issuer: p.Issuer, Subject: p.Subject}
	if err := account.Check(); err != nil {
		return fmt.Errorf("the token of %s names no account: %w", p.Name, err)
	}
	if err := s.checkAddress(p); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, signOnTimeout)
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

// checkAddress refuses an unverified email address, unless its user is bound already. Anyone might have entered that
// address at the issuer, so it must not create or bind a user. A bound user is safe, because the account must match.
func (s Service) checkAddress(p sso.Person) error {
	name, _ := s.Users.Index().Holder(p.Key)
	if u, _ := s.Users.Index().User(name); !p.Unverified || !u.SSO.Binding.IsZero() || u.SSO.Unknown {
		return nil
	}
	return fmt.Errorf("the token does not say that the address %s is verified (email_verified); bind its user in advance "+
		"with \"membershipd user bind\", or name users by another claim, such as --oidc-claim sub", p.Name)
}

// bind checks that the person's user is bound to account, and binds the user first if it is unbound. Concurrent first
// logins are decided by whichever binding the cluster stores.
//
// Without a quorum, an unbound user is refused. The node could not store the binding, and the other nodes may already
// have bound the user to another account.
func (s Service) bind(ctx context.Context, p sso.Person, account access.Binding) error {
	index := s.Users.Index()
	var lastErr error
	for {
		name, _ := index.Holder(p.Key)
		u, ok := index.User(name)
		bound := u.SSO.Binding
		switch q := s.Quorum(); {
		case !ok:
			return fmt.Errorf("%s has no user", p.Name)
		case u.SSO.Unknown: // a binding may exist, so the user must not be treated as unbound
			return fmt.Errorf("the binding of the user %s is quarantined, or %w", name, users.ErrNotLoaded)
		case !u.MayLogIn():
			return fmt.Errorf("the user %s is disabled or has expired", name)
		case !bound.IsZero(): // already bound; compared below
		case q.Have < q.Need:
			return fmt.Errorf("the first login of the user %s needs a quorum, which stores the user's account", name)
		case ctx.Err() != nil:
			return fmt.Errorf("bind the user %s at its first login: %w", name, errors.Join(lastErr, ctx.Err()))
		default:
			// Whatever the result, read the index again. It shows which binding won, even after a conflict or a lost
			// response.
			if lastErr = s.storeBinding(ctx, u, account); lastErr != nil {
				await.Sleep(ctx, bindRetryDelay)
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

// storeBinding binds a user through the control API, and waits until this node's index has the binding.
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

// groupRole returns the role that the person's groups map to, or an error if they map to none. It returns "" if groups
// do not determine the role: without --oidc-roles, or if an administrator added the user under another name.
func (s Service) groupRole(p sso.Person) (string, error) {
	holder, known := s.Users.Index().Holder(p.Key)
	hasOtherName := known && holder != userName(p.Name)
	if len(s.Roles) == 0 || hasOtherName {
		return "", nil
	}
	role := s.Roles.roleOf(p)
	if role == "" {
		return "", fmt.Errorf("%s is in no group of --oidc-roles: %s", p.Name, describeGroups(p, s.GroupsClaim))
	}
	return role, nil
}

// addUser creates the person's user unless it exists. It does not recreate a user that was deleted.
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

// FollowGroups sets the role of a person's user according to the person's groups, creating the user if necessary.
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
