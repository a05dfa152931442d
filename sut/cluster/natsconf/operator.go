package natsconf

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// jwtPrefix is how every JWT begins.
const jwtPrefix = "eyJ"

// operatorKeys are names of the same setting.
var operatorKeys = []string{"operator", "operators", "root", "roots", "root_operator", "root_operators"}

// resolverKeys are names of the same setting.
var resolverKeys = []string{"resolver", "account_resolver", "accounts_resolver"}

// keptOfResolver are the settings of a resolver that do not belong to the user's hosts.
var keptOfResolver = []string{"allow_delete", "hard_delete", "interval", "limit", "timeout"}

// Errors about accounts in JWTs.
var (
	ErrCredentials = errors.New("its accounts are in JWTs: give the test clients a user with 'credentials: FILE.creds'")
	ErrResolver    = errors.New("its resolver would ask your account server: use 'resolver: MEMORY' with " +
		"'resolver_preload', as 'nsc generate config --mem-resolver' writes it")
)

// useJWTs puts the operator and all accounts into the configuration itself, so that no node writes
// to the user's folders or asks the user's servers. It reports whether the file has an operator.
func useJWTs(c *cluster.ServerConfig, dir, credentials string) (bool, error) {
	var operators []string
	for _, key := range operatorKeys {
		for _, word := range list(c.Settings[key]) {
			jwt, err := readJWT(dir, word)
			if err != nil {
				return true, fmt.Errorf("read the operator: %w", err)
			}
			operators = append(operators, jwt)
		}
		delete(c.Settings, key)
	}
	if len(operators) == 0 {
		return false, nil
	}
	c.Settings["operator"] = operators
	if c.System == "" {
		operator, _ := readClaims(operators[0]) // the server refuses an operator that is not valid
		c.System = operator.NATS.SystemAccount
	}
	if err := preload(c, dir); err != nil {
		return true, err
	}
	if credentials == "" {
		return true, ErrCredentials
	}
	account, err := AccountOf(credentials)
	c.Credentials, c.Account = credentials, account
	return true, err
}

// list returns one or several words.
func list(v any) (words []string) {
	if all, ok := v.([]any); ok {
		for _, one := range all {
			words = append(words, fmt.Sprint(one))
		}
	} else if v != nil {
		words = []string{fmt.Sprint(v)}
	}
	return words
}

// readJWT returns a JWT that stands in the configuration, or in a file.
func readJWT(dir, word string) (string, error) {
	if strings.HasPrefix(word, jwtPrefix) {
		return word, nil
	}
	word = below(dir, word)
	b, err := os.ReadFile(word)
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(b)) {
		if strings.HasPrefix(line, jwtPrefix) {
			return strings.TrimSpace(line), nil
		}
	}
	return "", fmt.Errorf("%s has no JWT", word)
}

// preload copies the accounts from the folder of a resolver. It can stay a full resolver only with a
// system account.
func preload(c *cluster.ServerConfig, dir string) error {
	settings, full := c.Settings, cluster.Settings(nil)
	accounts, _ := settings["resolver_preload"].(map[string]any)
	if accounts == nil {
		accounts = map[string]any{}
	}
	for _, key := range resolverKeys {
		switch v := settings[key].(type) {
		case string:
			if !strings.HasPrefix(strings.ToUpper(v), "MEM") {
				return ErrResolver
			}
		case map[string]any:
			full = only(v, keptOfResolver)
			files, err := filepath.Glob(filepath.Join(below(dir, fmt.Sprint(lower(v)["dir"])), "*.jwt"))
			if err != nil {
				return fmt.Errorf("read the accounts: %w", err)
			}
			for _, file := range files {
				jwt, err := readJWT("", file)
				if err != nil {
					return fmt.Errorf("read the accounts: %w", err)
				}
				accounts[strings.TrimSuffix(filepath.Base(file), ".jwt")] = jwt
			}
		}
		delete(settings, key)
	}
	if len(accounts) == 0 {
		return ErrResolver
	}
	settings["resolver"], settings["resolver_preload"] = "MEMORY", accounts
	if full != nil && c.System != "" {
		full["type"], c.Resolver = "full", full
	}
	return nil
}

// AccountOf returns the public key of the account that a file of credentials logs in to.
func AccountOf(credentials string) (string, error) {
	jwt, err := readJWT("", credentials)
	if err != nil {
		return "", fmt.Errorf("read the credentials: %w", err)
	}
	user, err := readClaims(jwt)
	if err != nil {
		return "", fmt.Errorf("read the credentials: %s has no valid JWT: %w", credentials, err)
	}
	return cmp.Or(user.NATS.Account, user.Issuer), nil
}

// claims are parts of the JWT of a user or an operator.
type claims struct {
	Issuer string `json:"iss"`
	NATS   struct {
		Account       string `json:"issuer_account"`
		SystemAccount string `json:"system_account"`
	} `json:"nats"`
}

func readClaims(jwt string) (c claims, err error) {
	parts := strings.Split(jwt, ".")
	if len(parts) != 3 {
		return c, errors.New("it does not have three parts")
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil {
		return c, err
	}
	err = json.Unmarshal(payload, &c)
	return c, err
}
