package sso

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
)

// claims are those of a token. Their types depend on the issuer.
type claims map[string]json.RawMessage

// decoded returns the zero value if the claim is missing or has another type.
func decoded[T string | claims | []json.RawMessage](raw json.RawMessage) (value T) {
	_ = json.Unmarshal(raw, &value)
	return value
}

// find returns the claim of this name, or else a nested one, such as realm_access.roles.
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

// names reads a list of strings, or a single one. A string is never split, because
// the name of a group may contain spaces and commas.
func (c claims) names(name string) []string {
	raw := c.find(name)
	var names []string
	for _, item := range append(decoded[[]json.RawMessage](raw), raw) {
		if s := decoded[string](item); s != "" {
			names = append(names, s)
		}
	}
	return names
}

// person reads who it is, and the groups. Anybody can enter an email address that is not verified.
func (i *Issuer) person(t *oidc.IDToken) (Person, error) {
	var c claims
	if err := t.Claims(&c); err != nil {
		return Person{}, err
	}
	name := c.text(i.claim)
	if name == "" {
		return Person{}, fmt.Errorf("%w: it has no claim %q, only %q", ErrNoName, i.claim, slices.Sorted(maps.Keys(c)))
	}
	verified, told := c["email_verified"]
	if i.claim == emailClaim && told && strings.Trim(string(verified), `"`) != "true" {
		return Person{}, fmt.Errorf("%w: the issuer has not verified the address %s", ErrNoName, name)
	}
	if party := c.text("azp"); !i.authorized(party, t.Audience) {
		return Person{}, fmt.Errorf("the token of %s was issued to the client %q (azp) for %q; "+
			"if that client may log people in here, add it to --oidc-clients", name, party, t.Audience)
	}
	return Person{Name: name, Groups: c.names(i.groups), GroupsOmitted: c.omits(i.groups)}, nil
}

// omits reports whether a token refers to its groups instead of listing them.
func (c claims) omits(groups string) bool {
	return c.find("_claim_names."+groups) != nil || string(c["hasgroups"]) == "true"
}

// AllowClients names the clients beside the audience that may ask for tokens. Without any, another
// client's token counts only if it has no further audience. Call it before the first login.
func (i *Issuer) AllowClients(ids []string) {
	i.clients = &ids
}

func (i *Issuer) authorized(party string, audiences []string) bool {
	switch {
	case party == "" || party == i.audience:
		return true
	case i.clients == nil || len(*i.clients) == 0:
		return len(audiences) == 1
	}
	return slices.Contains(*i.clients, party)
}
