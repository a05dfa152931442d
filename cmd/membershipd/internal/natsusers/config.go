// Package natsusers translates between the users in a configuration of nats-server and an access
// file. A right that the other side cannot express is left out and named, never widened.
package natsusers

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd"
)

// user is a user of nats-server, with either a name or a key.
type user struct {
	name, key   string
	permissions *server.Permissions
	confined    bool // to some kinds of connections
}

// notes say what was not carried over.
type notes []string

func (n *notes) add(format string, args ...any) { *n = append(*n, fmt.Sprintf(format, args...)) }

// unreadable matches errors about certificates, which are usually on the server's host alone.
var unreadable = regexp.MustCompile(`open .*: (no such file or directory|permission denied)$`)

// parse reads a configuration with nats-server's own code, and also returns it as it is written.
func parse(path string) (*server.Options, map[string]any, error) {
	written, err := membershipd.ParseConfigFile(path)
	if err != nil {
		return nil, nil, err
	}
	for _, key := range []string{"operator", "operators", "resolver", "trusted", "trusted_keys"} {
		if setting(written, key) != nil {
			return nil, nil, errors.New("it has an operator, so its users are in JWTs that only the clients have: " +
				"write the access file yourself, with the public keys of their credentials")
		}
	}
	o := &server.Options{}
	err = o.ProcessConfigFile(path)
	if all := (interface{ Errors() []error })(nil); errors.As(err, &all) {
		err = errors.Join(slices.DeleteFunc(all.Errors(), func(e error) bool { return unreadable.MatchString(e.Error()) })...)
	}
	if err == nil && o.AuthCallout != nil {
		err = errors.New("it has an auth callout, so a service decides on rights: write the access file yourself")
	}
	return o, written, err
}

func setting(block map[string]any, name string) any {
	for key, value := range block {
		if strings.EqualFold(key, name) {
			return value
		}
	}
	return nil
}

func usersByAccount(o *server.Options) map[string][]user {
	all := map[string][]user{}
	add := func(a *server.Account, u user) {
		name := server.DEFAULT_GLOBAL_ACCOUNT
		if a != nil {
			name = a.Name
		}
		all[name] = append(all[name], u)
	}
	for _, u := range o.Users {
		add(u.Account, user{u.Username, "", u.Permissions, u.ProxyRequired || len(u.AllowedConnectionTypes) > 0})
	}
	for _, u := range o.Nkeys {
		add(u.Account, user{"", u.Nkey, u.Permissions, u.ProxyRequired || len(u.AllowedConnectionTypes) > 0})
	}
	if o.Username != "" {
		add(nil, user{name: o.Username})
	}
	return all
}

// readUsers returns the users of one account. In one access file, those of several would reach each
// other's subjects.
func readUsers(path, account string, n *notes) ([]user, error) {
	o, written, err := parse(path)
	if err != nil {
		return nil, err
	}
	all := usersByAccount(o)
	accounts := slices.Sorted(maps.Keys(all))
	usual := slices.DeleteFunc(slices.Clone(accounts), func(a string) bool {
		return a == o.SystemAccount || a == server.DEFAULT_SYSTEM_ACCOUNT
	})
	switch {
	case account == "" && len(usual) == 1:
		account = usual[0]
	case account == "" && len(usual) == 0:
		n.add("the configuration has no users, and membershipd wants an nkey of every client")
	case !slices.Contains(usual, account):
		return nil, fmt.Errorf("membershipd has one account: choose one of %q with --account", usual)
	}
	for _, other := range accounts {
		if other != account {
			n.add("account %s: is left out, with %d users", other, len(all[other]))
		}
	}
	n.addSettings(o, written, account)
	return all[account], nil
}

// addSettings names the other settings that decide who reaches what.
func (n *notes) addSettings(o *server.Options, written map[string]any, account string) {
	for what, set := range map[string]bool{
		"the token": o.Authorization != "", "no_auth_user": o.NoAuthUser != "", "verify_and_map": o.TLSMap,
		"mappings":               setting(written, "mappings") != nil,
		"leafnodes":              o.LeafNode.Port != 0 || len(o.LeafNode.Remotes) > 0,
		"the login of websocket": o.Websocket.Username+o.Websocket.Token+o.Websocket.NoAuthUser != "",
		"the login of mqtt":      o.MQTT.Username+o.MQTT.Token+o.MQTT.NoAuthUser != "",
	} {
		if set {
			n.add("%s: an access file has nothing like it", what)
		}
	}
	accounts, _ := setting(written, "accounts").(map[string]any)
	block, _ := accounts[account].(map[string]any)
	for _, key := range []string{"imports", "exports", "mappings", "maps", "limits"} {
		if setting(block, key) != nil {
			n.add("account %s: its %s are left out", account, key)
		}
	}
	if _, limited := setting(block, "jetstream").(map[string]any); limited {
		n.add("account %s: its limits of JetStream are left out", account)
	}
}
