package servertest_test

import (
	"context"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if servertest.Eventually(func() bool { return false }) || time.Since(began) < servertest.WaitTimeout {
			t.Errorf("a wait in vain succeeds, or ends after %v", time.Since(began))
		}
		servertest.RetryUntil(t, "a slow answer arrives", func(ctx context.Context) bool {
			return await.Sleep(ctx, 25*time.Second)
		})
	})
}

func TestNoTestHasAPatienceOfItsOwn(t *testing.T) {
	rules := map[string]*regexp.Regexp{
		"has a default timeout of nats.go; use package servertest": regexp.MustCompile(
			`\b(nats\.Connect\(|jetstream\.New\(|\w+\.(Flush|JetStream|AckSync)\(\))`),
		"has its own limit; use servertest.WaitTimeout, or name the time in which nothing may happen": regexp.MustCompile(
			`(Timeout|MaxWait|AckWait|NextMsg|Request|RequestMsg|ReadyForConnections|case <-time\.After)` +
				`\((.*, )?[\d* ]*time\.(Millisecond|Second|Minute)\)`),
	}
	daemon := os.DirFS("../..")
	err := fs.WalkDir(daemon, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, "_test.go") {
			return err
		}
		source, err := fs.ReadFile(daemon, name)
		for fault, pattern := range rules {
			for _, call := range pattern.FindAll(source, -1) {
				t.Errorf("%s: %s %s", name, call, fault)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
