package membershipd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/sso"
	"github.com/unibus/unibus/sut/membershipd/users"
)

const (
	// signOnTime is for the changes that one login makes. It must be shorter than the time that a
	// client has to log in.
	signOnTime = 3 * time.Second
	bindRetry  = 100 * time.Millisecond // while the users have no leader
)

// tokenLogin returns the key of the user whom a token names, and when the token expires.
func (d *Daemon) tokenLogin(ctx context.Context, token string) (key string, expires time.Time, err error) {
	p, err := d.sso.Login(ctx, token)
	if err == nil {
		err = d.signOn(ctx, p)
	}
	return p.Key, p.Expires, err
}

// signOn checks that the person's account is the one that its user is bound to. Only then may the
// person's groups change the user's role.
func (d *Daemon) signOn(ctx context.Context, p sso.Person) error {
	account := access.Binding{Issuer: p.Issuer, Subject: p.Subject}
	if err := account.Check(); err != nil {
		return fmt.Errorf("the token of %s names no account: %w", p.Name, err)
	}
	ctx, cancel := context.WithTimeout(ctx, signOnTime)
	defer cancel()
	role, err := d.groupRole(p)
	if err != nil {
		return err
	}
	if role != "" {
		if err := d.addUser(ctx, p, role); err != nil {
			return err
		}
	}
	if err := d.bind(ctx, p, account); err != nil {
		return err
	}
	return d.followGroups(ctx, p)
}

// bind refuses another account than the user's, and binds a user who has none. The cluster decides
// between first logins. Without a quorum the node lets in the first account that it sees, and stores
// that one at the user's next login.
func (d *Daemon) bind(ctx context.Context, p sso.Person, account access.Binding) error {
	x := d.users.Index()
	var failure error
	for {
		name, _ := x.Holder(p.Key)
		u, ok := x.User(name)
		bound := u.SSO.Binding
		switch q := d.eval.View().Quorum; {
		case !ok:
			return fmt.Errorf("%s has no user", p.Name)
		case u.SSO.Unknown:
			return fmt.Errorf("the binding of the user %s is quarantined, or %w", name, users.ErrNotLoaded)
		case !u.MayLogIn():
			return fmt.Errorf("the user %s is disabled or has expired", name)
		case !bound.IsZero():
		case q.Have < q.Need:
			bound = d.users.Hold(u, account)
		case ctx.Err() != nil:
			return fmt.Errorf("bind the user %s at its first login: %w", name, errors.Join(failure, ctx.Err()))
		default:
			// The index tells who has won, also after a conflict or a lost answer.
			if failure = d.storeBinding(ctx, u, cmp.Or(d.users.Binding(u), account)); failure != nil {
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
func (d *Daemon) storeBinding(ctx context.Context, u access.StoredUser, to access.Binding) error {
	c, err := d.ownClient()
	if err != nil {
		return err
	}
	ch, err := c.BindUser(ctx, control.UserBindRequest{Name: u.Name, Key: u.Key, SSO: to})
	if err != nil {
		return err
	}
	if ch.Changed {
		d.log.Info("bind a user to its account", "user", u.Name, "issuer", to.Issuer, "sub", to.Subject)
	}
	return d.users.WaitApplied(ctx, access.Users, ch.Revision)
}

// ownClient calls the control API as this node.
func (d *Daemon) ownClient() (*control.Client, error) {
	n := d.running.Load()
	if n == nil || n.bus == nil {
		return nil, errors.New("the node is starting")
	}
	return control.New(n.bus), nil
}
