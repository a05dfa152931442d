package natsconf

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// Accounts that every nats-server has.
const globalAccount, systemAccount = "$G", "$SYS"

// useAccounts decides where the harness's clients work, and how they log in. The user's own clients
// log in as they always do.
func (r *reader) useAccounts(c *cluster.ServerConfig) error {
	if names, ok := c.Settings["accounts"].([]any); ok {
		c.Settings["accounts"] = cluster.Settings{}
		for _, name := range names {
			block(c.Settings["accounts"])[text(name)] = cluster.Settings{}
		}
	}
	auth := block(c.Settings["authorization"])
	moveUser(auth)
	if err := r.chooseAccount(c); err != nil {
		return err
	}
	if c.Account != "" && auth["users"] != nil {
		r.note("authorization.users work in the global account, and do not see the streams in %s", c.Account)
	}
	if auth["auth_callout"] != nil {
		r.note("authorization.auth_callout: the test clients are added to auth_users; " +
			"your application can log in only if your callout service runs with it")
	}
	switch c.Token = text(auth["token"]); {
	case strings.HasPrefix(c.Token, "$2a$") || strings.HasPrefix(c.Token, "$2b$") || strings.HasPrefix(c.Token, "$2y$"):
		c.Token = ""
		delete(auth, "token")
		r.note("authorization.token is left out: the test clients cannot use its hash; " +
			"'args: [--auth, TOKEN]' gives them the token")
	case c.Token != "" && c.Account != "":
		return errors.New("a token logs in to the global account, which has no JetStream beside other accounts: " +
			"give an account a user")
	case c.Token != "":
		return nil
	}
	r.admitAnonymous(c)
	return nil
}

// admitAnonymous keeps the server open for clients that send no credentials. A user for the harness
// would close it.
func (r *reader) admitAnonymous(c *cluster.ServerConfig) {
	s := c.Settings
	hasUsers := slices.ContainsFunc(append(accountNames(s), ""), func(a string) bool { return len(usersOf(s, a)) > 0 })
	switch {
	case s["no_auth_user"] != nil:
	case c.Account == "" && (!hasUsers || s["authorization"] == nil): // users of the system account do not close it
		c.Open = true
	case !hasUsers:
		s["no_auth_user"] = "anonymous"
		setInAccount(s, c.Account, "users", []any{cluster.Settings{"user": "anonymous"}})
		r.note("no_auth_user is set: clients without credentials work in %s, which has no users", c.Account)
	case block(r.settings["tls"])["verify_and_map"] == true:
		for _, user := range usersOf(s, c.Account) {
			if name := text(block(user)["user"]); name != "" {
				s["no_auth_user"] = name
				r.note("no_auth_user stands in for tls.verify_and_map: clients without credentials are %q", name)
				return
			}
		}
	}
}

// moveUser turns a single user into a list, so that the harness's user can be added.
func moveUser(auth cluster.Settings, also ...string) {
	if text(auth["user"]) == "" {
		return
	}
	user := cluster.Settings{}
	for _, key := range append(also, "user", "password") {
		if v := auth[key]; v != nil {
			user[key] = v
			delete(auth, key)
		}
	}
	delete(auth, "default_permissions") // nats-server applies them only to a list
	auth["users"] = []any{user}
}

// chooseAccount leaves Account empty for the global account. That has JetStream as long as there is no
// other one but the system account.
func (r *reader) chooseAccount(c *cluster.ServerConfig) error {
	s, system := c.Settings, cmp.Or(c.System, systemAccount)
	lacksJetStream := func(name string) bool { return !enabled(accountOf(s, name)["jetstream"]) }
	all := slices.DeleteFunc(accountNames(s), func(name string) bool { return name == system })
	able := slices.DeleteFunc(slices.Clone(all), lacksJetStream)
	switch {
	case !lacksJetStream(system) && !r.Leaf:
		return fmt.Errorf("nats-server does not start with JetStream in the system account %s", system)
	case len(all) == 0 && cmp.Or(r.Account, globalAccount) == globalAccount:
		return nil
	case r.Account == system && accountOf(s, system) != nil:
		return fmt.Errorf("%s is the system account, which cannot have streams: remove 'account'", system)
	case len(all) == 0:
		return fmt.Errorf("there is no account %s: the file has no accounts", r.Account)
	case r.Account != "" && !slices.Contains(all, r.Account):
		return fmt.Errorf("there is no account %s; it has %s", r.Account, strings.Join(accountNames(s), ", "))
	case len(able) > 0:
		all = able
	}
	c.Account = cmp.Or(r.Account, slices.MaxFunc(all, func(a, b string) int { return rank(s, a) - rank(s, b) }))
	if r.Account == "" && len(all) > 1 {
		r.note("streams and test clients are in the account %s, one of %d; 'account' chooses another", c.Account, len(all))
	}
	if len(able) == 0 && !r.Leaf && text(block(s["default_js_domain"])[c.Account]) == "" {
		setInAccount(s, c.Account, "jetstream", "enabled")
		r.note("accounts.%s.jetstream is turned on: no account has it, and the test needs it", c.Account)
	}
	return nil
}

// rank is higher for an account in which the user's application is more likely to work.
func rank(s cluster.Settings, account string) int {
	users, anonymous := usersOf(s, account), text(s["no_auth_user"])
	switch {
	case text(block(block(s["authorization"])["auth_callout"])["account"]) == account:
		return -1
	case slices.ContainsFunc(users, func(user any) bool { return block(user)["user"] == anonymous }):
		return 2
	}
	return min(len(users), 1)
}

func accountNames(s cluster.Settings) []string { return slices.Sorted(maps.Keys(block(s["accounts"]))) }

func accountOf(s cluster.Settings, name string) cluster.Settings {
	return block(block(s["accounts"])[name])
}

func setInAccount(s cluster.Settings, name, key string, value any) {
	block(s["accounts"])[name] = cluster.Merged(accountOf(s, name), cluster.Settings{key: value})
}

// usersOf takes "" for the global account.
func usersOf(s cluster.Settings, account string) []any {
	if account == "" {
		return list(block(s["authorization"])["users"])
	}
	return list(accountOf(s, account)["users"])
}
