//go:build !unix

package membershipd

import "os"

func releaseLock(f *os.File) error { return f.Close() }
