package membershipd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

// groupTime is for the changes that one login makes. It must be shorter than the time that a client
// has to log in.
const groupTime = 3 * time.Second

// groupRoles maps groups of the OpenID Connect issuer to roles, in the form GROUP:ROLE. The first one
// counts that a person has.
//
//	token of alice@example.com, groups: traders
//	  -> the user alice-example-com, with the role of traders
type groupRoles []string

func (g groupRoles) check() error {
	for _, pair := range g {
		group, role, ok := strings.Cut(pair, ":")
		if !ok || group == "" {
			return fmt.Errorf("--oidc-roles: %q does not have the form GROUP:ROLE", pair)
		}
		if err := access.CheckName("role", role); err != nil {
			return fmt.Errorf("--oidc-roles: %w", err)
		}
	}
	return nil
}

// of returns the role of a person; "" for none.
func (g groupRoles) of(p sso.Person) string {
	for _, pair := range g {
		if group, role, _ := strings.Cut(pair, ":"); slices.Contains(p.Groups, group) {
			return role
		}
	}
	return ""
}

// tokenLogin returns the key of the user whom a token names, and when the token expires.
func (d *Daemon) tokenLogin(ctx context.Context, token string) (key string, expires time.Time, err error) {
	p, err := d.sso.Login(ctx, token)
	if err == nil && len(d.cfg.OIDCRoles) > 0 {
		err = d.followGroups(ctx, p)
	}
	return p.Key, p.Expires, err
}

// followGroups gives a person a user with the role of its groups. It leaves users alone that an
// administrator has added under another name, and those who were deleted.
func (d *Daemon) followGroups(ctx context.Context, p sso.Person) error {
	role, x := groupRoles(d.cfg.OIDCRoles).of(p), d.users.Index()
	name := userName(p.Name)
	holder, known := x.Holder(p.Key)
	if known && holder != name {
		return nil
	}
	if role == "" {
		return fmt.Errorf("%s is in no group of --oidc-roles", p.Name)
	}
	if u, ok := x.User(name); ok && known && u.Role == role {
		return nil
	}
	n := d.running.Load()
	if n == nil || n.bus == nil {
		return errors.New("the node is starting")
	}
	ctx, cancel := context.WithTimeout(ctx, groupTime)
	defer cancel()
	c := control.New(n.bus)
	var err error
	if known {
		_, err = c.SetUserRole(ctx, name, role)
	} else {
		_, err = c.AddUser(ctx, control.UserAddRequest{Name: name, Key: p.Key, Role: role, UnlessDeleted: true})
	}
	if err != nil {
		return fmt.Errorf("give %s the role %s: %w", name, role, err)
	}
	return nil
}

// userName is the name of a user that an email address or another name at the issuer becomes:
// alice-example-com.
func userName(at string) string {
	return strings.Trim(strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= '0' && r <= '9' || r == '_' {
			return r
		}
		return '-'
	}, strings.ToLower(at)), "-_")
}
