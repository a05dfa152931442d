package leave

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/internal/synctrace"
)

// emptyServer is a server without streams.
type emptyServer struct{ Server }

func (emptyServer) Jsz(*server.JSzOptions) (*server.JSInfo, error) { return &server.JSInfo{}, nil }

func TestARemovalIsDurable(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		l := New("n1", t.TempDir(), emptyServer{}, nil)
		l.asked = time.Now().Add(time.Hour) // so that it sends no request
		synctrace.Record(t, l.dir, func() error {
			_, err := l.leave(t.Context())
			return err
		}).WantDurable()
	})
}
