//go:build !linux

package backup

import "os"

func dropPageCache(*os.File, int64) {}
