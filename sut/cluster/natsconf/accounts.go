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

// This file handles configurations whose accounts are defined in the file rather than in JWTs. It chooses the
// account for the test clients (the harness's own clients) and prepares the configuration so that package launch
// can add users for them.
//
// Both can change how nats-server treats the user's own clients. Adding the first user turns authentication on, which
// locks out clients without credentials, and a single user and password cannot be combined with a users list.
//
// r.Account is the account that the user asked for, or "" to let this file choose. c.Account is the result, in which ""
// means the global account.

// Accounts that every nats-server has.
const globalAccount, systemAccount = "$G", "$SYS"

// chooseAccountAndLogin chooses the account that the test clients use, and how they log in. The user's own clients keep
// their logins.
func (r *reader) chooseAccountAndLogin(c *cluster.ServerConfig) error {
	convertAccountList(c.Settings)
	auth := asBlock(c.Settings["authorization"]) // not a copy: changes apply to c.Settings
	convertSingleUser(auth)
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
	c.Token = asString(auth["token"])
	switch {
	case isBcryptHash(c.Token):
		c.Token = ""
		delete(auth, "token")
		r.note("authorization.token is left out: the test clients cannot use its hash; " +
			"'args: [--auth, TOKEN]' gives them the token")
	case c.Token != "" && c.Account != "":
		return errors.New("a token logs in to the global account, which has no JetStream if other accounts exist: " +
			"give an account a user")
	case c.Token != "":
		return nil
	}
	r.admitAnonymous(c)
	return nil
}

// convertAccountList rewrites a list of account names, which nats-server also accepts, as a block of empty accounts,
// to which users can be added.
func convertAccountList(s cluster.Settings) {
	names, ok := s["accounts"].([]any)
	if !ok {
		return
	}
	accounts := cluster.Settings{}
	for _, name := range names {
		accounts[asString(name)] = cluster.Settings{}
	}
	s["accounts"] = accounts
}

func isBcryptHash(s string) bool {
	return strings.HasPrefix(s, "$2a$") || strings.HasPrefix(s, "$2b$") || strings.HasPrefix(s, "$2y$")
}

// admitAnonymous keeps the server open to clients that send no credentials, if the user's configuration accepts
// them.
func (r *reader) admitAnonymous(c *cluster.ServerConfig) {
	s := c.Settings
	hasUsers := slices.ContainsFunc(append(accountNames(s), ""), func(a string) bool { return len(usersOf(s, a)) > 0 })
	inGlobalAccount := c.Account == ""
	// r.settings is the user's original configuration, of which s has only the part that nodes may get.
	logsInByCertificate := asBlock(r.settings["tls"])["verify_and_map"] == true
	switch {
	case s["no_auth_user"] != nil: // the user's configuration already admits them
	case inGlobalAccount && (!hasUsers || s["authorization"] == nil): // system users do not force a login
		c.Open = true // clients need no credentials
	case !hasUsers:
		s["no_auth_user"] = "anonymous"
		setInAccount(s, c.Account, "users", []any{cluster.Settings{"user": "anonymous"}})
		r.note("no_auth_user is set: clients without credentials work in %s, which has no users", c.Account)
	case logsInByCertificate:
		for _, user := range usersOf(s, c.Account) {
			if name := asString(asBlock(user)["user"]); name != "" {
				s["no_auth_user"] = name
				r.note("no_auth_user stands in for tls.verify_and_map: clients without credentials are %q", name)
				return
			}
		}
	}
}

// convertSingleUser rewrites an authorization block's single user and password as a users list, so that the
// harness's user can be appended. extraKeys are further settings that move into the user's entry.
func convertSingleUser(auth cluster.Settings, extraKeys ...string) {
	if asString(auth["user"]) == "" {
		return
	}
	user := cluster.Settings{}
	for _, key := range append(extraKeys, "user", "password") {
		if v := auth[key]; v != nil {
			user[key] = v
			delete(auth, key)
		}
	}
	delete(auth, "default_permissions") // ignored for a single user, but would apply to a users list
	auth["users"] = []any{user}
}

// chooseAccount sets c.Account to the account that the user asked for or, failing that, to the best-ranked
// account, preferring accounts with JetStream. It leaves c.Account empty for the global account, which has
// JetStream only if the configuration defines no account other than the system account.
func (r *reader) chooseAccount(c *cluster.ServerConfig) error {
	s := c.Settings
	requested := r.Account
	system := cmp.Or(c.System, systemAccount)
	lacksJetStream := func(name string) bool { return !enabled(accountOf(s, name)["jetstream"]) }
	if !lacksJetStream(system) && !r.Leaf { // a leaf node needs no JetStream
		return fmt.Errorf("nats-server does not start with JetStream in the system account %s", system)
	}
	candidates := slices.DeleteFunc(accountNames(s), func(name string) bool { return name == system })
	if len(candidates) == 0 && (requested == "" || requested == globalAccount) {
		return nil
	}
	switch {
	case requested == system && accountOf(s, system) != nil:
		return fmt.Errorf("%s is the system account, which cannot have streams: remove 'account'", system)
	case len(candidates) == 0:
		return fmt.Errorf("there is no account %s: the file has no accounts", requested)
	case requested != "" && !slices.Contains(candidates, requested):
		return fmt.Errorf("there is no account %s; it has %s", requested, strings.Join(accountNames(s), ", "))
	}

	withJetStream := slices.DeleteFunc(slices.Clone(candidates), lacksJetStream)
	if len(withJetStream) > 0 {
		candidates = withJetStream
	}
	byRank := func(a, b string) int { return accountRank(s, a) - accountRank(s, b) }
	c.Account = cmp.Or(requested, slices.MaxFunc(candidates, byRank))
	if requested == "" && len(candidates) > 1 {
		r.note("streams and test clients are in the account %s, one of %d; 'account' chooses another",
			c.Account, len(candidates))
	}

	usesOtherDomain := asString(asBlock(s["default_js_domain"])[c.Account]) != ""
	if len(withJetStream) == 0 && !r.Leaf && !usesOtherDomain {
		setInAccount(s, c.Account, "jetstream", "enabled")
		r.note("accounts.%s.jetstream is turned on: no account has it, and the test needs it", c.Account)
	}
	return nil
}

// accountRank estimates how likely the user's application is to use an account. From highest to lowest: the
// account of no_auth_user, an account with users, an account without users, and the auth callout service's
// account.
func accountRank(s cluster.Settings, account string) int {
	users, anonymous := usersOf(s, account), asString(s["no_auth_user"])
	switch {
	case asString(asBlock(asBlock(s["authorization"])["auth_callout"])["account"]) == account:
		return -1
	case slices.ContainsFunc(users, func(user any) bool { return asBlock(user)["user"] == anonymous }):
		return 2
	case len(users) > 0:
		return 1
	}
	return 0
}

func accountNames(s cluster.Settings) []string {
	return slices.Sorted(maps.Keys(asBlock(s["accounts"])))
}

func accountOf(s cluster.Settings, name string) cluster.Settings {
	return asBlock(asBlock(s["accounts"])[name])
}

func setInAccount(s cluster.Settings, name, key string, value any) {
	asBlock(s["accounts"])[name] = cluster.Merged(accountOf(s, name), cluster.Settings{key: value})
}

// usersOf returns an account's users. The name "" stands for the global account.
func usersOf(s cluster.Settings, account string) []any {
	if account == "" {
		return asList(asBlock(s["authorization"])["users"])
	}
	return asList(accountOf(s, account)["users"])
}
