//go:build !linux && !darwin

package monitor

func diskSpace(string) (used, free int64) { return 0, 0 }
