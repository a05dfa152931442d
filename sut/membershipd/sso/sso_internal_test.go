package sso

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/coreos/go-oidc/v3/oidc/oidctest"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// fakeIssuer signs with one key, and counts how often it is asked for its keys.
type fakeIssuer struct {
	t     *testing.T
	key   *ecdsa.PrivateKey
	http  *httptest.Server
	down  atomic.Bool
	asked atomic.Int32
}

func newFakeIssuer(t *testing.T) *fakeIssuer {
	t.Helper()
	f := &fakeIssuer{t: t}
	f.rotate()
	f.http = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f.down.Load() {
			http.Error(w, "down", http.StatusServiceUnavailable)
			return
		}
		if r.URL.Path == "/keys" {
			f.asked.Add(1)
		}
		key := oidctest.PublicKey{PublicKey: f.key.Public(), KeyID: "k", Algorithm: oidc.ES256}
		s := &oidctest.Server{PublicKeys: []oidctest.PublicKey{key}}
		s.SetIssuer(f.http.URL)
		s.ServeHTTP(w, r)
	}))
	t.Cleanup(f.http.Close)
	return f
}

func (f *fakeIssuer) rotate() {
	f.t.Helper()
	f.key = newSigner(f.t)
}

func newSigner(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// claims returns those of a good token, with changes. nil deletes one.
func (f *fakeIssuer) claims(change map[string]any) string {
	f.t.Helper()
	c := map[string]any{"iss": f.http.URL, "aud": "bus", "sub": "17", "exp": time.Now().Add(time.Hour).Unix(),
		"email": "Alice@example.com", "email_verified": true}
	maps.Copy(c, change)
	maps.DeleteFunc(c, func(_ string, v any) bool { return v == nil })
	b, err := json.Marshal(c)
	if err != nil {
		f.t.Fatal(err)
	}
	return string(b)
}

func (f *fakeIssuer) token(change map[string]any) string {
	f.t.Helper()
	return oidctest.SignIDToken(f.key, "k", oidc.ES256, f.claims(change))
}

// start returns an Issuer that has the keys.
func (f *fakeIssuer) start(retry time.Duration) *Issuer {
	f.t.Helper()
	i := New(f.http.URL, "bus", "email", "groups", slog.New(slog.DiscardHandler))
	i.retryAfter = retry
	if _, err := i.Login(f.t.Context(), f.token(nil)); err != nil {
		f.t.Fatal(err)
	}
	return i
}

func TestTokens(t *testing.T) {
	f := newFakeIssuer(t)
	i := f.start(0)
	alice, err := Key("alice@example.com")
	if err != nil {
		t.Fatal(err)
	}
	p, err := i.Login(t.Context(), f.token(map[string]any{"groups": []any{"traders", 7, "ops"}}))
	if err != nil || p.Key != alice || time.Until(p.Expires) < 59*time.Minute || time.Until(p.Expires) > time.Hour ||
		!slices.Equal(p.Groups, []string{"traders", "ops"}) {
		t.Errorf("a good token: %+v, %v", p, err)
	}
	public, err := x509.MarshalPKIXPublicKey(f.key.Public())
	if err != nil {
		t.Fatal(err)
	}
	encode := base64.RawURLEncoding.EncodeToString
	for name, token := range map[string]string{
		"for somebody else":          f.token(map[string]any{"aud": "shop"}),
		"for nobody":                 f.token(map[string]any{"aud": nil}),
		"of another issuer":          f.token(map[string]any{"iss": "https://evil.example.com"}),
		"expired":                    f.token(map[string]any{"exp": time.Now().Add(-time.Second).Unix()}),
		"without an end":             f.token(map[string]any{"exp": nil}),
		"valid later":                f.token(map[string]any{"nbf": time.Now().Add(time.Hour).Unix()}),
		"without a name":             f.token(map[string]any{"email": nil}),
		"with a number for the name": f.token(map[string]any{"email": 17}),
		"with an unverified address": f.token(map[string]any{"email_verified": false}),
		"with an unknown key":        oidctest.SignIDToken(newSigner(t), "k", oidc.ES256, f.claims(nil)),
		"signed with the public key": oidctest.SignIDToken(public, "k", "HS256", f.claims(nil)),
		"without a signature":        encode([]byte(`{"alg":"none"}`)) + "." + encode([]byte(f.claims(nil))) + ".",
		"that is none":               "hunter2",
	} {
		if p, err := i.Login(t.Context(), token); err == nil || p.Key != "" {
			t.Errorf("a token %s lets %q in", name, p.Key)
		}
	}
}

// TestKeysOfTheIssuer replaces its key, and stops it.
func TestKeysOfTheIssuer(t *testing.T) {
	f := newFakeIssuer(t)
	i := f.start(0)
	old := f.token(nil)
	f.rotate()
	if _, err := i.Login(t.Context(), f.token(nil)); err != nil {
		t.Errorf("a token with the new key: %v", err)
	}
	if _, err := i.Login(t.Context(), old); err == nil {
		t.Error("the withdrawn key still works")
	}
	f.down.Store(true)
	if _, err := i.Login(t.Context(), f.token(nil)); err != nil {
		t.Errorf("while the issuer is down: %v", err)
	}
	late := New(f.http.URL, "bus", "email", "groups", slog.New(slog.DiscardHandler))
	if _, err := late.Login(t.Context(), f.token(nil)); !errors.Is(err, ErrUnavailable) {
		t.Errorf("a node that never had the keys: %v", err)
	}
}

// TestInvalidTokensDoNotReachTheIssuer: clients without a valid token cannot make the node flood it.
func TestInvalidTokensDoNotReachTheIssuer(t *testing.T) {
	f := newFakeIssuer(t)
	i := f.start(time.Hour)
	for range 100 {
		if _, err := i.Login(t.Context(), "hunter2"); err == nil {
			t.Fatal("an invalid token is accepted")
		}
	}
	if n := f.asked.Load(); n != 1 {
		t.Errorf("the issuer was asked %d times", n)
	}
}

func TestRunFetchesTheKeys(t *testing.T) {
	f := newFakeIssuer(t)
	f.down.Store(true)
	i := New(f.http.URL, "bus", "email", "groups", slog.New(slog.DiscardHandler))
	i.retryAfter = time.Millisecond
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		i.Run(ctx)
	}()
	f.down.Store(false)
	servertest.WaitUntil(t, "the keys are fetched", func() bool { return i.verifier.Load() != nil })
	stop()
	<-done
}

func TestKey(t *testing.T) {
	a, err := Key("alice@example.com")
	if err != nil || !nkeys.IsValidPublicUserKey(a) {
		t.Errorf("%q, %v", a, err)
	}
	for other, same := range map[string]bool{" Alice@Example.com": true, "bob@example.com": false, "alice": false} {
		if b, err := Key(other); err != nil || (a == b) != same {
			t.Errorf("%q has the key %s, %v", other, b, err)
		}
	}
	if lower, upper := must(Key("00ua")), must(Key("00uA")); lower == upper {
		t.Error("identifiers differ by their case, but not their keys")
	}
	if _, err := Key(" "); !errors.Is(err, ErrNoName) {
		t.Errorf("no name: %v", err)
	}
}

func must(s string, err error) string {
	if err != nil {
		panic(err)
	}
	return s
}
