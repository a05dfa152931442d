package users

import (
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	unibus "github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/access"
)

func TestPostQuantumKeysAreRefused(t *testing.T) {
	t.Parallel()
	// The seed is of ML-DSA-44, and all zeros.
	seed, nonce := []byte("SUPQ2AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAACFJQ"), []byte("nonce")
	path := filepath.Join(t.TempDir(), "user.nk")
	if err := os.WriteFile(path, seed, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := unibus.LoadSeed(path); err == nil {
		t.Error("the key is accepted in a seed file")
	}
	pair, err := nkeys.FromSeed(seed)
	if err != nil && server.VERSION == "2.15.3" {
		return // its release of nkeys cannot make a public key of that type
	}
	if err != nil {
		t.Fatal(err)
	}
	key, errKey := pair.PublicKey()
	signature, err := pair.Sign(nonce)
	if err := errors.Join(errKey, err); err != nil {
		t.Fatal(err)
	}
	_, errStatic := parseStaticKeys("keys", []byte(key))
	for place, accepted := range map[string]bool{
		"a record": access.CheckKey(key) == nil, "the static keys": errStatic == nil,
		"a login": provesKey(key, base64.RawURLEncoding.EncodeToString(signature), nonce),
	} {
		if accepted {
			t.Errorf("the key is accepted in %s", place)
		}
	}
}
