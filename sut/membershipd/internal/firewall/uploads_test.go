package firewall_test

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
)

const (
	chunkSize    = 128 << 10
	uploadChunks = 256      // 32 MiB
	uploadWindow = 11 << 20 // five checkpoints and one read
)

// An upload is a client that sends all its messages at once, and a server that reads as fast as the firewall lets it.
type upload struct {
	conn *firewall.Conn
	read atomic.Int64 // bytes
	done chan struct{}
}

// startUpload takes the arguments of PUB before the size, with %d for the number of the message.
func startUpload(rules firewall.Rules, arguments string) *upload {
	var text strings.Builder
	payload := strings.Repeat("x", chunkSize)
	for i := range uploadChunks {
		fmt.Fprintf(&text, "PUB "+arguments+" %d\r\n%s\r\n", i, chunkSize, payload)
	}
	u := &upload{conn: firewall.Wrap(newPieces(text.String(), 0), nil), done: make(chan struct{})}
	u.conn.Permit(rules)
	go func() {
		defer close(u.done)
		for buffer := make([]byte, 64<<10); ; {
			n, err := u.conn.Read(buffer)
			u.read.Add(int64(n))
			if err != nil {
				return
			}
		}
	}()
	return u
}

func TestAnUploadStaysOneWindowAheadOfItsAcks(t *testing.T) {
	for inbox, rules := range map[string]firewall.Rules{"_INBOX.": {Everything: true}, aliceRules.PlainInbox: aliceRules} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			u := startUpload(rules, "$O.b.C.nuid _INBOX.a.%d")
			for acked := range uploadChunks {
				synctest.Wait()
				ahead := u.read.Load() - int64(acked*chunkSize)
				if ahead > uploadWindow || ahead < min(uploadWindow/2, int64(uploadChunks-acked)*chunkSize) {
					t.Errorf("after %d acks, the server has read %d more bytes", acked, ahead)
					break
				}
				_, _ = io.WriteString(u.conn, fmt.Sprintf("MSG %sa.%d 1 2\r\n{}\r\n", inbox, acked))
			}
			<-u.done
			if waited := time.Since(began); waited > 0 {
				t.Errorf("the upload waited %v for a timeout", waited)
			}
		})
	}
}

func TestAnUploadWithoutAcksContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		<-startUpload(firewall.Rules{Everything: true}, "$O.b.C.nuid _INBOX.a.%d").done
		if waited := time.Since(began); waited == 0 || waited > 8*time.Second {
			t.Errorf("32 MiB without an ack took %v", waited)
		}
	})
}

func TestOnlyChunksThatExpectAnAckArePaced(t *testing.T) {
	for _, arguments := range []string{"$O.b.C.%d", "$O.b.M.name _INBOX.a.%d", "svc.b.C.x _INBOX.a.%d"} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			<-startUpload(firewall.Rules{Everything: true}, arguments).done
			if waited := time.Since(began); waited > 0 {
				t.Errorf("PUB %s waited %v", arguments, waited)
			}
		})
	}
}
