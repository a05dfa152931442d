package repair

import (
	"os"
	"time"
)

// unchangedSince allows the same time, because the clock of a simulation stands still between events.
func unchangedSince(path string, t time.Time) bool {
	info, err := os.Stat(path)
	return err == nil && !info.ModTime().After(t)
}

func evict(*os.File) {}
