package membershipd

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/membershipd/internal/api"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
)

// secrets holds the credentials that a node reads from files before its server starts.
type secrets struct {
	routePass  string            // the password with which this node opens routes
	identity   embedded.Identity // the nkey with which the node logs in to its own server
	staticKeys *users.StaticKeys // clients that can log in without a lookup in any bucket
	seedFile   *api.SeedFile     // the cluster's first users (not an nkey seed); nil if there are none to import
}

// loadSecrets reads the files that cfg names. At the first start it also creates the node's identity.
func loadSecrets(cfg Config, log *slog.Logger) (s secrets, err error) {
	passwords, err := routePasswords(cfg.ClusterPassFile).read()
	if err != nil {
		return s, err
	}
	s.routePass = passwords[0] // the file has one password, or two during a rotation, of which the first is used
	key, err := loadOrCreateIdentity(cfg.internalIDFile())
	if err != nil {
		return s, err
	}
	if s.identity, err = embedded.NewIdentity(key); err != nil {
		return s, err
	}
	if s.staticKeys, err = users.ReadStaticKeys(cfg.StaticKeysFile); err != nil {
		return s, err
	}
	if s.seedFile, err = api.LoadSeed(cfg.SeedFile, cfg.DataDir, log); errors.Is(err, api.ErrSeedRefused) {
		// The cluster already has its first users from elsewhere, so the operator must remove --seed-file.
		err = fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return s, err
}

// loadOrCreateIdentity returns the nkey with which the node logs in to its own server. The first start creates the
// key, and all later starts reuse it.
func loadOrCreateIdentity(path string) (nkeys.KeyPair, error) {
	kp, err := client.LoadSeed(path)
	if err == nil || !errors.Is(err, fs.ErrNotExist) {
		return kp, err
	}
	if kp, err = nkeys.CreateUser(); err != nil {
		return nil, fmt.Errorf("create the internal identity: %w", err)
	}
	seed, err := kp.Seed()
	if err != nil {
		return nil, fmt.Errorf("create the internal identity: %w", err)
	}
	if err := durable.Create(path, append(seed, '\n')); err != nil {
		return nil, fmt.Errorf("create the internal identity: %w", err)
	}
	return kp, nil
}
