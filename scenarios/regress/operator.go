//go:build !wasip1

package regress

import (
	"errors"
	"fmt"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// The tenant's connection limit before and after its updated JWT is pushed.
const (
	plentyConnections = 100
	fewConnections    = 2
)

// operatorFiles generates a NATS operator with a system account and a tenant account. It returns, by file name, the
// server configuration, credentials for both accounts, and a JWT that lowers the tenant's connection limit.
func operatorFiles() (map[string][]byte, error) {
	var s signer
	operator, system, tenant := s.key(nkeys.CreateOperator), s.key(nkeys.CreateAccount), s.key(nkeys.CreateAccount)
	root := jwt.NewOperatorClaims(operator.public)
	root.SystemAccount = system.public
	limited := func(connections int64) string {
		c := jwt.NewAccountClaims(tenant.public)
		c.Name, c.Limits.Conn = "TENANT", connections
		c.Limits.JetStreamLimits = jwt.JetStreamLimits{MemoryStorage: jwt.NoLimit, DiskStorage: jwt.NoLimit,
			Streams: jwt.NoLimit, Consumer: jwt.NoLimit}
		return s.sign(c, operator)
	}
	config := fmt.Sprintf("jetstream {}\noperator: %s\nresolver {type: full, dir: accounts}\n"+
		"resolver_preload {\n  %s: %s\n  %s: %s\n}\n", s.sign(root, operator),
		system.public, s.sign(jwt.NewAccountClaims(system.public), operator), tenant.public, limited(plentyConnections))
	files := map[string][]byte{"nats.conf": []byte(config), "lowered.jwt": []byte(limited(fewConnections)),
		"sys.creds": s.credentials(system), "tenant.creds": s.credentials(tenant)}
	if s.err != nil {
		return nil, fmt.Errorf("make an operator and its accounts: %w", s.err)
	}
	return files, nil
}

// A signer creates keys and JWTs. It accumulates errors in err, so that the caller needs to check only once.
type signer struct{ err error }

type key struct {
	nkeys.KeyPair
	public string
}

func (s *signer) key(create func() (nkeys.KeyPair, error)) (k key) {
	var err error
	if k.KeyPair, err = create(); err == nil {
		k.public, err = k.PublicKey()
	}
	s.err = errors.Join(s.err, err)
	return k
}

func (s *signer) sign(claims jwt.Claims, by key) (token string) {
	if s.err == nil {
		token, s.err = claims.Encode(by)
	}
	return token
}

// credentials creates a user in the account, and returns the contents of the user's credentials file.
func (s *signer) credentials(account key) (file []byte) {
	user := s.key(nkeys.CreateUser)
	token := s.sign(jwt.NewUserClaims(user.public), account)
	var seed []byte
	if s.err == nil {
		seed, s.err = user.Seed()
	}
	if s.err == nil {
		file, s.err = jwt.FormatUserConfig(token, seed)
	}
	return file
}
