package users

import (
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nkeys"

	unibus "github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/access"
)

func TestPostQuantumKeysAreRefused(t *testing.T) {
	t.Parallel()
	// The seed is of ML-DSA-44, and all zeros.
	seed, nonce := []byte("SUPQ2AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAACFJQ"), []byte("nonce")
	pair, err := nkeys.FromSeed(seed)
	if err != nil {
		t.Skip("this release of nkeys has no such keys")
	}
	key, errKey := pair.PublicKey()
	signature, err := pair.Sign(nonce)
	path := filepath.Join(t.TempDir(), "user.nk")
	if err := errors.Join(errKey, err, os.WriteFile(path, seed, 0o600)); err != nil {
		t.Fatal(err)
	}
	_, errStatic := parseStaticKeys("keys", []byte(key))
	_, errSeed := unibus.LoadSeed(path)
	for place, accepted := range map[string]bool{
		"a record": access.CheckKey(key) == nil, "the static keys": errStatic == nil, "a seed file": errSeed == nil,
		"a login": provesKey(key, base64.RawURLEncoding.EncodeToString(signature), nonce),
	} {
		if accepted {
			t.Errorf("the key is accepted in %s", place)
		}
	}
}
