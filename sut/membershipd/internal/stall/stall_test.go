package stall_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/stall"
)

func TestOnlyProgressExtendsAWait(t *testing.T) {
	const limit, needed, hangs = 10 * time.Second, 10 * time.Minute, -1
	for name, c := range map[string]struct {
		left func(second int) int
		want time.Duration
	}{
		"slow work":              {func(s int) int { return 600 - s/9 }, needed},
		"stuck at once":          {func(int) int { return 600 }, limit},
		"stuck later":            {func(s int) int { return 600 - min(s, 60) }, time.Minute + limit},
		"parts that come and go": {func(s int) int { return 600 + s%2 }, limit},
		"a count that hangs":     {func(int) int { return hangs }, limit},
	} {
		synctest.Test(t, func(t *testing.T) {
			began, done := time.Now(), make(chan struct{})
			time.AfterFunc(needed, func() { close(done) })
			ended := stall.Await(done, limit, func() int {
				left := c.left(int(time.Since(began).Seconds()))
				if left == hangs {
					<-t.Context().Done()
				}
				return left
			})
			if took := time.Since(began); took != c.want || ended != (c.want == needed) {
				t.Errorf("%s: Await returns %t after %v, want %v", name, ended, took, c.want)
			}
		})
	}
}
