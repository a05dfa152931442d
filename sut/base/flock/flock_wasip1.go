package flock

import "os"

// try always succeeds: a simulated machine runs one program.
func try(*os.File) (bool, error) { return true, nil }
