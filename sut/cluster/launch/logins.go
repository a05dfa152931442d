package launch

import (
	"cmp"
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

// systemOf returns the system account. A configuration that a program has built may lack System.
func systemOf(c *cluster.ServerConfig) string {
	return cmp.Or(c.System, text(c.Settings["system_account"]), text(c.Settings["system"]), systemAccount)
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
		return name == usual || name == systemOf(c)
	})...)
}

// addLogins gives the harness's clients a user with full rights in each of their accounts.
func (n Node) addLogins(s settings, c *cluster.ServerConfig) {
	switch {
	case c.Credentials != "" || c.Token != "": // the users are in JWTs, or the server can have none
		return
	case c.Open && n.Spec.SystemKey != "": // the first user closes the server for anonymous clients
		addUser(s, globalAccount, settings{"user": "anonymous", "password": n.Password})
		s["no_auth_user"] = "anonymous"
	case !c.Open:
		addUser(s, cmp.Or(c.Account, globalAccount), settings{"nkey": n.Spec.AdminKey})
	}
	for _, account := range accountsOf(c)[1:] {
		if key := n.Spec.AccountKeys[account]; key != "" {
			addUser(s, account, settings{"nkey": key})
		}
	}
	if n.Spec.SystemKey != "" {
		addUser(s, systemOf(c), settings{"nkey": n.Spec.SystemKey})
	}
}

func addUser(s settings, account string, user settings) {
	skipCallout(s, user)
	if account == globalAccount {
		s["authorization"] = withUser(s["authorization"], user)
		return
	}
	accounts := block(s["accounts"])
	accounts[account] = withUser(accounts[account], user)
	s["accounts"] = accounts
}

// skipCallout lets a user of the harness log in without the user's auth callout service.
func skipCallout(s, user settings) {
	if callout, ok := block(s["authorization"])["auth_callout"].(settings); ok {
		users := append(words(callout["auth_users"]), cmp.Or(text(user["nkey"]), text(user["user"])))
		change := settings{"auth_callout": settings{"auth_users": users}}
		s["authorization"] = cluster.Merged(block(s["authorization"]), change)
	}
}

// withUser returns a copy of a block with one more user, whom its default_permissions do not bind.
func withUser(old any, user settings) settings {
	b := block(old)
	if b["default_permissions"] != nil {
		user["permissions"] = settings{}
	}
	users, _ := b["users"].([]any)
	b["users"] = append(slices.Clone(users), user)
	return b
}
