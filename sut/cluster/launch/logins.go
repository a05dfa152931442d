package launch

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// Accounts that every nats-server has.
const (
	globalAccount = "$G"
	systemAccount = "$SYS"
)

// ownConfig is the harness's own configuration without its settings, which [Node.plain] has.
var ownConfig = &cluster.ServerConfig{Account: "BUS", System: "SYS",
	Gateway: settings{"tls": settings{}}, Leafnodes: settings{"tls": settings{}}}

// configOf returns the configuration of a node, be it the user's or the harness's.
func configOf(s cluster.Spec, id cluster.NodeID) *cluster.ServerConfig {
	return cmp.Or(s.ConfigOf(id), ownConfig)
}

// accountsOf lists the accounts that the harness can log in to, without the system account. The
// usual one is the first.
func accountsOf(c *cluster.ServerConfig) []string {
	others := slices.Sorted(maps.Keys(block(c.Settings["accounts"])))
	if c.Credentials != "" {
		others = slices.Sorted(maps.Keys(c.Logins))
	}
	usual := cmp.Or(c.Account, globalAccount)
	return append([]string{usual}, slices.DeleteFunc(others, func(name string) bool {
		return name == usual || name == cmp.Or(c.System, systemAccount)
	})...)
}

// addLogins gives the harness's clients a user with full rights in each of their accounts.
func (n Node) addLogins(s settings, c *cluster.ServerConfig) error {
	switch {
	case c.Credentials != "": // users are in JWTs
		return nil
	case c.Token != "" && n.Spec.SystemKey != "":
		return errors.New("a step needs a user of the system account, but a server with a token has no users")
	case c.Open && n.Spec.SystemKey != "": // the first user closes the server for anonymous clients
		addUser(s, globalAccount, settings{"user": "anonymous", "password": n.Password})
		s["no_auth_user"] = "anonymous"
	case !c.Open && c.Token == "":
		addUser(s, cmp.Or(c.Account, globalAccount), settings{"nkey": n.Spec.AdminKey})
	}
	for _, account := range accountsOf(c)[1:] {
		if key := n.Spec.AccountKeys[account]; key != "" {
			addUser(s, account, settings{"nkey": key})
		}
	}
	if n.Spec.SystemKey != "" {
		addUser(s, cmp.Or(c.System, systemAccount), settings{"nkey": n.Spec.SystemKey})
	}
	return nil
}

func addUser(s settings, account string, user settings) {
	if account == globalAccount {
		s["authorization"] = withUser(s["authorization"], user)
		return
	}
	accounts := block(s["accounts"])
	accounts[account] = withUser(accounts[account], user)
	s["accounts"] = accounts
}

// withUser returns a copy of a block with one more user.
func withUser(old any, user settings) settings {
	b := block(old)
	users, _ := b["users"].([]any)
	b["users"] = append(slices.Clone(users), user)
	return b
}
