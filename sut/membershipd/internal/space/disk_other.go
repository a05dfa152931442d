//go:build !linux && !darwin

package space

// Measure returns an unknown Volume on this platform.
func Measure(string) Volume { return Volume{} }
