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

// GroupRoles maps the OpenID Connect issuer's groups to roles. Each element has the form GROUP:ROLE, and the first
// element whose group a person belongs to determines the role.
//
// For example, with "traders:member", a token for alice@example.com in the group traders logs in as the user
// alice-example-com with the role member.
type GroupRoles []string

// splitGroupRole splits at the last colon, because a group name may contain colons, as in org:team.
func splitGroupRole(pair string) (group, role string) {
	at := strings.LastIndex(pair, ":")
	return pair[:max(at, 0)], pair[at+1:]
}

// Check returns an error if an element is not a valid GROUP:ROLE pair.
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

// roleOf returns a person's role, or "" if no group matches. Keycloak sends group paths, so staff also matches /staff,
// but not /guests/staff.
func (g GroupRoles) roleOf(p sso.Person) string {
	for _, pair := range g {
		group, role := splitGroupRole(pair)
		if slices.Contains(p.Groups, group) || slices.Contains(p.Groups, "/"+group) {
			return role
		}
	}
	return ""
}

// describeGroups describes the contents of a token's groups claim, for an error message.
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

// userName derives a user name from a person's name at the issuer: alice@example.com becomes alice-example-com. If the
// result is not a valid name, for example because it is too long, it is shortened and gets a hash suffix.
func userName(issuerName string) string {
	name := strings.Trim(strings.Map(func(r rune) rune {
		letter, digit := r >= 'a' && r <= 'z', r >= '0' && r <= '9'
		if letter || digit || r == '_' {
			return r
		}
		return '-'
	}, strings.ToLower(issuerName)), "-_")
	if access.CheckName("user", name) == nil {
		return name
	}
	sum := sha256.Sum256([]byte(strings.ToLower(issuerName)))
	suffix := fmt.Sprintf("-%x", sum[:6])
	words := strings.FieldsFunc(name[:min(len(name), access.MaxName-len(suffix))], func(r rune) bool {
		return r == '-' || r == '_'
	})
	return cmp.Or(strings.Join(words, "-"), "user") + suffix
}
