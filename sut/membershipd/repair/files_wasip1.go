package repair

import (
	"os"
	"time"
)

// unchangedSince reports whether a file has not been modified after t. An equal time counts as unchanged, because the
// simulation's clock stands still between events.
func unchangedSince(path string, t time.Time) bool {
	info, err := os.Stat(path)
	return err == nil && !info.ModTime().After(t)
}

func evict(*os.File) {}
