package api

import (
	"path/filepath"
	"testing"

	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/sut/internal/synctrace"
	"github.com/unibus/unibus/sut/membershipd/access"
)

func TestSeedFilesAreDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		synctrace.Record(t, dir, func() error {
			key, err := nkeys.CreateUser()
			if err != nil {
				return err
			}
			public, err := key.PublicKey()
			if err != nil {
				return err
			}
			_, err = AddToSeedFile(filepath.Join(dir, "seed.json"), "admin", public, access.RoleAdmin)
			return err
		}).WantDurable()
	})
}
