package sso

import (
	"slices"
	"strings"
	"testing"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
)

// tokenWith returns a good token with further members, in JSON. They replace those of the same name.
func (f *fakeIssuer) tokenWith(members string) string {
	return oidctest.SignIDToken(f.key, "k", oidc.ES256, strings.TrimSuffix(f.claims(nil), "}")+","+members+"}")
}

func TestFormsOfGroups(t *testing.T) {
	f := newFakeIssuer(t)
	i := f.start(0)
	for _, c := range []struct {
		claim, members string
		want           []string
		omitted        bool
	}{
		{"groups", `"groups": "Domain Users"`, []string{"Domain Users"}, false},
		{"groups", `"groups": null`, nil, false},
		{"groups", `"groups": {"staff": false}`, nil, false},
		{"groups", `"_claim_names": {"groups": "a"}, "_claim_sources": {"a": {}}`, nil, true},
		{"realm_access.roles", `"realm_access": {"roles": ["a", "b"]}`, []string{"a", "b"}, false},
		{"https://example.com/groups", `"https://example.com/groups": ["a"]`, []string{"a"}, false},
	} {
		i.groups = c.claim
		p, err := i.Login(t.Context(), f.tokenWith(c.members))
		if err != nil || !slices.Equal(p.Groups, c.want) || p.GroupsOmitted != c.omitted {
			t.Errorf("%s: %+v, %v", c.members, p, err)
		}
	}
}

func TestAuthorizedParty(t *testing.T) {
	f := newFakeIssuer(t)
	i := f.start(0)
	for _, c := range []struct {
		members, clients string
		admitted         bool
	}{
		{`"aud": ["shop", "bus"], "azp": "bus"`, "", true},
		{`"aud": ["shop", "bus"], "azp": "shop"`, "", false},
		{`"aud": ["shop", "bus"], "azp": "shop"`, "shop", true},
		{`"aud": "bus", "azp": "shop"`, "", true},
		{`"aud": "bus", "azp": "shop"`, "cli", false},
		{`"aud": "shop", "azp": "bus"`, "shop", false},
	} {
		i.AllowClients(strings.Fields(c.clients))
		if _, err := i.Login(t.Context(), f.tokenWith(c.members)); (err == nil) != c.admitted {
			t.Errorf("%s with the clients %q: %v", c.members, c.clients, err)
		}
	}
}
