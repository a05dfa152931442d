// Package sso lets people log in with a token of their company's OpenID Connect issuer.
//
// A user's record has a public nkey. For somebody who logs in with tokens, [Key] derives one from
// the person's name at the issuer. Nobody has the seed of such a key, so only a token opens it:
//
//	token -> signature, issuer, audience, expiry -> "alice@example.com" -> Key -> record of "alice"
//
// A name can pass to another person, so the daemon also binds the user to issuer and subject.
// All that follows a login holds for both kinds of users: rights, revoking, limits, the audit trail.
package sso

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"github.com/nats-io/nkeys"
)

const (
	// refreshEvery is how long a key is accepted after the issuer has withdrawn it.
	refreshEvery = time.Hour
	// retryAfter protects the issuer from clients that send invalid tokens.
	retryAfter = 5 * time.Second
	// answerTime must be shorter than the time that a client has to log in.
	answerTime = 3 * time.Second

	maxKeys    = 1 << 20 // bytes
	emailClaim = "email"
)

// Errors that callers test for.
var (
	ErrUnavailable = errors.New("the OpenID Connect issuer did not answer since this node started")
	ErrNoName      = errors.New("the token does not name the user")
)

// Key returns the public nkey in the record of a user who logs in with tokens. name is what the
// issuer calls the person. The case of an email address does not matter.
func Key(name string) (string, error) {
	if name = strings.TrimSpace(name); name == "" {
		return "", ErrNoName
	}
	if strings.Contains(name, "@") {
		name = strings.ToLower(name)
	}
	sum := sha256.Sum256([]byte("unibus user of an OpenID Connect issuer\n" + name))
	key, err := nkeys.Encode(nkeys.PrefixByteUser, sum[:])
	return string(key), err
}

// Person is what a valid token says.
type Person struct {
	Name    string    // at the issuer, such as alice@example.com
	Key     string    // see [Key]
	Issuer  string    // its URL
	Subject string    // the claim "sub": unlike Name, the issuer never gives it to another person
	Groups  []string  // at the issuer
	Expires time.Time // when the token does

	GroupsOmitted bool // by the issuer, because they are too many
	// Unverified means that Name is an email address, and that the issuer does not say whether it belongs to the person.
	Unverified bool
}

// Issuer verifies tokens. It keeps the issuer's keys, so that people can log in while the issuer does
// not answer.
type Issuer struct {
	url, audience, claim, groups string
	log                          *slog.Logger
	client                       *http.Client
	retryAfter                   time.Duration
	clients                      *[]string // see AllowClients; a pointer keeps the type comparable

	verifier atomic.Pointer[oidc.IDTokenVerifier] // nil until the issuer has answered

	mu    sync.Mutex // held while the issuer is asked
	asked time.Time
}

// New returns an Issuer without keys. It asks for them at the first login, or in Run.
func New(url, audience, claim, groups string, log *slog.Logger) *Issuer {
	return &Issuer{url: url, audience: audience, claim: claim, groups: groups, log: log,
		client: &http.Client{Timeout: answerTime}, retryAfter: retryAfter}
}

// Run keeps the keys current until ctx ends.
func (i *Issuer) Run(ctx context.Context) {
	for {
		i.refresh(ctx)
		wait := refreshEvery
		if i.verifier.Load() == nil {
			wait = i.retryAfter
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait):
		}
	}
}

// Login returns whom a token names.
func (i *Issuer) Login(ctx context.Context, token string) (Person, error) {
	verified, err := i.verify(ctx, token)
	var expired *oidc.TokenExpiredError
	if err != nil && !errors.As(err, &expired) && i.refresh(ctx) { // perhaps it has a new key
		verified, err = i.verify(ctx, token)
	}
	if err != nil {
		return Person{}, err
	}
	p, err := i.person(verified)
	if err != nil {
		return Person{}, err
	}
	p.Issuer, p.Subject, p.Expires = i.url, verified.Subject, verified.Expiry
	p.Key, err = Key(p.Name)
	return p, err
}

func (i *Issuer) verify(ctx context.Context, token string) (*oidc.IDToken, error) {
	v := i.verifier.Load()
	if v == nil {
		return nil, ErrUnavailable
	}
	return v.Verify(ctx, token)
}

// refresh asks the issuer for its keys, unless it was just asked. It reports whether the keys are
// newer than the caller's. The old ones stay if the issuer does not answer.
func (i *Issuer) refresh(ctx context.Context) bool {
	began := time.Now()
	i.mu.Lock()
	defer i.mu.Unlock()
	if time.Since(i.asked) < i.retryAfter {
		return i.asked.After(began) // by another caller, while this one waited
	}
	v, err := i.fetch(ctx)
	i.asked = time.Now()
	if err != nil {
		i.log.Warn("cannot get the keys of the OpenID Connect issuer", "issuer", i.url, "error", err)
		return false
	}
	i.verifier.Store(v)
	return true
}

// fetch finds the keys as the specification of OpenID Connect Discovery says.
func (i *Issuer) fetch(ctx context.Context) (*oidc.IDTokenVerifier, error) {
	ctx, cancel := context.WithTimeout(oidc.ClientContext(ctx, i.client), answerTime)
	defer cancel()
	provider, err := oidc.NewProvider(ctx, i.url)
	if err != nil {
		return nil, err
	}
	var found struct {
		Keys string `json:"jwks_uri"`
	}
	if err := provider.Claims(&found); err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, found.Keys, nil)
	if err != nil {
		return nil, err
	}
	resp, err := i.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() //nolint:errcheck // only read
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s", found.Keys, resp.Status)
	}
	keys, err := readKeys(resp.Body)
	if err != nil {
		return nil, err
	}
	return oidc.NewVerifier(i.url, &oidc.StaticKeySet{PublicKeys: keys},
		&oidc.Config{ClientID: i.audience, SupportedSigningAlgs: algorithms}), nil
}

// algorithms are all that have a public key. An issuer's own list could name others.
var algorithms = []string{oidc.RS256, oidc.RS384, oidc.RS512, oidc.ES256, oidc.ES384, oidc.ES512, oidc.PS256,
	oidc.PS384, oidc.PS512, oidc.EdDSA}

// readKeys reads a set of keys, and ignores those that it does not know.
func readKeys(r io.Reader) (keys []crypto.PublicKey, err error) {
	var set struct{ Keys []json.RawMessage }
	if err := json.NewDecoder(io.LimitReader(r, maxKeys)).Decode(&set); err != nil {
		return nil, fmt.Errorf("read the keys: %w", err)
	}
	for _, raw := range set.Keys {
		var k jose.JSONWebKey
		if json.Unmarshal(raw, &k) != nil || k.Use == "enc" {
			continue
		}
		switch k.Key.(type) {
		case *rsa.PublicKey, *ecdsa.PublicKey, ed25519.PublicKey:
			keys = append(keys, k.Key)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("read the keys: there is none that can verify a token")
	}
	return keys, nil
}
