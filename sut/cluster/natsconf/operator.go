package natsconf

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/nats-io/jwt/v2"

	"github.com/unibus/unibus/sut/base/spelling"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	jwtPrefix      = "eyJ" // how every JWT begins
	maxJWT         = 2 << 20
	memoryResolver = "MEMORY"
)

// Errors about accounts in JWTs.
var (
	ErrCredentials = errors.New("its accounts are in JWTs: give the test clients a user with 'credentials: FILE.creds'")
	ErrResolver    = errors.New("the test asks no server of yours for accounts: copy the resolver's folder from a " +
		"server to the side of this file, or run 'nsc pull --all' and take 'resolver' and 'resolver_preload' from " +
		"'nsc generate config --mem-resolver'")
)

func (r *reader) hasOperator() bool {
	return r.settings["operator"] != nil || r.settings["trusted"] != nil
}

// system is the system account that the file or its operator names, or "".
func (r *reader) system() string {
	name := asString(r.settings["system_account"])
	for _, token := range asList(r.settings["operator"]) {
		if operator, err := jwt.DecodeOperatorClaims(asString(token)); err == nil {
			name = cmp.Or(name, operator.SystemAccount)
		}
	}
	return name
}

// readJWTs puts the operators and all accounts into the settings themselves, so that no node writes to
// the user's folders or asks the user's servers.
func (r *reader) readJWTs() (err error) {
	if !r.hasOperator() {
		return nil
	}
	operators := asList(r.settings["operator"])
	for i, v := range operators {
		if name := asString(v); name != "" && !strings.HasPrefix(name, jwtPrefix) {
			if operators[i], err = readJWT(r.find(filepath.Dir(r.File), name)); err != nil {
				return fmt.Errorf("read the operator: %w; copy the file to the side of the configuration", err)
			}
		}
		r.settings["operator"] = operators
	}
	accounts, err := r.readAccounts()
	switch system := r.system(); {
	case err != nil:
		return fmt.Errorf("read the accounts: %w", err)
	case len(accounts) == 0:
		return r.lacks("account JWTs")
	case system != "" && accounts[system] == nil:
		return r.lacks("JWT of the system account " + system)
	}
	r.settings["resolver_preload"] = accounts
	return nil
}

// readAccounts returns the preloaded JWTs and those in the resolver's folder, by public key.
func (r *reader) readAccounts() (accounts cluster.Settings, err error) {
	accounts = cluster.Merged(asBlock(r.settings["resolver_preload"]), nil)
	dir := asString(asBlock(r.settings["resolver"])["dir"])
	if dir == "" {
		return accounts, nil
	}
	dir = r.find(filepath.Dir(r.File), dir)
	files, _ := os.ReadDir(dir) // often only the servers have it
	for _, file := range files {
		if !strings.HasSuffix(file.Name(), ".jwt") {
			continue
		}
		token, err := readJWT(filepath.Join(dir, file.Name()))
		if err != nil {
			return nil, err
		}
		if account, err := jwt.DecodeAccountClaims(token); err == nil {
			accounts[account.Subject] = token
		} else {
			r.note("%s in the resolver's folder is left out: %v", file.Name(), err)
		}
	}
	return accounts, nil
}

func (r *reader) lacks(what string) error {
	if dir := asString(asBlock(r.settings["resolver"])["dir"]); dir != "" {
		return fmt.Errorf("the resolver's folder %s has no %s on this machine; %w", dir, what, ErrResolver)
	}
	return fmt.Errorf("resolver_preload has no %s; %w", what, ErrResolver)
}

// useJWTs makes the harness's clients log in with the user's credentials. A resolver can stay a full
// one only with a system account.
func (r *reader) useJWTs(c *cluster.ServerConfig) (err error) {
	resolver := c.Settings["resolver"]
	switch kind := strings.ToUpper(cmp.Or(asString(asBlock(resolver)["type"]), asString(resolver))); {
	case kind == "FULL" && c.System != "":
		c.Resolver = asBlock(resolver)
	case !strings.HasPrefix(kind, "MEM"):
		r.note("resolver is %s, with the accounts that are on this machine", memoryResolver)
	}
	if c.Settings["resolver"], c.Credentials = memoryResolver, r.Credentials; r.Credentials == "" {
		return ErrCredentials
	}
	if c.Account, err = AccountOf(r.Credentials); err != nil {
		return err
	}
	account, err := jwt.DecodeAccountClaims(asString(asBlock(c.Settings["resolver_preload"])[c.Account]))
	if err != nil {
		return r.lacks(fmt.Sprintf("JWT of %s, the account of %s", c.Account, filepath.Base(r.Credentials)))
	}
	if !account.Limits.IsJSEnabled() {
		r.note("the account %s can have no streams: its JWT has no JetStream", cmp.Or(account.Name, c.Account))
	}
	return nil
}

// readJWT returns the JWT in a file.
func readJWT(path string) (string, error) {
	b, err := spelling.ReadFile(path, maxJWT)
	if err != nil {
		return "", err
	}
	for word := range strings.FieldsSeq(string(b)) {
		if strings.HasPrefix(word, jwtPrefix) {
			return word, nil
		}
	}
	return "", fmt.Errorf("%s has no JWT", path)
}

// AccountOf returns the public key of the account that a file of credentials logs in to.
func AccountOf(credentials string) (string, error) {
	token, err := readJWT(credentials)
	if err != nil {
		return "", fmt.Errorf("read the credentials: %w", err)
	}
	user, err := jwt.DecodeUserClaims(token)
	if err != nil {
		return "", fmt.Errorf("read the credentials: %s has no valid JWT: %w", credentials, err)
	}
	return cmp.Or(user.IssuerAccount, user.Issuer), nil
}
