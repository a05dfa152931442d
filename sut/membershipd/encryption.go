package membershipd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/store"
)

// Encryption is that of JetStream's store at rest.
type Encryption struct {
	Key     string // "" for a store in plain text
	PrevKey string // while Key replaces it
	Cipher  server.StoreCipher
}

func (e Encryption) keys() store.Keys {
	return store.Keys{Key: e.Key, Previous: e.PrevKey, AES: e.Cipher == server.AES}
}

// adviseOnKeys turns a wrong or missing key into a mistake in the settings. With one, the server would
// delete the blocks that it cannot decrypt.
func adviseOnKeys(err error) error {
	if !errors.Is(err, store.ErrEncrypted) {
		return err
	}
	return fmt.Errorf("%w: %w; the store was not changed; give its key as jetstream.key in the file of --config, or "+
		"as jetstream.prev_key beside a new one", ErrConfig, err)
}

// convert brings a repaired store to the key and cipher of the settings, before the server starts.
func (e Encryption) convert(ctx context.Context, dataDir string, guard *repair.Guard, log *slog.Logger) error {
	began, blocks := time.Now(), 0
	defer guard.SetReason("")
	err := e.keys().Convert(ctx, dataDir, func(s store.Stream, block, of int) {
		if blocks++; blocks == 1 {
			log.Info("the store is being converted to its key and cipher")
		}
		guard.SetReason(fmt.Sprintf("the store is being encrypted: %s, block %d of %d", s.Target(), block, of))
	})
	if err == nil && (blocks > 0 || e.PrevKey != "") {
		log.Info("the store is encrypted, and needs no key but jetstream.key", "blocks", blocks, "took",
			time.Since(began).Round(time.Millisecond))
	}
	return adviseOnKeys(err)
}
