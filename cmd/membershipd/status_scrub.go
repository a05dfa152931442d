package main

import (
	"fmt"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
)

// describeScrub describes the state of a node's scrub, the background verification of its store, for "status".
func describeScrub(store health.Store) string {
	s := store.Scrub
	last := "last full scan: " + s.LastPass.UTC().Format("2006-01-02 15:04 UTC")
	switch {
	case s.Waits != "":
		return "found DAMAGE and is waiting to restart: " + s.Waits
	case len(store.Damaged) > 0:
		return "found DAMAGE"
	case s.LastPass.IsZero():
		return "not checked"
	case s.Rate == 0:
		return "off; " + last
	case s.Running:
		left := time.Duration((s.TotalBytes-s.DoneBytes)/s.Rate+1) * time.Second
		return fmt.Sprintf("%d%% of %d MiB, about %s left", int(100*s.Progress()), s.TotalBytes>>20, left)
	}
	return last
}
