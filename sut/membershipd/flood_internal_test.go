package membershipd

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

const atOnce = 8 // requests of one member that a node works on

// TestFlood lets a member send more requests than a node accepts. Administrators must still be
// served.
func TestFlood(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	admin, ctx := c.api(c.admin, 0), t.Context()
	eve := c.add(t, admin, "eve", access.RoleMember)
	nc, err := c.login(eve, 0)
	if err != nil {
		t.Fatal(err)
	}
	var refused atomic.Int64
	inbox := "_INBOX_" + public(t, eve)
	if _, err := nc.Subscribe(inbox+".>", func(m *nats.Msg) {
		if m.Header.Get("Nats-Service-Error-Code") == string(control.Unavailable) {
			refused.Add(1)
		}
	}); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(ctx)
	var flood sync.WaitGroup
	defer flood.Wait()
	defer stop()
	flood.Go(func() {
		for i := 0; await.Sleep(ctx, 20*time.Millisecond); i++ {
			for range 3 * atOnce {
				_ = nc.PublishRequest(control.At(control.SubjectUsersShow, "n1"), fmt.Sprintf("%s.%d", inbox, i),
					[]byte(`{}`))
			}
			_ = servertest.Flush(nc) // a slow machine gets a smaller flood
		}
	})
	untilTrue(t, "the flood is more than the node works on", func() bool { return refused.Load() > 10*atOnce })
	served := func(what string, ask func() error) {
		t.Helper()
		// on a busy machine a bucket can lack a leader for a moment, but slots must be free
		untilTrue(t, what+" is served", func() bool {
			err := ask()
			if err != nil && strings.Contains(err.Error(), "busy") {
				t.Errorf("%s: %v", what, err)
			}
			return err == nil
		})
	}
	for i := range 20 {
		served("an administrator's write", func() error {
			_, err := admin.Put(ctx, "motd", fmt.Sprint(i),
				nil)
			return err
		})
		served("an administrator's read", func() error { _, err := admin.User(ctx, "eve"); return err })
	}
	// an unknown caller takes no slot
	served("the disabling of who floods", func() error { _, err := admin.DisableUser(ctx, "eve"); return err })
}
