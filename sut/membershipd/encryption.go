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

// Encryption configures encryption at rest for the JetStream store.
type Encryption struct {
	Key     string // empty if the store is not encrypted
	PrevKey string // the previous key, during a key rotation
	Cipher  server.StoreCipher
}

func (e Encryption) keys() store.Keys {
	return store.Keys{Key: e.Key, Previous: e.PrevKey, AES: e.Cipher == server.AES}
}

// explainKeyError turns an error about a wrong or missing key into an ErrConfig with advice, and returns other errors
// unchanged. The node must not start with such a key, because the server would delete the blocks that it cannot
// decrypt.
func explainKeyError(err error) error {
	if !errors.Is(err, store.ErrEncrypted) {
		return err
	}
	return fmt.Errorf("%w: %w; the store was not changed; give its key as jetstream.key in the file of --config, or "+
		"as jetstream.prev_key beside a new one", ErrConfig, err)
}

// reencryptStore re-encrypts the store with the configured key and cipher where necessary. It runs after the repair and
// before the server starts, and shows its progress as the guard's reason for not being ready.
func (e Encryption) reencryptStore(ctx context.Context, dataDir string, guard *repair.Guard, log *slog.Logger) error {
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
	return explainKeyError(err)
}
