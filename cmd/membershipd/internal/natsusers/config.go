// Package natsusers translates between the users in a nats-server configuration and a membershipd access file,
// which lists roles and users. [Import] translates to membershipd, and [Export] to nats-server.
//
// The two permission models differ. nats-server has allow and deny lists of subjects, including JetStream API
// subjects. A membershipd role has subjects that begin with a literal token, a single deny list, and an access
// level for each stream, bucket and object store. A permission that the other side cannot express is narrowed or
// dropped rather than widened. Both directions return notes that tell the operator what differs.
package natsusers

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd"
)

// user is a nats-server user, identified by either a name or an nkey.
type user struct {
	name, key         string
	permissions       *server.Permissions
	connectionLimited bool // has allowed_connection_types or proxy_required
}

// notes collects messages for the operator about what was not carried over.
type notes []string

func (n *notes) add(format string, args ...any) { *n = append(*n, fmt.Sprintf(format, args...)) }

// unreadableFile matches errors about files that the configuration refers to. They are ignored, because
// certificates usually exist only on the server's host.
var unreadableFile = regexp.MustCompile(`open .*: (no such file or directory|permission denied)$`)

// parse reads a configuration file with nats-server's parser. It also returns the raw key-value tree, for settings
// that server.Options does not expose. It rejects configurations whose users are defined elsewhere.
func parse(path string) (*server.Options, map[string]any, error) {
	raw, err := membershipd.ParseConfigFile(path)
	if err != nil {
		return nil, nil, err
	}
	for _, key := range []string{"operator", "operators", "resolver", "trusted", "trusted_keys"} {
		if setting(raw, key) != nil {
			return nil, nil, errors.New("it has an operator, so its users are in JWTs that only the clients have: " +
				"write the access file yourself, with the public keys of their credentials")
		}
	}
	o := &server.Options{}
	err = o.ProcessConfigFile(path)
	var configErrs interface{ Errors() []error }
	if errors.As(err, &configErrs) {
		isUnreadable := func(e error) bool { return unreadableFile.MatchString(e.Error()) }
		err = errors.Join(slices.DeleteFunc(configErrs.Errors(), isUnreadable)...)
	}
	if err == nil && o.AuthCallout != nil {
		err = errors.New("it has an auth callout, so an external service decides on permissions: " +
			"write the access file yourself")
	}
	return o, raw, err
}

// setting returns the value of a key in a configuration block, ignoring case, or nil if it is not set.
func setting(block map[string]any, name string) any {
	for key, value := range block {
		if strings.EqualFold(key, name) {
			return value
		}
	}
	return nil
}

func usersByAccount(o *server.Options) map[string][]user {
	users := map[string][]user{}
	add := func(a *server.Account, u user) {
		name := server.DEFAULT_GLOBAL_ACCOUNT
		if a != nil {
			name = a.Name
		}
		users[name] = append(users[name], u)
	}
	for _, u := range o.Users {
		limited := u.ProxyRequired || len(u.AllowedConnectionTypes) > 0
		add(u.Account, user{name: u.Username, permissions: u.Permissions, connectionLimited: limited})
	}
	for _, u := range o.Nkeys {
		limited := u.ProxyRequired || len(u.AllowedConnectionTypes) > 0
		add(u.Account, user{key: u.Nkey, permissions: u.Permissions, connectionLimited: limited})
	}
	if o.Username != "" {
		add(nil, user{name: o.Username})
	}
	return users
}

// readUsers returns the users of one account. An empty account selects the only non-system account with users.
// Accounts cannot be merged: membershipd has a single account, so their users could reach each other's subjects.
func readUsers(path, account string, n *notes) ([]user, error) {
	o, raw, err := parse(path)
	if err != nil {
		return nil, err
	}
	users := usersByAccount(o)
	accounts := slices.Sorted(maps.Keys(users))
	selectable := slices.DeleteFunc(slices.Clone(accounts), func(a string) bool {
		return a == o.SystemAccount || a == server.DEFAULT_SYSTEM_ACCOUNT
	})
	switch {
	case account == "" && len(selectable) == 1:
		account = selectable[0]
	case account == "" && len(selectable) == 0:
		n.add("the configuration has no users, and membershipd requires an nkey for every client")
	case !slices.Contains(selectable, account):
		return nil, fmt.Errorf("membershipd has one account: choose one of %q with --account", selectable)
	}
	for _, other := range accounts {
		if other != account {
			n.add("account %s: is left out, with %s", other, english.Plural(len(users[other]), "user", ""))
		}
	}
	n.addSettings(o, raw, account)
	return users[account], nil
}

// addSettings adds a note for each access-related setting that an access file cannot express.
func (n *notes) addSettings(o *server.Options, raw map[string]any, account string) {
	for what, set := range map[string]bool{
		"the token": o.Authorization != "", "no_auth_user": o.NoAuthUser != "", "verify_and_map": o.TLSMap,
		"mappings":                 setting(raw, "mappings") != nil,
		"leafnodes":                o.LeafNode.Port != 0 || len(o.LeafNode.Remotes) > 0,
		"websocket authentication": o.Websocket.Username+o.Websocket.Token+o.Websocket.NoAuthUser != "",
		"mqtt authentication":      o.MQTT.Username+o.MQTT.Token+o.MQTT.NoAuthUser != "",
	} {
		if set {
			n.add("%s: an access file has no equivalent", what)
		}
	}
	accounts, _ := setting(raw, "accounts").(map[string]any)
	block, _ := accounts[account].(map[string]any)
	for _, key := range []string{"imports", "exports", "mappings", "maps", "limits"} {
		if setting(block, key) != nil {
			n.add("account %s: its %s are left out", account, key)
		}
	}
	if _, limited := setting(block, "jetstream").(map[string]any); limited {
		n.add("account %s: its JetStream limits are left out", account)
	}
}
