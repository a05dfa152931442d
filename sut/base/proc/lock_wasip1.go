package proc

import "os"

// tryLock always succeeds: a simulated machine runs one program.
func tryLock(*os.File) (bool, error) { return true, nil }
