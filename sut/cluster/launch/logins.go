package launch

import (
	"cmp"
	"maps"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// This file adds users for the harness's clients to a nats-server configuration, without changing how the user's
// own clients log in.
//
// Each of the harness's users is identified by a public NKey from the cluster's Spec.

// Accounts that every nats-server has.
const (
	globalAccount = "$G"
	systemAccount = "$SYS"
)

// harnessConfig is the configuration of nodes for which the user supplied none. Its Settings depend on the
// nats-server release, and come from [Node.plain].
var harnessConfig = &cluster.ServerConfig{Account: "BUS", System: "SYS",
	Gateway: settings{"tls": settings{}}, Leafnodes: settings{"tls": settings{}}}

// configOf returns the user's configuration for a node, or harnessConfig if there is none.
func configOf(s cluster.Spec, id cluster.NodeID) *cluster.ServerConfig {
	return cmp.Or(s.ConfigOf(id), harnessConfig)
}

// systemAccountOf returns the name of the system account. It falls back on the settings, because a configuration
// that was built in Go rather than read from a file may not have System set.
func systemAccountOf(c *cluster.ServerConfig) string {
	return cmp.Or(c.System, asString(c.Settings["system_account"]), asString(c.Settings["system"]), systemAccount)
}

// inOperatorMode reports whether accounts and users are defined in JWTs. The harness cannot add users then, and logs in
// with the user's credentials files.
func inOperatorMode(c *cluster.ServerConfig) bool { return c.Credentials != "" }

// clientAccounts lists the accounts that the harness can log in to, except the system account. The default account
// of the harness's clients comes first, and the rest are sorted.
func clientAccounts(c *cluster.ServerConfig) []string {
	others := slices.Sorted(maps.Keys(cloneBlock(c.Settings["accounts"])))
	if inOperatorMode(c) { // accounts are in JWTs, and only those with a login are usable
		others = slices.Sorted(maps.Keys(c.Logins))
	}
	defaultAccount := cmp.Or(c.Account, globalAccount)
	return append([]string{defaultAccount}, slices.DeleteFunc(others, func(name string) bool {
		return name == defaultAccount || name == systemAccountOf(c)
	})...)
}

// addLogins adds a user with full permissions to each account that the harness's clients use. given is the user's
// configuration, and generated is the node's configuration that is being built from it.
func (n Node) addLogins(generated settings, given *cluster.ServerConfig) {
	switch {
	case inOperatorMode(given) || given.Token != "": // users come from JWTs, or a token rules out users
		return
	case given.Open && n.Spec.SystemKey != "":
		// The user's clients need no credentials, but adding the system user below turns authentication on.
		// no_auth_user keeps letting them in.
		addUser(generated, globalAccount, settings{"user": "anonymous", "password": n.Password})
		generated["no_auth_user"] = "anonymous"
	case !given.Open: // the harness needs credentials for the default account too
		addUser(generated, cmp.Or(given.Account, globalAccount), settings{"nkey": n.Spec.AdminKey})
	}
	for _, account := range clientAccounts(given)[1:] { // the default account is handled above
		if key := n.Spec.AccountKeys[account]; key != "" {
			addUser(generated, account, settings{"nkey": key})
		}
	}
	if n.Spec.SystemKey != "" {
		addUser(generated, systemAccountOf(given), settings{"nkey": n.Spec.SystemKey})
	}
}

// addUser adds a user to an account. The global account's users are in the authorization block.
func addUser(generated settings, account string, user settings) {
	bypassAuthCallout(generated, user)
	if account == globalAccount {
		generated["authorization"] = withUser(generated["authorization"], user)
		return
	}
	accounts := cloneBlock(generated["accounts"]) // a copy, so it is stored back below
	accounts[account] = withUser(accounts[account], user)
	generated["accounts"] = accounts
}

// bypassAuthCallout adds a harness user to auth_users, so that it can log in without the auth callout service. It
// does nothing if the configuration has no auth callout.
func bypassAuthCallout(generated, user settings) {
	if callout, ok := cloneBlock(generated["authorization"])["auth_callout"].(settings); ok {
		users := append(stringList(callout["auth_users"]), cmp.Or(asString(user["nkey"]), asString(user["user"])))
		change := settings{"auth_callout": settings{"auth_users": users}}
		generated["authorization"] = cluster.Merged(cloneBlock(generated["authorization"]), change)
	}
}

// withUser returns a copy of an account or authorization block with user appended to its users. If the block has
// default_permissions, user gets an empty permissions block, so that the defaults do not restrict it.
func withUser(old any, user settings) settings {
	b := cloneBlock(old)
	if b["default_permissions"] != nil {
		user["permissions"] = settings{}
	}
	users, _ := b["users"].([]any)
	b["users"] = append(slices.Clone(users), user)
	return b
}
