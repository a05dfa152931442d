package signon

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

// GroupRoles maps groups of the OpenID Connect issuer to roles, in the form GROUP:ROLE. The first one
// counts that a person has.
//
//	token of alice@example.com, groups: traders
//	  -> the user alice-example-com, with the role of traders
type GroupRoles []string

// splitGroupRole cuts at the last colon, because a group may have some, as in org:team.
func splitGroupRole(pair string) (group, role string) {
	at := strings.LastIndex(pair, ":")
	return pair[:max(at, 0)], pair[at+1:]
}

// Check refuses a pair of another form.
func (g GroupRoles) Check() error {
	for _, pair := range g {
		group, role := splitGroupRole(pair)
		if group == "" {
			return fmt.Errorf("--oidc-roles: %q does not have the form GROUP:ROLE", pair)
		}
		if err := access.CheckName("role", role); err != nil {
			return fmt.Errorf("--oidc-roles: %w", err)
		}
	}
	return nil
}

// of returns the role of a person; "" for none. Keycloak sends the path of a group, so staff also
// stands for /staff, but not for /guests/staff.
func (g GroupRoles) of(p sso.Person) string {
	for _, pair := range g {
		group, role := splitGroupRole(pair)
		if slices.Contains(p.Groups, group) || slices.Contains(p.Groups, "/"+group) {
			return role
		}
	}
	return ""
}

// describeGroups tells the operator what a token has in its claim for groups.
func describeGroups(p sso.Person, claim string) string {
	const shown = 20
	switch n := len(p.Groups); {
	case p.GroupsOmitted:
		return "the issuer left the groups out as too many (overage); let it send only those assigned to this client"
	case n == 0:
		return fmt.Sprintf("the token has no groups in the claim %q; see --oidc-groups", claim)
	case n > shown:
		return fmt.Sprintf("the token has the groups %q and %d more", p.Groups[:shown], n-shown)
	}
	return fmt.Sprintf("the token has the groups %q", p.Groups)
}

// userName is the name of a user that an email address or another name at the issuer becomes:
// alice-example-com. If that is no valid name, as for a long address, it ends with a hash.
func userName(at string) string {
	name := strings.Trim(strings.Map(func(r rune) rune {
		letter, digit := r >= 'a' && r <= 'z', r >= '0' && r <= '9'
		if letter || digit || r == '_' {
			return r
		}
		return '-'
	}, strings.ToLower(at)), "-_")
	if access.CheckName("user", name) == nil {
		return name
	}
	sum := sha256.Sum256([]byte(strings.ToLower(at)))
	suffix := fmt.Sprintf("-%x", sum[:6])
	words := strings.FieldsFunc(name[:min(len(name), access.MaxName-len(suffix))], func(r rune) bool {
		return r == '-' || r == '_'
	})
	return cmp.Or(strings.Join(words, "-"), "user") + suffix
}
