package firewall_test

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
)

// TestServerBufferGrows: nats-server enlarges its buffer when a read fills it. If that never
// happened, small messages would cost a third more.
func TestServerBufferGrows(t *testing.T) {
	conn := firewall.Wrap(newPieces(strings.Repeat("PUB room.orders 16\r\n0123456789abcdef\r\n", 50_000), 0), nil)
	conn.Permit(aliceRules)
	b := make([]byte, 512)
	for range 100 {
		if len(b) >= 16<<10 {
			return
		}
		n, err := conn.Read(b)
		if err != nil {
			t.Fatal(err)
		}
		if n == len(b) {
			b = make([]byte, 2*len(b))
		}
	}
	t.Errorf("after 100 reads the server's buffer has %d bytes", len(b))
}
