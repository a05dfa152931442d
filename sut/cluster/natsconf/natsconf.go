// Package natsconf reads a user's configuration of nats-server for a cluster under test.
//
// Everything stays as it is, except what would tie the test to the user's hosts: addresses, routes,
// certificates, log files, and connections to other clusters.
package natsconf

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// Read reads a configuration file, with its includes and variables. The harness's clients work in
// the given account; "" chooses it, where only one can be meant. credentials is a user's file, for
// accounts in JWTs. The notes tell what was left out.
func Read(path, account, credentials string) (c *cluster.ServerConfig, notes []string, err error) {
	settings, err := parse(path)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	c, notes = Confine(settings, filepath.Dir(path))
	c.Account, settings = account, c.Settings
	if err := CheckVariables(settings); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	for _, key := range []string{"system_account", "system"} {
		if name, ok := settings[key].(string); ok {
			c.System = name
		}
	}
	if tls, _ := settings["tls"].(map[string]any); tls != nil {
		notes = append(notes, "tls uses certificates of the test")
	}
	hasOperator, err := useJWTs(c, filepath.Dir(path), credentials)
	if err == nil && !hasOperator {
		err = logIn(c)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	return c, notes, nil
}

// logIn decides how the harness's clients log in.
func logIn(c *cluster.ServerConfig) error {
	accounts, _ := c.Settings["accounts"].(map[string]any)
	if len(accounts) > 0 {
		return chooseAccount(c, accounts)
	}
	if c.Account != "" {
		return fmt.Errorf("there is no account %s: the file has no accounts", c.Account)
	}
	auth, _ := c.Settings["authorization"].(map[string]any)
	switch {
	case auth["token"] != nil:
		c.Token = fmt.Sprint(auth["token"])
		if strings.HasPrefix(c.Token, "$2") {
			return errors.New("the token is a hash: clients of the test need the token itself")
		}
	case auth["user"] != nil || auth["username"] != nil:
		moveUser(auth)
	case auth["users"] == nil:
		c.Open = true
	}
	return nil
}

// moveUser turns a single user into a list, so that the harness's user can be added.
func moveUser(auth map[string]any, also ...string) {
	user := map[string]any{}
	for _, key := range append(also, "user", "username", "pass", "password") {
		if v := auth[key]; v != nil {
			user[key] = v
			delete(auth, key)
		}
	}
	if p := auth["default_permissions"]; p != nil {
		user["permissions"] = p
	}
	auth["users"] = []any{user}
}

func chooseAccount(c *cluster.ServerConfig, accounts map[string]any) error {
	if c.Account != "" {
		if _, ok := accounts[c.Account]; !ok {
			return fmt.Errorf("there is no account %s; it has %s", c.Account, names(accounts))
		}
		return nil
	}
	var found []string
	for name, a := range accounts {
		account, _ := a.(map[string]any)
		switch account["jetstream"] {
		case nil, false, "disabled", "disable":
		default:
			found = append(found, name)
		}
	}
	if len(found) != 1 {
		return fmt.Errorf("%d accounts have JetStream; choose one of %s with 'account'", len(found), names(accounts))
	}
	c.Account = found[0]
	return nil
}

func names(accounts map[string]any) string {
	return strings.Join(slices.Sorted(maps.Keys(accounts)), ", ")
}
