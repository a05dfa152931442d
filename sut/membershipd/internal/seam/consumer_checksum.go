package seam

import (
	"bytes"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/internal/mark"
)

// ChecksumConsumer makes the server append a checksum whenever it writes the consumer's state file. It does nothing for
// a consumer in memory, or in an encrypted store, whose cipher detects damage already.
func ChecksumConsumer(srv *server.Server, account, stream, name string) {
	m, ok := FindStream(srv, account, stream)
	if !ok {
		return
	}
	c := lookupConsumer(m.stream, name)
	if c == nil {
		return
	}
	store := consumerStore.readLocked(consumerLock, c)
	if store == nil || store.Type() != server.FileStorage {
		return
	}
	files := pointerIn[consumerFileStore](serverStore(store))
	stateLock.of(files).Lock()
	defer stateLock.of(files).Unlock()
	if aead := stateCipher.of(files); *aead == nil {
		*aead = checksumCipher{}
	}
}

// checksumCipher is the cipher for a consumer in an unencrypted store. It encrypts nothing, and serves as a hook
// between the encoding of the state and the write.
type checksumCipher struct{}

func (checksumCipher) NonceSize() int { return 0 }
func (checksumCipher) Overhead() int  { return 0 }

// Seal is also called for the consumer's configuration, a JSON object, which must stay as it is. The nonce in dst is
// empty.
func (checksumCipher) Seal(dst, _, plain, _ []byte) []byte {
	if bytes.HasPrefix(plain, []byte("{")) {
		return append(dst, plain...)
	}
	return append(dst, mark.AppendConsumerSum(bytes.Clone(plain))...)
}

// Open leaves the checksum in place, because the server ignores it. The audit checks it before the server starts.
func (checksumCipher) Open(dst, _, plain, _ []byte) ([]byte, error) {
	return append(dst, plain...), nil
}
