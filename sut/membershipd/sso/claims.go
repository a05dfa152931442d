package sso

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
)

// This file reads a person's name and groups from an OpenID Connect token whose signature has been verified, for
// single sign-on. The operator configures which two claims hold them.

// claims holds a token's claims. They are decoded on demand, because their types vary between issuers.
type claims map[string]json.RawMessage

// decoded decodes a claim. It returns the zero value if the claim is missing or has a different type.
func decoded[T string | claims | []json.RawMessage](raw json.RawMessage) (value T) {
	_ = json.Unmarshal(raw, &value)
	return value
}

// find returns the claim with the given name. If there is none, it treats the name as a dotted path to a nested claim,
// such as realm_access.roles.
func (c claims) find(name string) json.RawMessage {
	if raw, ok := c[name]; ok {
		return raw
	}
	outer, inner, nested := strings.Cut(name, ".")
	if !nested {
		return nil
	}
	return decoded[claims](c[outer]).find(inner)
}

func (c claims) text(name string) string { return decoded[string](c.find(name)) }

// names returns the values of a claim that is either a list of strings or a single string. A string is never split,
// because a group name may contain spaces and commas.
func (c claims) names(name string) []string {
	raw := c.find(name)
	var names []string
	// Try the list's items, and then the claim itself. Only one of the two forms decodes as strings.
	for _, item := range append(decoded[[]json.RawMessage](raw), raw) {
		if s := decoded[string](item); s != "" {
			names = append(names, s)
		}
	}
	return names
}

// person extracts the person's name and groups from a verified token, and checks the client that it was issued to. It
// rejects an email address that the issuer marks as unverified, because anyone could have entered it.
func (i *Issuer) person(t *oidc.IDToken) (Person, error) {
	var c claims
	if err := t.Claims(&c); err != nil {
		return Person{}, err
	}
	nameClaim, groupsClaim := i.claim, i.groups
	name := c.text(nameClaim)
	if name == "" {
		return Person{}, fmt.Errorf("%w: it has no claim %q, only %q", ErrNoName, nameClaim, slices.Sorted(maps.Keys(c)))
	}
	// email_verified is optional, and some issuers send it as the string "true".
	verified, hasClaim := c["email_verified"]
	if nameClaim == emailClaim && hasClaim && strings.Trim(string(verified), `"`) != "true" {
		return Person{}, fmt.Errorf("%w: the issuer has not verified the address %s", ErrNoName, name)
	}
	if party := c.text("azp"); !i.authorized(party, t.Audience) {
		return Person{}, fmt.Errorf("the token of %s was issued to the client %q (azp) for %q; "+
			"if that client may log people in here, add it to --oidc-clients", name, party, t.Audience)
	}
	return Person{Name: name, Groups: c.names(groupsClaim), GroupsOmitted: c.omits(groupsClaim),
		Unverified: nameClaim == emailClaim && !hasClaim}, nil
}

// omits reports whether the token indicates that the person has groups which it does not list. _claim_names is OpenID
// Connect's reference to a claim that must be fetched elsewhere. Microsoft Entra ID sends that, or hasgroups, if there
// are too many groups for a token.
func (c claims) omits(groups string) bool {
	return c.find("_claim_names."+groups) != nil || string(c["hasgroups"]) == "true"
}

// AllowClients sets the OAuth clients, in addition to the audience itself, whose tokens are accepted. If the list is
// empty, another client's token is accepted only if it has a single audience. Call it before the first login.
func (i *Issuer) AllowClients(ids []string) {
	i.clients = &ids // a pointer keeps Issuer comparable
}

// authorized reports whether to accept a token with the given authorized party (the azp claim) and audiences.
func (i *Issuer) authorized(party string, audiences []string) bool {
	switch {
	case party == "" || party == i.audience: // i.audience is our own client ID
		return true
	case i.clients == nil || len(*i.clients) == 0:
		return len(audiences) == 1 // another client asked for the token, but it is meant for us alone
	}
	return slices.Contains(*i.clients, party)
}
