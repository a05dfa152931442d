package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// peerTimeout is how long StoreEncrypted waits for each of the other nodes.
const peerTimeout = 2 * time.Second

// StoreEncrypted reports whether any node of the cluster encrypts its store. The messages of such a cluster must not
// be written to a file in plain text unless the user asks for it.
//
// The nodes can differ, for example while a key is rolled out. StoreEncrypted skips peers that do not answer, because a
// backup must work while a node is down.
func StoreEncrypted(ctx context.Context, c *control.Client) (bool, error) {
	var status health.Status
	err := retryFor(ctx, electionTime, func() (err error) {
		status, err = c.Status(ctx)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("ask whether the store is encrypted: %w", err)
	}
	if status.Store.Encrypted {
		return true, nil
	}
	for _, peer := range status.Peers {
		if !peer.Connected {
			continue
		}
		ask, cancel := context.WithTimeout(ctx, peerTimeout)
		other, err := c.StatusOf(ask, peer.Name)
		cancel()
		if err == nil && other.Store.Encrypted {
			return true, nil
		}
	}
	return false, ctx.Err()
}
