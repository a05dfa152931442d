//go:build !linux && !wasip1

package repair

import (
	"os"
	"time"
)

func unchangedSince(string, time.Time) bool { return false }
func evict(*os.File)                        {}
